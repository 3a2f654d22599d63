//! The audit log of this process: its queue, its chains and the thread between them.
//!
//! Changes and refusals have separate chains, so no number of refusals shortens the history of changes. A master has two more
//! for the reports of sites, so no agent shortens its history either.

use std::io;
use std::path::Path;
use std::sync::{Condvar, Mutex, MutexGuard, Once, OnceLock, PoisonError};
use std::time::Instant;

use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::sync::Notify;

use crate::audit::backlog::{Backlog, Cursor};
use crate::audit::chain::Chain;
use crate::audit::entry::{Entry, Event};
use crate::audit::limits;
use crate::audit::query::{Query, Report};
use crate::audit::queue::Queue;

/// The index of the changes in a batch and among the chains.
const CHANGES: usize = 0;
/// The index of the first chain of reported entries.
const OF_SITES: usize = 2;

static LOG: OnceLock<Log> = OnceLock::new();
static GROWN: Notify = Notify::const_new();

#[derive(Debug)]
struct Log {
    node: String,
    /// Locked before `queue`, and held during disk writes.
    files: Mutex<Files>,
    queue: Mutex<Queue>,
    wake: Condvar,
    /// The thread starts with the first entry, so an idle agent has none.
    writer: Once,
}

#[derive(Debug)]
struct Files {
    /// Changes, then refusals: this node's, then those of sites.
    chains: [Chain; 4],
    /// Whether the last write failed. Only the first failure is logged.
    is_failing: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts to record in `directory`. Changes and refusals take at most `bytes` each. Only the first call has an effect.
pub fn start(directory: &Path, node: &str, bytes: u64) {
    LOG.get_or_init(|| Log {
        node: node.to_owned(),
        files: Mutex::new(Files {
            chains: ["changes", "refusals", "site-changes", "site-refusals"]
                .map(|name| Chain::new(directory, name, bytes)),
            is_failing: false,
        }),
        queue: Mutex::default(),
        wake: Condvar::new(),
        writer: Once::new(),
    });
}

impl Event {
    /// Queues it for the audit log. It never waits for the disk, and does nothing before [`start`].
    pub fn record(self) {
        let Some(log) = LOG.get() else {
            return;
        };
        counter(&catalogue::AUDIT_EVENTS, &[self.0.result.as_str()]).increment(1);
        let mut queue = lock(&log.queue);
        let deadline = queue.deadline();
        queue.push(Instant::now(), self.0);
        if !queue.is_empty() || queue.deadline() != deadline {
            log.wake.notify_one();
        }
        drop(queue);
        log.writer.call_once(|| {
            let thread = std::thread::Builder::new().name("audit".to_owned());
            if let Err(error) = thread.spawn(|| log.run()) {
                tracing::error!(%error, "cannot start the thread that writes the audit log");
            }
        });
    }
}

/// Writes and syncs everything that was recorded. It blocks.
pub fn flush() {
    if let Some(log) = LOG.get() {
        lock(&log.queue).release_aggregates();
        log.write().sync();
    }
}

/// Reads this node's entries, including those that were only queued. It blocks.
///
/// # Errors
/// The files cannot be read.
pub fn read(query: &Query) -> io::Result<Report> {
    /// A search uses a CPU for up to a second, so only one runs at a time.
    static READER: Mutex<()> = Mutex::new(());
    let log = LOG.get().ok_or(io::ErrorKind::NotFound)?;
    let _turn = lock(&READER);
    lock(&log.queue).release_aggregates();
    let snapshots = log.write().chains.each_mut().map(Chain::snapshot);
    log.wake.notify_one();
    let mut report = Report::default();
    for (number, snapshot) in snapshots.into_iter().enumerate() {
        let (snapshot, may_match) = (snapshot?, !query.refused || number % OF_SITES != CHANGES);
        let mut part = Report::default();
        if may_match {
            part = snapshot.search(query)?;
        }
        if query.verify && (number < OF_SITES || !snapshot.is_unused()) {
            part.verified.push(snapshot.verify(&log.node)?);
        }
        report.merge(part, query.depth());
    }
    report.skip(query.offset);
    report.nodes.push(log.node.clone());
    Ok(report)
}

/// The entries after a position that an agent reports. They are on disk, so a power cut cannot reuse their numbers. It blocks.
///
/// # Errors
/// The files cannot be read.
pub fn backlog(after: Cursor) -> io::Result<Backlog> {
    let mut files = LOG.get().ok_or(io::ErrorKind::NotFound)?.write();
    files.sync();
    let [changes, refusals, ..] = &mut files.chains;
    let logs = [changes.snapshot()?, refusals.snapshot()?];
    drop(files);
    Backlog::of(&logs, after)
}

/// Returns once [`backlog`] may have more entries than at the previous return.
pub async fn backlog_grown() {
    GROWN.notified().await;
}

/// Stores the entries that an agent has reported, durably. It blocks.
///
/// # Errors
/// An IO error. Some entries may be stored.
pub fn import(node: &str, entries: Vec<Entry>) -> io::Result<()> {
    let mut files = lock(&LOG.get().ok_or(io::ErrorKind::NotFound)?.files);
    let chains = &mut files.chains[OF_SITES..];
    for entry in entries.into_iter().filter(Entry::is_reported) {
        chains[usize::from(!entry.is_change())].append(&mut entry.received_from(node))?;
    }
    chains.iter_mut().try_for_each(Chain::sync)
}

impl Log {
    fn run(&self) {
        let mut sync_at: Option<Instant> = None;
        loop {
            let mut queue = lock(&self.queue);
            if queue.is_empty() {
                let deadline = sync_at.into_iter().chain(queue.deadline()).min();
                let left =
                    deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
                queue = match left {
                    Some(left) => {
                        self.wake
                            .wait_timeout(queue, left)
                            .unwrap_or_else(PoisonError::into_inner)
                            .0
                    }
                    None => self
                        .wake
                        .wait(queue)
                        .unwrap_or_else(PoisonError::into_inner),
                };
            }
            let now = Instant::now();
            queue.advance(now);
            let has_entries = !queue.is_empty();
            drop(queue);
            if has_entries {
                drop(self.write());
            }
            if sync_at.take_if(|at| *at <= now).is_some() {
                lock(&self.files).sync();
            } else {
                // Schedule a sync even if nothing was queued: a reader may have written the
                // entries.
                sync_at.get_or_insert(now + limits::SYNC);
            }
        }
    }

    /// Appends the queued entries.
    fn write(&self) -> MutexGuard<'_, Files> {
        let mut files = lock(&self.files);
        let batches = lock(&self.queue).take();
        for (number, batch) in batches.into_iter().enumerate() {
            for mut entry in batch {
                entry.node.clone_from(&self.node);
                let Err(error) = files.chains[number].append(&mut entry) else {
                    files.is_failing = false;
                    if entry.is_reported() {
                        GROWN.notify_one();
                    }
                    continue;
                };
                files.report(&error);
                counter(&catalogue::AUDIT_DROPPED, &[]).increment(1);
                if number == CHANGES {
                    lock(&self.queue).note_dropped(entry.count);
                }
            }
        }
        files
    }
}

impl Files {
    fn sync(&mut self) {
        for synced in self.chains.each_mut().map(Chain::sync) {
            if let Err(error) = synced {
                self.report(&error);
            }
        }
    }

    fn report(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.is_failing, true) {
            tracing::warn!(%error, "cannot write the audit log: check the disk of the data directory");
        }
    }
}
