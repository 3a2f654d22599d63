//! What snapshots write, keep and release.

use super::*;
use crate::copy::manifest::{Extent, Manifest, ROOT};
use crate::copy::pool::{POOL, Pool};
use crate::copy::pooled::Pooled;

/// Corrupts a block as a disk would, without a trace in the modification time.
pub(super) fn damage(replica: &Path, name: &[u8], number: u64) {
    let offset = Pooled::load(replica).unwrap().files[&key(name)].blocks[&number].offset;
    let pool = Pool::lock(replica).unwrap();
    pool.file.write_all_at(b"?", offset).unwrap();
    pool.mark_clean().unwrap();
}

/// The bytes that this thread has written, if the kernel counts them.
fn written() -> Option<u64> {
    let text = fs::read_to_string("/proc/thread-self/io").ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix("wchar: "))?
        .parse()
        .ok()
}

impl Rig {
    fn held(&self, number: u64) -> PathBuf {
        self.open_snapshot(number).unwrap().trees[0].clone()
    }

    fn pool(&self, number: u64) -> fs::Metadata {
        self.held(number).join(POOL).metadata().unwrap()
    }

    /// Runs passes of a snapshot that deletes no other.
    fn passes(&self, number: u64, passes: &[Pass]) {
        let mut target = snapshot(number);
        if let Target::Snapshot { keep, .. } = &mut target {
            *keep = u32::MAX;
        }
        for pass in passes {
            let quiesce = (*pass == Pass::Final).then_some::<&dyn Quiesce>(&FROZEN);
            let difference = self.difference(&target, quiesce).unwrap();
            self.receive(&target, *pass, &difference).unwrap();
        }
    }

    fn restored(&self, number: u64) -> BTreeMap<PathBuf, (Node, u64, String)> {
        let (origin, mut all) = (self.open_snapshot(number).unwrap(), Vec::new());
        self.copies.send_whole(&origin, &mut all).unwrap();
        let volumes = std::slice::from_ref(&self.volume);
        let staged = self.copies.stage_whole(volumes, &mut &all[..]).unwrap();
        let tree = staged.trees().next().unwrap();
        state(&tree)
    }
}

#[test]
fn three_passes_write_little_more_than_the_changed_block() {
    let rig = Rig::new();
    fs::write(
        rig.source.join("table"),
        vec![1; limits::SPOOL_MEMORY_BYTES],
    )
    .unwrap();
    for number in 0..1500 {
        rig.file(&number.to_string());
    }
    rig.snapshot(1);
    rig.file("table").write_all_at(b"new", BLOCK).unwrap();
    let (before, size) = (written(), rig.pool(1).len());
    rig.passes(2, &[Pass::Early, Pass::Early, Pass::Final]);
    if let Some((before, after)) = before.zip(written()) {
        assert!(after - before < 1 << 20, "{}", after - before);
    }
    assert_eq!(rig.pool(1).ino(), rig.pool(2).ino());
    assert!(rig.pool(2).len() < size + (1 << 20));
    assert_eq!(rig.restored(2), state(&rig.source));
}

#[test]
fn a_change_to_a_gibibyte_leaves_most_of_its_manifest() {
    let blocks = (0..(1 << 30) / BLOCK).map(|number| Extent::of(b"old", number * BLOCK));
    let mut manifest = Manifest {
        blocks: blocks.collect(),
        ..Manifest::default()
    };
    let before = manifest.clone().into_chunks();
    manifest.blocks.insert(1000, Extent::of(b"new", 1 << 30));
    let after = manifest.into_chunks();
    let changed = after.iter().filter(|it| !before.contains(it));
    assert!(changed.map(Vec::len).sum::<usize>() < 64 * 1024);
    assert!(after.len() < 500);
}

#[test]
fn snapshots_are_deleted_in_any_order_and_their_space_stays_bounded() {
    let (rig, mut kept) = (Rig::new(), Vec::new());
    for number in 0..100_u64 {
        let change = |block: u64| {
            rig.file("table")
                .write_all_at(&number.to_le_bytes(), block % 10 * BLOCK)
                .unwrap();
        };
        change(number);
        rig.passes(number, &[Pass::Early]);
        if kept.len() == 3 {
            let (victim, expected): (u64, _) = kept.remove(number as usize % 3);
            assert_eq!(rig.restored(victim), expected);
            rig.copies
                .snapshots
                .delete(&format!("{victim:012}"))
                .unwrap();
        }
        change(number * 7);
        rig.passes(number, &[Pass::Final]);
        kept.push((number, state(&rig.source)));
        assert!(rig.pool(number).len() < 40 * BLOCK);
    }
    for (victim, _) in &kept[..2] {
        rig.copies
            .snapshots
            .delete(&format!("{victim:012}"))
            .unwrap();
    }
    assert!(rig.pool(99).blocks() * 512 < 12 * BLOCK);
    assert_eq!(rig.restored(99), state(&rig.source));
}

