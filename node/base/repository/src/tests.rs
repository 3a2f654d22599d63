//! Repositories in a directory. `chaos-tests/edge/offsite.py` covers S3 and restic.

use std::io::{self, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};

use crate::format::{Id, Kind};
use crate::wire::Sender;
use crate::{Moment, Repository, Retention, Store, TargetAccess, pack};

fn store() -> (tempfile::TempDir, Arc<dyn Store>) {
    let directory = tempfile::tempdir().unwrap();
    let target = TargetAccess::from_environment(directory.path().to_str().unwrap(), false);
    (directory, target.unwrap().open().unwrap())
}

fn open(store: &Arc<dyn Store>) -> Repository {
    Repository::create(store, "sites/a", "secret").unwrap()
}

fn noise(kib: u32) -> Vec<u8> {
    (0..kib * 32)
        .flat_map(|it| Id::of(&it.to_le_bytes()).0)
        .collect()
}

fn stream(repository: &Repository, data: &[u8]) -> Vec<u8> {
    let mut stream = b"\n\n".to_vec();
    let mut sender = Sender::new(&repository.known(), &mut stream);
    let result = sender
        .file(&Id::of(data).to_string())
        .and_then(|()| sender.write_all(data));
    sender.finish(result).unwrap();
    stream
}

/// Returns the bytes that were sent.
fn back_up(store: &Arc<dyn Store>, taken: u64, data: &[u8]) -> usize {
    back_up_at(
        store,
        Moment {
            taken,
            steady: taken,
        },
        data,
    )
}

fn back_up_at(store: &Arc<dyn Store>, moment: Moment, data: &[u8]) -> usize {
    let mut repository = open(store);
    let stream = stream(&repository, data);
    let files = repository.receive(&mut &stream[..]).unwrap();
    repository.check_digest(&files[0]).unwrap();
    repository
        .commit("db", moment, b"note".to_vec(), files)
        .unwrap();
    stream.len()
}

fn newest(store: &Arc<dyn Store>) -> io::Result<Vec<u8>> {
    let (repository, mut bytes) = (open(store), Vec::new());
    let file = &repository.files(repository.backups().next().unwrap())?[0];
    repository.read(file, &mut bytes)?;
    let part = repository.read_range(file, file.size / 2..file.size - 1)?;
    assert!(part == bytes[bytes.len() / 2..bytes.len() - 1]);
    Ok(bytes)
}

#[test]
fn an_upload_resumes_and_sends_only_changes() {
    let ((_directory, store), mut data) = (store(), noise(2048));
    let stream = stream(&open(&store), &data);
    assert!(open(&store).receive(&mut &stream[..1600 << 10]).is_err());
    assert!(back_up(&store, 1, &data) < 1 << 20);
    data.insert(5000, 1);
    assert!(back_up(&store, 2, &data) < 1 << 19);
    assert!(newest(&store).unwrap() == data);
}

#[test]
fn a_key_opens_only_its_repository() {
    let (directory, store) = store();
    back_up(&store, 1, b"rows");
    assert!(Repository::create(&store, "sites/a", "other").is_err());
    let sites = directory.path().join("sites");
    std::fs::rename(sites.join("a"), sites.join("b")).unwrap();
    assert!(Repository::create(&store, "sites/b", "secret").is_err());
}

#[test]
fn damage_is_found_and_a_backup_after_a_repair_heals_it() {
    let ((_directory, store), data) = (store(), noise(600));
    back_up(&store, 1, &data);
    let repository = open(&store);
    let damage = |path: &str| {
        let mut bytes = repository.get(path, None).unwrap();
        bytes[20] ^= 1;
        store.put(&format!("sites/a/{path}"), &bytes).unwrap();
    };
    damage("config");
    damage(&format!("index/{}", repository.indexes.first().unwrap()));
    assert!(newest(&store).unwrap() == data);
    let mut blobs = repository.blobs.values();
    damage(&pack::path(
        blobs.find(|it| it.1.kind == Kind::Data).unwrap().0,
    ));
    assert!(newest(&store).is_err());
    assert_eq!(open(&store).verify().unwrap().len(), 3);
    open(&store).repair().unwrap();
    assert!(back_up(&store, 2, &data) < data.len());
    assert!(open(&store).verify().unwrap().is_empty());
    damage(&format!("snapshots/{}", repository.backups[0].id));
    assert!(open(&store).prune(|_| Retention::last(0), true).is_err());
}

/// Fails after a number of writes.
#[derive(Debug)]
struct Failing(Arc<dyn Store>, AtomicIsize);

