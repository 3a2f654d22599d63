//! The log thread. It does group commit: all batches queued during one sync share the next write
//! and sync.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use shoal_api::Index;
use shoal_failpoint::{Point, pass};
use shoal_quorum::{Batch, Recovered, Snapshot, Ticket};

use crate::file::Io;
use crate::is_full;
use crate::limits::{FULL_RETRY, GROUP_BYTES, MARK_IDLE};
use crate::log::Log;
use crate::recovery::{DamageError, cut, read};
use crate::snapshot;

/// Requests queued for the thread. Full: the caller blocks. Ours: more than the quorum has in
/// flight.
const QUEUED_REQUESTS: usize = 1_024;

/// An event that the log thread reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Everything up to this ticket is durable.
    Persisted(Ticket),
    /// The snapshot of that index is durable.
    SnapshotSaved(Index),
    /// The disk is full. The write is retried until there is space.
    Full,
    /// The disk has free space again.
    HasRoom,
    /// A write failed for the given reason. Nothing more is written.
    Failed(String),
}

enum Request {
    Persist(Ticket, Box<Batch>),
    Compact(Index),
}

/// A master's log, open for writing. Dropping it writes the queued batches and stops the thread.
/// Batches that do not fit on a full disk are discarded; they were never acknowledged.
#[derive(Debug)]
pub struct LogWriter {
    requests: Option<SyncSender<Request>>,
    thread: Option<JoinHandle<()>>,
    directory: PathBuf,
    io: Arc<dyn Io>,
    notify: Notifier,
    snapshots: Snapshots,
}

type Callback = dyn Fn(Event) + Send + Sync;

/// The event callback, and a flag that is set on shutdown to stop the retries on a full disk.
#[derive(Clone)]
struct Notifier(Arc<Callback>, Arc<AtomicBool>);

impl std::fmt::Debug for Notifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Notifier")
    }
}

/// Serialises snapshot writes: the log thread may install one while another thread saves one.
#[derive(Clone, Debug, Default)]
struct Snapshots(Arc<Mutex<()>>);

impl Snapshots {
    /// Retries while the disk is full, and releases the lock between attempts.
    fn save(
        &self,
        notify: &Notifier,
        io: &dyn Io,
        directory: &Path,
        snapshot: &Snapshot,
    ) -> io::Result<()> {
        retried(notify, || {
            // A panic leaves only an unfinished file, as a crash does, so poisoning is ignored.
            let _turn = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            snapshot::save(io, directory, snapshot)
        })
    }
}

impl LogWriter {
    /// Opens or creates the log in a directory, truncates a torn tail and starts the thread.
    /// Returns the log's contents, or `None` for a new log. `notify` is called from background
    /// threads and must not block.
    ///
    /// # Errors
    /// [`DamageError`] if the log is damaged or an IO operation fails.
    pub fn open(
        directory: &Path,
        io: Arc<dyn Io>,
        notify: impl Fn(Event) + Send + Sync + 'static,
    ) -> Result<(LogWriter, Option<Recovered>), DamageError> {
        crate::create_private_directory(directory)
            .map_err(|error| DamageError::io("create", directory, error))?;
        let found = read(directory)?;
        cut(directory, &found.position)
            .map_err(|error| DamageError::io("write", directory, error))?;
        let log = Log::open(directory, found.position)
            .map_err(|error| DamageError::io("write", directory, error))?;
        let notify = Notifier(Arc::new(notify), Arc::default());
        let snapshots = Snapshots::default();
        let (requests, waiting) = sync_channel(QUEUED_REQUESTS);
        let mut worker = Worker {
            log,
            io: Arc::clone(&io),
            notify: notify.clone(),
            directory: directory.to_owned(),
            snapshots: snapshots.clone(),
        };
        let thread = std::thread::Builder::new()
            .name("shoal-log".to_owned())
            .spawn(move || worker.run(&waiting))
            .map_err(|error| DamageError::io("start a thread for", directory, error))?;
        let writer = LogWriter {
            requests: Some(requests),
            thread: Some(thread),
            directory: directory.to_owned(),
            io,
            notify,
            snapshots,
        };
        Ok((writer, found.recovered))
    }

    /// Queues a batch; [`Event::Persisted`] follows. Blocks while the queue is full.
    pub fn persist(&self, ticket: Ticket, batch: Batch) {
        self.request(Request::Persist(ticket, Box::new(batch)));
    }