#[test]
fn a_refused_or_abandoned_snapshot_releases_its_blocks() {
    let rig = Rig::new();
    rig.snapshot(1);
    let (first, size) = (state(&rig.source), rig.pool(1).len());
    fs::write(rig.source.join("table"), vec![2; 10 * BLOCK as usize]).unwrap();
    rig.passes(2, &[Pass::Early]);
    assert!(rig.pool(1).len() > size + 10 * BLOCK);
    rig.copies.sweep(Duration::ZERO).unwrap();
    assert!(rig.pool(1).len() < size + BLOCK);

    rig.passes(2, &[Pass::Early]);
    let mut huge = Vec::new();
    Frame::Total(1 << 60).write(&mut huge).unwrap();
    Frame::Begin(1 << 60).write(&mut huge).unwrap();
    let error = rig.receive(&snapshot(2), Pass::Early, &huge).unwrap_err();
    assert!(error.to_string().contains("does not fit"), "{error}");
    assert!(rig.pool(1).len() < size + BLOCK);
    assert_eq!(rig.restored(1), first);
}

#[test]
fn a_snapshot_that_is_not_found_keeps_its_blocks() {
    let rig = Rig::new();
    rig.snapshot(1);
    let (first, held) = (state(&rig.source), rig.held(1));
    fs::write(rig.source.join("table"), "short").unwrap();
    rig.snapshot(2);
    fs::rename(&held, rig.home.path().join("away")).unwrap();
    rig.passes(3, &[Pass::Final]);
    fs::rename(rig.home.path().join("away"), &held).unwrap();
    assert_eq!(rig.restored(1), first);
}

#[test]
fn scrubs_continue_where_the_last_one_stopped() {
    let rig = Rig::new();
    rig.snapshot(1);
    damage(&rig.held(1), b"table", 9);
    let (mut pooled, pool) = (
        Pooled::load(&rig.held(1)).unwrap(),
        Pool::open(&rig.held(1)).unwrap(),
    );
    assert_eq!(pooled.scrub(&pool.file, 6 * BLOCK), 0);
    assert_eq!(pooled.scrub(&pool.file, 6 * BLOCK), 1);
}

#[test]
fn a_truncated_manifest_or_pool_is_neither_restored_nor_inherited() {
    for name in [ROOT, POOL] {
        let rig = Rig::new();
        rig.snapshot(1);
        fs::write(rig.held(1).join(name), "").unwrap();
        let origin = rig.open_snapshot(1).unwrap();
        rig.copies.send_whole(&origin, &mut io::sink()).unwrap_err();
        assert_eq!(rig.snapshot(2).sent_bytes, 10 * BLOCK + 4);
        assert_eq!(rig.restored(2), state(&rig.source));
    }
}

#[test]
fn snapshots_of_whole_files_are_restored_and_exported_like_pooled_ones() {
    let rig = Rig::new();
    fs::hard_link(rig.source.join("table"), rig.source.join("twin")).unwrap();
    rig.file("sparse").write_all_at(b"end", 100_000).unwrap();
    rig.snapshot(1);
    // The form of 0.3.0.
    shoal_file_tree::remove_read_only_tree(&rig.held(1)).unwrap();
    rig.origin.copy_to(&Replica(rig.held(1)), None).unwrap();
    rig.snapshot(2);
    for number in [1, 2] {
        assert_eq!(rig.restored(number), state(&rig.source));
        let (origin, mut tar) = (rig.open_snapshot(number).unwrap(), Vec::new());
        rig.copies
            .export(&origin, &FakeFreezer(None), &mut tar)
            .unwrap();
        assert!(archive::is_complete(&tar) && tar.len() as u64 > 10 * BLOCK);
    }
}

#[test]
fn only_thinned_snapshots_give_way_and_the_oldest_first() {
    let rig = Rig::new();
    rig.file("table");
    let take = |number, keep_at_least| {
        let mut target = snapshot(number);
        if let Target::Snapshot { about, keep } = &mut target {
            (about.keep_at_least, *keep) = (keep_at_least, u32::MAX);
        }
        let difference = rig.difference(&target, Some(&FROZEN)).unwrap();
        rig.receive(&target, Pass::Final, &difference).unwrap();
    };
    let left_of = |most| {
        let snapshots = &rig.copies.snapshots;
        snapshots.give_way(|held| Ok(held > most)).unwrap();
        let all = snapshots.list().unwrap();
        Vec::from_iter(all.iter().map(|it| it.id.parse::<u64>().unwrap()))
    };
    take(1, None);
    (2..=6).for_each(|number| take(number, Some(2)));
    assert_eq!(left_of(5), [1, 3, 4, 5, 6]);
    assert_eq!(left_of(0), [1, 5, 6]);
    take(7, None);
    assert_eq!(left_of(0), [1, 5, 6, 7]);
}
