//! Connects the Raft log to the state machine: events of the log thread become replies.

use std::path::Path;
use std::sync::{Arc, Mutex};

use metrics::Histogram;
use shoal_api::{Index, Instant};
use shoal_disk::{Event, LogWriter, System};
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_host::telemetry::metrics::{catalogue, gauge, histogram};
use shoal_quorum::{Batch, Recovered, Snapshot, Ticket};
use tokio::sync::mpsc::UnboundedSender;

use super::mailbox::Reply;

/// The log, open for writing.
#[derive(Debug)]
pub struct Disk {
    writer: LogWriter,
    timing: Arc<Timing>,
}

/// Measures how long each batch takes to become durable.
#[derive(Debug, Default)]
struct Timing {
    /// The pending tickets, oldest first, each with the time of its submission.
    open: Mutex<std::collections::VecDeque<(Ticket, Instant)>>,
}

impl Timing {
    fn ordered(&self, ticket: Ticket) {
        let mut open = self.open.lock().expect("no holder of this lock panics");
        open.push_back((ticket, clock::now()));
    }

    fn durable(&self, upto: Ticket, seconds: &Histogram) {
        let now = clock::now();
        let mut open = self.open.lock().expect("no holder of this lock panics");
        while let Some((ticket, since)) = open.front().copied()
            && ticket <= upto
        {
            seconds.record(now.since(since).as_secs_f64());
            open.pop_front();
        }
    }
}

impl Disk {
    /// Opens the log in a directory and returns its contents. A new log starts with `initial_log`,
    /// which is durable when this returns.
    ///
    /// # Errors
    /// The log is damaged, or an IO operation fails.
    pub fn open(
        folder: &Path,
        initial_log: Option<Recovered>,
        replies: UnboundedSender<Reply>,
    ) -> Result<(Disk, Recovered), Failure> {
        let timing = Arc::new(Timing::default());
        let seconds = histogram(&catalogue::DISK_SECONDS, &[]);
        let full = gauge(&catalogue::DISK_FULL, &[]);
        let (clocks, place) = (Arc::clone(&timing), folder.to_owned());
        let tell = move |event| {
            let reply = match event {
                Event::Persisted(ticket) => {
                    clocks.durable(ticket, &seconds);
                    Reply::Persisted(ticket)
                }
                Event::SnapshotSaved(index) => Reply::SnapshotSaved(index),
                Event::Full => {
                    let folder = place.display();
                    tracing::error!(%folder, "the disk is full; new work is refused until there is free space");
                    full.set(1.0);
                    Reply::DiskFull
                }
                Event::HasRoom => {
                    tracing::info!("the disk has free space again");
                    full.set(0.0);
                    Reply::DiskHasRoom
                }
                Event::Failed(why) => Reply::DiskFailed(why),
            };
            // An error means that the state machine has stopped.
            drop(replies.send(reply));
        };
        if let Some(initial_log) = initial_log {
            write_initial_log(folder, initial_log)?;
        }
        let opened = LogWriter::open(folder, Arc::new(System), tell);
        let (writer, recovered) = opened.map_err(|error| damaged(folder, &error))?;
        Ok((Disk { writer, timing }, recovered.unwrap_or_default()))
    }

    /// Queues a batch to be written and synced. Blocks while the queue is full.
    pub fn persist(&self, ticket: Ticket, batch: Batch) {
        self.timing.ordered(ticket);
        self.writer.persist(ticket, batch);
    }

    /// Starts writing a snapshot on a separate thread, so that log writes continue meanwhile.
    pub fn save_snapshot(&self, snapshot: Snapshot) {
        self.writer.save_snapshot(snapshot);
    }

    /// Deletes the segments that hold no entry after `through`.
    pub fn compact(&self, through: Index) {
        self.writer.compact(through);
    }
}

/// Writes the initial contents of a new log, unless an interrupted start has already done so.
fn write_initial_log(folder: &Path, initial_log: Recovered) -> Result<(), Failure> {
    let (tell, told) = std::sync::mpsc::channel();
    let opened = LogWriter::open(folder, Arc::new(System), move |event| {
        // An error means that this function has returned and dropped the receiver.
        drop(tell.send(event));
    });
    let (writer, recovered) = opened.map_err(|error| damaged(folder, &error))?;
    if recovered.is_some() {
        return Ok(());
    }
    let batch = Batch {
        hard_state: Some(initial_log.hard_state),
        entries: initial_log.entries,
        snapshot: initial_log.snapshot,
    };
    writer.persist(Ticket(0), batch);
    loop {
        match told.recv() {
            Ok(Event::Persisted(_)) => return Ok(()),
            Ok(Event::SnapshotSaved(_) | Event::HasRoom) => {}
            Ok(Event::Full) => {
                let error = format!("no free disk space in {}", folder.display());
                return Err(Failure::new(
                    Exit::Failed,
                    error,
                    "free some space and restart the node",
                ));
            }
            Ok(Event::Failed(why)) => return Err(Failure::new(Exit::Failed, why, "")),
            Err(_) => {
                return Err(Failure::new(Exit::Failed, "the log thread exited", ""));
            }
        }
    }
}

fn damaged(folder: &Path, error: &shoal_disk::DamageError) -> Failure {
    if matches!(error, shoal_disk::DamageError::Newer { .. }) {
        return Failure::new(
            Exit::Failed,
            error.to_string(),
            "start that version; the log is intact",
        );
    }
    Failure::new(Exit::Failed, error.to_string(), remedy(folder))
}

/// The recovery instructions for a master that has lost the log in this directory.
pub(super) fn remedy(log: &Path) -> String {
    let data = log.parent().unwrap_or(log).display();
    format!(
        "if other masters have a quorum, run `shoal quorum reset {data}` and start the node; otherwise move {data} \
         away and restore a backup with `shoal cluster restore`, or without TLS with `shoal restore`"
    )
}
