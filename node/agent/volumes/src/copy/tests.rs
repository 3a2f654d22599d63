//! Passes between directories of one machine.

mod sharing;

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};

use rustix::fs::{CWD, FileType, Mode, XattrFlags};
use shoal_client::copy::{CopyError, Snapshot};

use super::blocks::BLOCK;
use super::frame::Frame;
use super::send::Sender;
use super::*;
use crate::tree::{Attribute, Node};

/// Pretends to freeze for 7 ms, if it has a limit.
struct FakeFreezer(Option<Duration>);

const FROZEN: FakeFreezer = FakeFreezer(Some(Duration::from_secs(600)));

impl Quiesce for FakeFreezer {
    fn limit(&self) -> Option<Duration> {
        self.0
    }

    fn during(&self, capture: &mut dyn FnMut() -> io::Result<()>) -> io::Result<Duration> {
        capture().map(|()| Duration::from_millis(self.0.map_or(0, |_| 7)))
    }
}

struct Rig {
    home: tempfile::TempDir,
    copies: Copies,
    source: PathBuf,
    origin: Origin,
    volume: Location,
}

fn fence(attempt: u64) -> Fence {
    Fence {
        transfer: 1,
        attempt,
    }
}

fn kind<T: std::fmt::Debug>(result: io::Result<T>) -> Failure {
    CopyError::from(result.unwrap_err()).kind
}

/// Everything that a copy keeps, by path.
fn state(root: &Path) -> BTreeMap<PathBuf, (Node, u64, String)> {
    let (mut all, mut open) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = open.pop() {
        let about = path.symlink_metadata().unwrap();
        let (mut node, mut contents) = (Node::of(&about), String::new());
        match fs::read_link(&path) {
            Ok(target) => contents = target.display().to_string(),
            Err(_) => node.attributes = Attribute::read(&path).unwrap(),
        }
        if about.is_dir() {
            open.extend(fs::read_dir(&path).unwrap().map(|it| it.unwrap().path()));
        } else if about.is_file() {
            contents = key(&fs::read(&path).unwrap());
        }
        all.insert(
            path.strip_prefix(root).unwrap().to_owned(),
            (node, about.nlink(), contents),
        );
    }
    all
}

impl Rig {
    /// The source has `table`, of ten blocks, and `small`.
    fn new() -> Rig {
        // A pass syncs its file system, which on a disk waits for the writes of other tests.
        let home = tempfile::tempdir_in("/dev/shm")
            .or_else(|_| tempfile::tempdir())
            .unwrap();
        let (source, disk) = (home.path().join("source"), home.path().join("disk"));
        fs::create_dir(&source).unwrap();
        fs::write(source.join("table"), vec![1; 10 * BLOCK as usize]).unwrap();
        fs::write(source.join("small"), "rows").unwrap();
        Rig {
            copies: Copies::new(home.path()),
            origin: Origin::directories(vec![source.clone()]),
            volume: Location {
                directory: disk.join("volume"),
                disk: Some(disk),
            },
            source,
            home,
        }
    }

    fn file(&self, name: &str) -> File {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.source.join(name))
            .unwrap()
    }

    fn target(&self, attempt: u64) -> Target<Location> {
        Target::Volumes(fence(attempt), vec![self.volume.clone()])
    }

    fn difference(
        &self,
        target: &Target<Location>,
        quiesce: Option<&dyn Quiesce>,
    ) -> io::Result<Vec<u8>> {
        let (mut hashes, mut difference) = (HEARTBEAT.to_vec(), Vec::new());
        self.copies.describe(target, &mut hashes)?;
        self.copies
            .send(&self.origin, quiesce, &mut &hashes[..], &mut difference)?;
        Ok(difference)
    }

    fn receive(
        &self,
        target: &Target<Location>,
        pass: Pass,
        mut difference: &[u8],
    ) -> io::Result<Progress> {
        self.copies
            .receive(target, pass, &mut difference, &mut |_| Ok(()))
    }

    /// Returns the bytes that were sent.
    fn pass(&self, attempt: u64, pass: Pass) -> io::Result<u64> {
        let (target, quiesce) = (
            self.target(attempt),
            (pass == Pass::Final).then_some::<&dyn Quiesce>(&FakeFreezer(None)),
        );
        Ok(self
            .receive(&target, pass, &self.difference(&target, quiesce)?)?
            .sent_bytes)
    }

    fn install(&self, attempt: u64) -> io::Result<()> {
        self.copies.install(
            fence(attempt),
            std::slice::from_ref(&self.volume),
            |trees| {
                let Some(tree) = &trees[0] else { return Ok(()) };
                shoal_file_tree::remove_read_only_tree(&self.volume.directory)?;
                fs::rename(tree, &self.volume.directory)
            },
        )
    }

    fn finish(&self, attempt: u64) -> u64 {
        let sent = self.pass(attempt, Pass::Final).unwrap();
        self.install(attempt).unwrap();
        assert_eq!(state(&self.source), state(&self.volume.directory));
        sent
    }

    fn replica(&self) -> Replica {
        self.copies.stage(&self.volume.key()).unwrap().replica()
    }

    fn snapshot(&self, number: u64) -> Progress {
        let difference = self.difference(&snapshot(number), Some(&FROZEN)).unwrap();
        self.receive(&snapshot(number), Pass::Final, &difference)
            .unwrap()
    }

    fn open_snapshot(&self, number: u64) -> io::Result<Origin> {
        self.copies
            .snapshots
            .open(&format!("{number:012}"), &["data".into()])
    }
}