    /// Queues the deletion of the log up to this index.
    pub fn compact(&self, through: Index) {
        self.request(Request::Compact(through));
    }

    fn request(&self, request: Request) {
        let requests = self
            .requests
            .as_ref()
            .expect("the thread ends with its writer");
        // If the thread has exited, it has already reported its failure.
        drop(requests.send(request));
    }

    /// Writes a snapshot on a thread of its own, beside the log; [`Event::SnapshotSaved`] follows.
    pub fn save_snapshot(&self, snapshot: Snapshot) {
        let (io, directory, notify) = (
            Arc::clone(&self.io),
            self.directory.clone(),
            self.notify.clone(),
        );
        let snapshots = self.snapshots.clone();
        let spawned = std::thread::Builder::new()
            .name("shoal-snapshot".to_owned())
            .spawn(
                move || match snapshots.save(&notify, &*io, &directory, &snapshot) {
                    Ok(()) => (notify.0)(Event::SnapshotSaved(snapshot.index)),
                    Err(error) => {
                        (notify.0)(Event::Failed(format!("cannot write a snapshot: {error}")))
                    }
                },
            );
        if let Err(error) = spawned {
            (self.notify.0)(Event::Failed(format!(
                "cannot start the snapshot thread: {error}"
            )));
        }
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.notify.1.store(true, Ordering::Relaxed);
        self.requests = None;
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            (self.notify.0)(Event::Failed("the log's thread panicked".to_owned()));
        }
    }
}

/// Retries while the disk is full, and reports that state. Any other error is final.
fn retried(notify: &Notifier, mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let mut full = false;
    loop {
        match attempt() {
            Err(error) if is_full(&error) && !notify.1.load(Ordering::Relaxed) => {
                if !full {
                    full = true;
                    (notify.0)(Event::Full);
                }
                std::thread::sleep(FULL_RETRY);
            }
            result => {
                if full && result.is_ok() {
                    (notify.0)(Event::HasRoom);
                }
                return result;
            }
        }
    }
}

struct Worker {
    log: Log,
    io: Arc<dyn Io>,
    notify: Notifier,
    directory: PathBuf,
    snapshots: Snapshots,
}

impl Worker {
    fn run(&mut self, waiting: &Receiver<Request>) {
        while let Some(first) = self.next(waiting) {
            let mut group = Vec::new();
            let mut through = None;
            let mut bytes = 0;
            let mut next = Some(first);
            while let Some(request) = next {
                match request {
                    Request::Persist(ticket, batch) => {
                        bytes += batch
                            .entries
                            .iter()
                            .map(|entry| entry.data.len())
                            .sum::<usize>();
                        group.push((ticket, batch));
                    }
                    Request::Compact(index) => through = Some(index),
                }
                next = if bytes < GROUP_BYTES {
                    waiting.try_recv().ok()
                } else {
                    None
                };
            }
            if let Err(error) = self.group(&group, through) {
                (self.notify.0)(Event::Failed(format!("cannot write the log: {error}")));
                return;
            }
        }
        self.log.mark(&*self.io);
    }

    /// Waits for the next request, and writes the mark when idle. `None` once the writer is
    /// dropped.
    fn next(&mut self, waiting: &Receiver<Request>) -> Option<Request> {
        match waiting.recv_timeout(MARK_IDLE) {
            Ok(request) => Some(request),
            Err(RecvTimeoutError::Timeout) => {
                self.log.mark(&*self.io);
                waiting.recv().ok()
            }
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }

    fn group(&mut self, group: &[(Ticket, Box<Batch>)], through: Option<Index>) -> io::Result<()> {
        let (io, log, directory) = (&*self.io, &mut self.log, &self.directory);
        for (_, batch) in group {
            // The snapshot must be durable before a record refers to it.
            if let Some(snapshot) = &batch.snapshot {
                self.snapshots.save(&self.notify, io, directory, snapshot)?;
            }
        }
        if let Some((ticket, _)) = group.last() {
            let batches: Vec<&Batch> = group.iter().map(|(_, batch)| &**batch).collect();
            pass(Point::LogAppend);
            retried(&self.notify, || log.write(io, &batches))?;
            pass(Point::LogSync);
            log.sync(io)?;
            pass(Point::LogSynced);
            (self.notify.0)(Event::Persisted(*ticket));
        }
        if let Some(through) = through {
            log.compact(through)?;
        }
        Ok(())
    }
}
