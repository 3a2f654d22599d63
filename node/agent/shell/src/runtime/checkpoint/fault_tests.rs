//! Tests the checkpoint log under seeded disk faults. Acknowledged records survive, other records are complete or
//! absent, and corruption is detected.

use std::path::Path;
use std::sync::Arc;

use shoal_agent::frames::Frames;
use shoal_agent::{BootId, Record, Ticket};
use shoal_api::Prng;
use shoal_disk::faulty::{FaultPlan, Faulty};
use tokio::sync::mpsc;

use super::log::LogError;
use super::store::{Store, StoreEvent};
use crate::limits;

/// The expected contents of a log. Each number stands for a record.
#[derive(Debug, Default)]
struct Model {
    /// All submitted records, except those that a crash has lost.
    submitted: Vec<u64>,
    /// The length of the acknowledged prefix.
    durable: usize,
    next: u64,
}

/// The result of one run of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunResult {
    /// All submitted records are durable.
    Completed,
    /// The store reported a disk failure.
    Failed,
}

fn record(number: u64) -> Record {
    Record::Booted(BootId(u128::from(number)))
}

fn numbers(records: &[Record]) -> Vec<u64> {
    let number = |record: &Record| match record {
        Record::Booted(BootId(number)) => u64::try_from(*number).unwrap(),
        other => panic!("{other:?}"),
    };
    records.iter().map(number).collect()
}

impl Model {
    /// Checks that recovery found a prefix that includes all acknowledged records.
    fn find(&mut self, found: &[u64], seed: u64) {
        let (least, most) = (self.durable, self.submitted.len());
        assert!(
            (least..=most).contains(&found.len()) && *found == self.submitted[..found.len()],
            "seed {seed}: {found:?} of {:?}, of which {least} were on disk",
            self.submitted
        );
        self.submitted.truncate(found.len());
        self.durable = found.len();
    }

    fn batch(&mut self, count: u64) -> Vec<u64> {
        let batch: Vec<u64> = (self.next..self.next + count).collect();
        self.next += count;
        batch
    }
}

fn frames(numbers: &[u64]) -> Vec<u8> {
    let mut frames = Frames::default();
    for number in numbers {
        frames.push(&record(*number));
    }
    frames.take()
}

/// Opens the store, and writes a random number of batches or until the disk fails.
fn run_store(
    path: &Path,
    io: Arc<Faulty>,
    model: &mut Model,
    source_rng: &mut Prng,
    seed: u64,
) -> RunResult {
    let (events, mut reports) = mpsc::channel(limits::EVENTS);
    let (mut store, found) = match Store::start(path, io, events) {
        Ok(started) => started,
        // The power failed while the empty log was created.
        Err(LogError::Disk { .. }) => return RunResult::Failed,
        Err(error) => panic!("seed {seed}: {error}"),
    };
    model.find(&numbers(&found), seed);
    for _ in 0..1 + source_rng.below(12) {
        let batch = model.batch(1 + source_rng.below(30));
        let last = Ticket(model.next);
        model.submitted.extend(&batch);
        if source_rng.chance(150) {
            store.rewrite(frames(&model.submitted), last);
        } else {
            // A large batch spans several frames.
            let (first, second) = batch.split_at(source_rng.below(batch.len() as u64) as usize);
            store.append([frames(first), frames(second)].concat(), last);
        }
        let report = std::iter::from_fn(|| reports.blocking_recv())
            .find(|event| !matches!(event, StoreEvent::Room(_)));
        match report {
            Some(StoreEvent::Room(_)) => unreachable!("left out above"),
            Some(StoreEvent::Written(ticket)) => {
                assert_eq!(ticket, last, "seed {seed}");
                store.done();
                model.durable = model.submitted.len();
            }
            Some(StoreEvent::Failed(_)) => return RunResult::Failed,
            None => panic!("seed {seed}: the store's thread ended"),
        }
    }
    RunResult::Completed
}

#[test]
fn power_cuts_lose_nothing_that_was_on_disk() {
    let mut failed = 0;
    for seed in 0..40 {
        let source_rng = Prng::new(seed);
        let mut rng = source_rng.child("moves");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoint");
        let mut model = Model::default();
        for run in 0..6 {
            let supply = FaultPlan::fails_after(1 + rng.below(24));
            let io = Arc::new(Faulty::new(
                source_rng.child(&format!("life {run}")),
                supply,
            ));
            let result = run_store(&path, Arc::clone(&io), &mut model, &mut rng, seed);
            failed += u32::from(result == RunResult::Failed);
            io.cut(directory.path());
        }
        let io = Arc::new(Faulty::new(source_rng.child("last"), FaultPlan::GOOD));
        assert_eq!(
            run_store(&path, io, &mut model, &mut rng, seed),
            RunResult::Completed
        );
    }
    assert!(failed > 100, "the power failed only {failed} times");
}

/// A failed sync must not be retried. It is reported, and a restart recovers what is on disk.
#[test]
fn a_failed_sync_is_reported_and_never_acknowledged() {
    let mut failed = 0;
    for seed in 0..40 {
        let source_rng = Prng::new(1_000 + seed);
        let mut rng = source_rng.child("moves");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoint");
        let mut model = Model::default();
        for run in 0..4 {
            let supply = FaultPlan {
                broken: 120,
                ..FaultPlan::GOOD
            };
            let io = Arc::new(Faulty::new(
                source_rng.child(&format!("life {run}")),
                supply,
            ));
            let result = run_store(&path, Arc::clone(&io), &mut model, &mut rng, seed);
            if result == RunResult::Failed {
                failed += 1;
                io.cut(directory.path());
            }
        }
    }
    assert!(failed > 40, "only {failed} syncs failed");
}

#[test]
fn an_intermittently_full_disk_loses_nothing() {
    for seed in 0..2 {
        let source_rng = Prng::new(2_000 + seed);
        let mut rng = source_rng.child("moves");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoint");
        let mut model = Model::default();
        let io = Arc::new(Faulty::new(
            source_rng.child("life"),
            FaultPlan::FULL_AT_TIMES,
        ));
        assert_eq!(
            run_store(&path, io, &mut model, &mut rng, seed),
            RunResult::Completed
        );
        assert_eq!(model.durable, model.submitted.len());
        let io = Arc::new(Faulty::new(source_rng.child("last"), FaultPlan::GOOD));
        assert_eq!(
            run_store(&path, io, &mut model, &mut rng, seed),
            RunResult::Completed
        );
    }
}

/// Corruption of a durable byte is detected at any offset.
#[test]
fn corruption_is_always_detected() {
    for seed in 0..80 {
        let source_rng = Prng::new(3_000 + seed);
        let mut rng = source_rng.child("moves");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoint");
        let mut model = Model::default();
        let io = Arc::new(Faulty::new(source_rng.child("life"), FaultPlan::GOOD));
        run_store(&path, Arc::clone(&io), &mut model, &mut rng, seed);
        let mut bytes = std::fs::read(&path).unwrap();
        let (_, used) = shoal_agent::frames::read(&bytes, 0).unwrap();
        let at = rng.below(used as u64) as usize;
        for byte in bytes.iter_mut().skip(at).take(1 + rng.below(9) as usize) {
            *byte ^= 1 + rng.below(255) as u8;
        }
        std::fs::write(&path, &bytes).unwrap();
        let (events, _reports) = mpsc::channel(limits::EVENTS);
        match Store::start(&path, io, events) {
            Ok(_) => panic!("seed {seed}: the damage at byte {at} was not seen"),
            Err(LogError::Damaged { .. } | LogError::Unknown { .. }) => {}
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
}
