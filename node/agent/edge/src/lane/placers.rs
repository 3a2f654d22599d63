//! The placers of a node. Each pair of a lane and a caller has its own, because a stream has one caller's rights.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_gossip_shell::gossip::Gossip;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_lanes::limits::BATCHES;
use shoal_lanes::message::BatchId;
use shoal_lanes::placer::Batch;
use tokio::sync::{Semaphore, mpsc};

use crate::lane::dial::Dialer;
pub use crate::lane::drive::workers;
use crate::lane::drive::{Command, Drive, Progress};
use crate::lane::limits;

type Key = (Arc<str>, [u8; 32]);

/// The running placers. A placer starts with its first batch, and stops when it is idle. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct Placers(Arc<Mutex<BTreeMap<Key, Handle>>>);

#[derive(Clone, Debug)]
struct Handle {
    commands: mpsc::Sender<Command>,
    batches: Arc<Semaphore>,
}

/// A batch that was submitted.
#[derive(Debug)]
pub struct Submission {
    /// Its events.
    pub progress: mpsc::Receiver<Progress>,
    batch: BatchId,
    commands: mpsc::Sender<Command>,
}

impl Submission {
    /// Drops the waiting tasks, and kills the running ones.
    pub async fn cancel(self) {
        let _stopped = self.commands.send(Command::Cancel(self.batch)).await;
    }
}

/// Exports the counters of lane tasks before the first task.
pub fn register_metrics() {
    for result in ["ended", "not_started", "unknown"] {
        counter(&catalogue::LANE_TASKS, &[result]).increment(0);
    }
}

impl Placers {
    /// Submits a valid batch for the caller of `dialer`. Returns `None` if this node has too many batches or callers.
    pub fn submit(
        &self,
        gossip: &Gossip,
        lane: &str,
        dialer: Dialer,
        batch: Batch,
    ) -> Option<Submission> {
        let key = (Arc::from(lane), dialer.fingerprint());
        // The lock keeps a placer from stopping before the batch is in its channel.
        let mut placers = self.lock();
        if !placers.contains_key(&key) && placers.len() >= limits::PLACERS {
            return None;
        }
        let entry = placers.entry(key);
        let handle = entry.or_insert_with_key(|key| self.start(key.clone(), gossip, dialer));
        let permit = Arc::clone(&handle.batches).try_acquire_owned().ok()?;
        let (sender, progress) = mpsc::channel(2 * limits::UNREAD_RESULTS);
        let submission = Submission {
            progress,
            batch: batch.id,
            commands: handle.commands.clone(),
        };
        let command = Command::Submit(batch, sender, permit);
        handle.commands.try_send(command).ok()?;
        Some(submission)
    }

    fn start(&self, key: Key, gossip: &Gossip, dialer: Dialer) -> Handle {
        let (commands, received) = mpsc::channel(BATCHES);
        let drive = Drive::new(Arc::clone(&key.0), dialer, gossip.watch_members());
        let all = self.clone();
        tokio::spawn(drive.run(received, move |received| {
            let mut placers = all.lock();
            received.is_empty() && placers.remove(&key).is_some()
        }));
        let batches = Arc::new(Semaphore::new(BATCHES));
        Handle { commands, batches }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Handle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