impl Failing {
    fn writable(&self) -> io::Result<&dyn Store> {
        let is_up = self.1.fetch_sub(1, Ordering::Relaxed) > 0;
        is_up.then_some(&*self.0).ok_or(io::ErrorKind::Other.into())
    }
}

impl Store for Failing {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        self.0.get(name, range)
    }
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.writable()?.put(name, bytes)
    }
    fn delete(&self, name: &str) -> io::Result<()> {
        self.writable()?.delete(name)
    }
    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }
}

#[test]
fn an_interrupted_prune_keeps_the_newest_backup_whatever_its_time() {
    interrupt_prunes(false);
    interrupt_prunes(true);
}

fn interrupt_prunes(needs_space: bool) {
    let data = noise(800);
    for writes in 0.. {
        let ((_directory, store), kept) = (store(), &data[..300 << 10]);
        back_up(&store, 9, &data);
        assert!(back_up(&store, 1, kept) < kept.len());
        let failing: Arc<dyn Store> = Arc::new(Failing(Arc::clone(&store), writes.into()));
        let pruned = open(&failing).prune(|_| Retention::last(1), needs_space);
        assert!(newest(&store).unwrap() == kept && open(&store).verify().unwrap().is_empty());
        if pruned.is_ok() {
            let left: usize = open(&store).blobs.values().map(|it| it.1.length).sum();
            assert!(left < 310 << 10);
            return;
        }
    }
}

/// Takes no write until a pack has been deleted.
#[derive(Debug)]
struct Full(Arc<dyn Store>, AtomicIsize);

impl Store for Full {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        self.0.get(name, range)
    }
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self.1.load(Ordering::Relaxed) {
            0 => Err(io::ErrorKind::StorageFull.into()),
            _ => self.0.put(name, bytes),
        }
    }
    fn delete(&self, name: &str) -> io::Result<()> {
        self.1
            .fetch_add(name.contains("/data/").into(), Ordering::Relaxed);
        self.0.delete(name)
    }
    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }
}

#[test]
fn a_full_target_is_pruned_as_far_as_retention_allows() {
    let ((_directory, store), data) = (store(), noise(600));
    back_up(&store, 1, &data);
    back_up(&store, 2, b"rows");
    let full: Arc<dyn Store> = Arc::new(Full(Arc::clone(&store), 0.into()));
    assert!(!open(&full).prune(|_| Retention::last(2), true).unwrap());
    assert!(open(&full).prune(|_| Retention::last(1), true).unwrap());
    let left = open(&store);
    assert!(left.blobs.len() == 2 && !left.has_stale_index);
    assert_eq!(newest(&store).unwrap(), b"rows");
}

#[test]
fn a_wrong_clock_ends_no_period() {
    let ((_directory, store), day) = (store(), 86_400);
    for (taken, steady) in [
        (day, day),
        (2 * day, 2 * day),
        (900 * day, 2 * day + 1),
        (2 * day + 2, 2 * day + 2),
    ] {
        back_up_at(&store, Moment { taken, steady }, b"rows");
        let daily = Retention {
            last: 1,
            periods: [0, 2, 0, 0],
        };
        open(&store).prune(|_| daily, false).unwrap();
    }
    let times = Vec::from_iter(open(&store).backups().map(|it| it.moment.taken));
    assert_eq!(times, [2 * day + 2, day]);
}

#[test]
fn a_description_that_restic_has_rewritten_keeps_its_place_and_its_data() {
    let (_directory, store) = store();
    for (taken, data) in [(1, b"first"), (2, b"other"), (3, b"third")] {
        back_up(&store, taken, data);
    }
    let repository = open(&store);
    let tagged = &repository.backups[1];
    let text = serde_json::json!({"hostname": "db", "time": tagged.time, "tree": tagged.tree, "tags": ["keep"]});
    let bytes = repository.key.encrypt(text.to_string().as_bytes());
    store
        .put(&format!("sites/a/snapshots/{}", Id::of(&bytes)), &bytes)
        .unwrap();
    repository
        .delete(&format!("snapshots/{}", tagged.id))
        .unwrap();
    assert!(open(&store).prune(|_| Retention::last(1), false).unwrap());
    let left = open(&store);
    let found = Vec::from_iter(left.backups().map(|it| (it.moment.taken, &it.note[..])));
    assert_eq!(found, [(3, &b"note"[..]), (2, b"note")]);
    assert!(left.verify().unwrap().is_empty());
}