/// Later snapshots have earlier times, as after a jump of the clock.
fn snapshot(number: u64) -> Target<Location> {
    let about = Snapshot {
        id: format!("{number:012}"),
        paths: vec!["data".into()],
        taken: 100 - number,
        ..Snapshot::default()
    };
    Target::Snapshot { about, keep: 2 }
}

fn set_attribute(path: &Path) {
    if let Err(error) = rustix::fs::setxattr(path, "user.note", b"a\n\0b", XattrFlags::empty()) {
        eprintln!("skipped extended attributes: {error}");
    }
}

#[test]
fn a_copy_keeps_attributes_links_and_holes() {
    let rig = Rig::new();
    let at = |name| rig.source.join(name);
    fs::create_dir(at("directory")).unwrap();
    fs::hard_link(at("table"), at("directory/twin")).unwrap();
    symlink("a//dangling/", at("link")).unwrap();
    rustix::fs::mknodat(CWD, at("fifo"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    rig.file("empty");
    rig.file("sparse").set_len(8 << 20).unwrap();
    rig.file("sparse")
        .write_all_at(b"middle", 4_200_000)
        .unwrap();
    set_attribute(&at("table"));
    set_attribute(&at("directory"));
    if rustix::process::geteuid().is_root() {
        for name in ["", "table", "link"] {
            lchown(at(name), Some(1234), Some(5678)).unwrap();
        }
        fs::set_permissions(at("table"), fs::Permissions::from_mode(0o4510)).unwrap();
    }
    assert_eq!(rig.finish(1), 11 * BLOCK + 4);
    let blocks = |root: &Path| root.join("sparse").metadata().unwrap().blocks();
    assert_eq!(blocks(&rig.volume.directory), blocks(&rig.source));
    // Tasks pass through this directory.
    assert_ne!(
        rig.home.path().join("volumes").metadata().unwrap().mode() & 1,
        0
    );
}

#[test]
fn a_later_pass_sends_only_the_changed_blocks() {
    let rig = Rig::new();
    rig.pass(1, Pass::Early).unwrap();
    let table = rig.file("table");
    table.write_all_at(b"new", BLOCK).unwrap();
    blocks::clear(&table, 3).unwrap();
    table.set_len(7 * BLOCK + 5).unwrap();
    fs::remove_file(rig.source.join("small")).unwrap();
    fs::create_dir(rig.source.join("small")).unwrap();
    assert_eq!(rig.finish(2), BLOCK + 5);
    table.set_len(20 * BLOCK).unwrap();
    assert_eq!(rig.finish(3), BLOCK);
}

#[test]
fn a_stamp_skips_a_file_until_it_changes_even_with_the_same_size_and_time() {
    let rig = Rig::new();
    let file = rig.file("small");
    let before = file.metadata().unwrap();
    let is_sent = || {
        let (mut known, mut out) = (Index::default(), Vec::new());
        known
            .0
            .entry(key(b"small"))
            .or_default()
            .summary
            .source_stamp = Some(blocks::stamp(&before));
        Sender::new(&mut out, known, Pass::Early, 0)
            .directory(&rig.source)
            .unwrap();
        out.windows(3).any(|bytes| bytes == b"ows")
    };
    assert!(!is_sent());
    // The kernel's clock may be coarse.
    while file.metadata().unwrap().ctime_nsec() == before.ctime_nsec() {
        file.write_all_at(b"c", 0).unwrap();
        file.set_modified(before.modified().unwrap()).unwrap();
    }
    assert!(is_sent());
}

#[test]
fn a_broken_pass_is_never_installed_and_the_next_one_resumes() {
    for has_crashed in [false, true] {
        let rig = Rig::new();
        let mut difference = rig.difference(&rig.target(1), None).unwrap();
        let middle = difference.len() * 11 / 20;
        match has_crashed {
            true => difference.truncate(middle),
            false => difference[middle] ^= 1,
        }
        rig.receive(&rig.target(1), Pass::Final, &difference)
            .unwrap_err();
        assert_eq!(kind(rig.install(1)), Failure::NotFound);
        if has_crashed {
            fs::remove_file(rig.replica().0.join("index")).unwrap();
        }
        assert_eq!(rig.finish(2) / BLOCK, 5);
    }
}

#[test]
fn a_lost_block_fails_verification() {
    let rig = Rig::new();
    let (whole, mut rest) = (rig.difference(&rig.target(1), None).unwrap(), Vec::new());
    let mut whole = &whole[..];
    while let Ok(frame) = Frame::read(&mut whole) {
        if !matches!(&frame, Frame::Write(block) if block.number == 4) {
            frame.write(&mut rest).unwrap();
        }
    }
    let error = rig.receive(&rig.target(1), Pass::Final, &rest).unwrap_err();
    assert!(
        error.to_string().contains("differs from its source"),
        "{error}"
    );
}

#[test]
fn late_requests_never_touch_an_installed_volume() {
    let rig = Rig::new();
    let late = rig.difference(&rig.target(1), None).unwrap();
    rig.pass(2, Pass::Final).unwrap();
    assert_eq!(rig.finish(3), 0);
    fs::write(rig.volume.directory.join("small"), "newer").unwrap();
    let live = state(&rig.volume.directory);
    rig.install(3).unwrap();
    for _before_and_after_a_sweep in 0..2 {
        assert_eq!(
            kind(rig.receive(&rig.target(1), Pass::Final, &late)),
            Failure::Fenced
        );
        assert_eq!(kind(rig.install(2)), Failure::Fenced);
        assert_eq!(kind(rig.pass(3, Pass::Final)), Failure::Fenced);
        rig.copies.sweep(Duration::ZERO).unwrap();
    }
    assert_eq!(state(&rig.volume.directory), live);
}

#[test]
fn abandoned_staging_is_deleted_and_cannot_be_installed() {
    let rig = Rig::new();
    let staged = || {
        fs::read_dir(rig.home.path().join("disk").join(STAGING))
            .unwrap()
            .count()
    };
    rig.pass(1, Pass::Final).unwrap();
    rig.copies.sweep(limits::STAGING_IDLE).unwrap();
    assert_eq!(staged(), 1);
    rig.copies.sweep(Duration::ZERO).unwrap();
    assert_eq!((staged(), kind(rig.install(1))), (0, Failure::NotFound));
    rig.pass(2, Pass::Early).unwrap();
    rig.copies.abandon(&rig.volume).unwrap();
    assert_eq!(
        (staged(), kind(rig.pass(3, Pass::Early))),
        (0, Failure::Fenced)
    );
}

/// Runs a function after each frame.
struct FrameHook<F>(Vec<u8>, F);

impl<F: FnMut(Frame)> Write for FrameHook<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1(Frame::read(&mut &*bytes)?);
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn only_an_early_pass_tolerates_changes_and_none_follows_a_link() {
    for pass in [Pass::Early, Pass::Final] {
        let rig = Rig::new();
        let (outside, inner) = (rig.home.path().join("outside"), rig.source.join("inner"));
        fs::create_dir(&inner).unwrap();
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("secret"), "secret").unwrap();
        let _unsupported = rustix::fs::setxattr(&outside, "user.secret", b"", XattrFlags::empty());
        symlink(&outside, rig.source.join("link")).unwrap();
        let mut out = FrameHook(Vec::new(), |frame| {
            if matches!(&frame, Frame::Node(node) if node.path == b"inner") {
                fs::remove_dir(&inner).unwrap();
                symlink(&outside, &inner).unwrap();
            } else if matches!(&frame, Frame::Write(block) if block.number == 2) {
                rig.file("table").set_len(5).unwrap();
            }
        });
        let sent = Sender::new(&mut out, Index::default(), pass, i64::MAX).directory(&rig.source);
        assert_eq!(sent.is_ok(), pass == Pass::Early, "{sent:?}");
        assert!(!out.0.windows(6).any(|bytes| bytes == b"secret"));
    }
}

#[test]
fn snapshots_are_incremental_and_never_change_an_earlier_one() {
    let mut rig = Rig::new();
    assert_eq!(rig.snapshot(1).frozen_ms, 7);
    assert_eq!(rig.snapshot(2).sent_bytes, 0);
    let second = state(&rig.source);
    rig.file("table").write_all_at(b"new", BLOCK).unwrap();
    let difference = rig.difference(&snapshot(3), Some(&FROZEN)).unwrap();
    rig.receive(
        &snapshot(3),
        Pass::Final,
        &difference[..difference.len() - 1],
    )
    .unwrap_err();
    rig.difference(&snapshot(3), Some(&FakeFreezer(Some(Duration::ZERO))))
        .unwrap_err();
    let held = |rig: &Rig| -> Vec<u64> {
        rig.copies
            .snapshots
            .list()
            .unwrap()
            .iter()
            .map(|it| it.id.parse().unwrap())
            .collect()
    };
    assert_eq!(held(&rig), [1, 2]);
    rig.file("table").write_all_at(b"new", 0).unwrap();
    assert_eq!(rig.snapshot(4).sent_bytes, BLOCK);
    assert_eq!(held(&rig), [2, 4]);
    assert_eq!(kind(rig.open_snapshot(1)), Failure::NotFound);

    rig.origin = rig.open_snapshot(2).unwrap();
    assert_eq!(
        kind(rig.copies.snapshots.delete("000000000002")),
        Failure::Unavailable
    );
    rig.pass(1, Pass::Final).unwrap();
    rig.install(1).unwrap();
    assert_eq!(state(&rig.volume.directory), second);
    rig.origin = rig.open_snapshot(4).unwrap();
    rig.finish(2);
}

#[test]
fn damage_in_a_snapshot_is_detected_and_not_inherited() {
    let mut rig = Rig::new();
    rig.snapshot(1);
    let first = rig.open_snapshot(1).unwrap();
    sharing::damage(&first.trees[0], b"small", 0);
    assert_eq!(rig.snapshot(2).sent_bytes, 4);
    rig.origin = first;
    let error = rig.pass(1, Pass::Final).unwrap_err();
    assert!(
        error.to_string().contains("\"small\" is damaged"),
        "{error}"
    );
    rig.origin = rig.open_snapshot(2).unwrap();
    rig.finish(2);
}

#[test]
fn exports_of_one_volume_wait_for_each_other() {
    let rig = Rig::new();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..5 {
                    let mut tar = Vec::new();
                    rig.copies.export(&rig.origin, &FROZEN, &mut tar).unwrap();
                    assert!(archive::is_complete(&tar));
                }
            });
        }
    });
    assert_eq!(fs::read_dir(&rig.copies.staging).unwrap().count(), 0);
}

#[test]
fn an_export_can_be_imported_and_leaves_no_staging() {
    let (rig, mut tar) = (Rig::new(), archive::heartbeat());
    set_attribute(&rig.source.join("table"));
    set_attribute(&rig.source);
    fs::set_permissions(&rig.source, fs::Permissions::from_mode(0o555)).unwrap();
    rig.copies.export(&rig.origin, &FROZEN, &mut tar).unwrap();
    assert!(archive::is_complete(&tar) && !archive::is_complete(&tar[..tar.len() - 512]));
    let to = &rig.volume.directory;
    archive::import(&tar[..], to, to, archive::Privileges::Drop).unwrap();
    let mut expected = state(&rig.source);
    expected.values_mut().for_each(|it| it.0.modified_nanos = 0);
    assert_eq!(state(to), expected);
    assert_eq!(fs::read_dir(&rig.copies.staging).unwrap().count(), 0);
    shoal_file_tree::remove_read_only_tree(rig.home.path()).unwrap();
}
