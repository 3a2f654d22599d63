//! Repositories in a directory. `chaos-tests/edge/offsite.py` covers S3 and restic.

use std::io::{self, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};

use crate::format::{Id, Kind};
use crate::wire::Sender;
use crate::{Repository, Store, Target, pack};

fn store() -> (tempfile::TempDir, Arc<dyn Store>) {
    let directory = tempfile::tempdir().unwrap();
    let target = Target::from_environment(directory.path().to_str().unwrap());
    (directory, target.open().unwrap())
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
    let mut repository = open(store);
    let stream = stream(&repository, data);
    let files = repository.receive(&mut &stream[..]).unwrap();
    repository.check_digest(&files[0]).unwrap();
    repository.commit("db", taken, Vec::new(), files).unwrap();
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
    damage(&format!("snapshots/{}", repository.backups[0].0));
    assert!(open(&store).prune(|_| 0).is_err());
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
    let data = noise(800);
    for writes in 0.. {
        let ((_directory, store), kept) = (store(), &data[..300 << 10]);
        back_up(&store, 9, &data);
        assert!(back_up(&store, 1, kept) < kept.len());
        let failing: Arc<dyn Store> = Arc::new(Failing(Arc::clone(&store), writes.into()));
        let pruned = open(&failing).prune(|_| 1);
        assert!(newest(&store).unwrap() == kept && open(&store).verify().unwrap().is_empty());
        if pruned.is_ok() {
            let left: usize = open(&store).blobs.values().map(|it| it.1.length).sum();
            assert!(left < 310 << 10);
            return;
        }
    }
}
