//! The thread that writes the checkpoint log, with group commit, and monitors the free disk space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Instant;

use shoal_agent::frames::split_first;
use shoal_agent::{Record, Ticket};
use shoal_api::Room;
use shoal_disk::{Io, is_full};
use shoal_failpoint::{Point, pass};
use tokio::sync::mpsc;

use super::log::{Log, LogError};
use super::reserve;
use crate::limits;
use crate::runtime::sandbox::layout;

/// A report from the writer thread.
#[derive(Debug)]
pub enum StoreEvent {
    /// All records up to this one are on disk.
    Written(Ticket),
    /// The disk has become unwritable, or writable again.
    Room(Room),
    /// A write failed, and the log's contents are unknown.
    Failed(io::Error),
}

#[derive(Debug)]
enum Order {
    Append { frames: Vec<u8>, last: Ticket },
    Rewrite { frames: Vec<u8>, last: Ticket },
}

/// The handle of the writer thread, which finishes its write and exits when this is dropped.
#[derive(Debug)]
pub struct Store {
    orders: SyncSender<Order>,
    busy: bool,
    length: u64,
    /// The log's length after its last compaction.
    compacted: u64,
}

impl Store {
    /// Opens the log and starts the thread.
    ///
    /// # Errors
    /// [`LogError`].
    pub fn start(
        path: &Path,
        io: Arc<dyn Io>,
        events: mpsc::Sender<StoreEvent>,
    ) -> Result<(Store, Vec<Record>), LogError> {
        let folder = path.parent().unwrap_or(path).to_owned();
        reserve::release_if_full(&folder);
        let (log, records) = Log::open(path, io)?;
        let length = log.length();
        let (orders, receiver) = sync_channel(1);
        std::thread::Builder::new()
            .name("shoal-checkpoint".to_owned())
            .spawn(move || write(log, folder, &receiver, &events))
            .map_err(|error| LogError::Disk {
                path: path.to_owned(),
                error,
            })?;
        let store = Store {
            orders,
            busy: false,
            length,
            compacted: 0,
        };
        Ok((store, records))
    }

    /// Whether a write is in flight. There can be only one.
    pub fn is_busy(&self) -> bool {
        self.busy
    }

    /// Acknowledges [`StoreEvent::Written`].
    pub fn done(&mut self) {
        self.busy = false;
    }

    /// Starts appending the records up to `last`.
    pub fn append(&mut self, frames: Vec<u8>, last: Ticket) {
        self.length += frames.len() as u64;
        self.order(Order::Append { frames, last });
    }

    /// Starts replacing the log with a snapshot that covers the records up to `last`.
    pub fn rewrite(&mut self, frames: Vec<u8>, last: Ticket) {
        self.length = frames.len() as u64;
        self.compacted = self.length;
        self.order(Order::Rewrite { frames, last });
    }

    /// Whether the log is due for compaction.
    pub fn needs_compaction(&self) -> bool {
        self.length > limits::LOG_BYTES.max(4 * self.compacted)
    }

    fn order(&mut self, order: Order) {
        assert!(!self.busy, "a write is already in flight");
        self.busy = true;
        // The thread exits early only after reporting a failure, which stops the agent.
        let _ended = self.orders.send(order);
    }
}

fn write(
    mut log: Log,
    folder: PathBuf,
    orders: &Receiver<Order>,
    events: &mpsc::Sender<StoreEvent>,
) {
    let mut room = DiskMonitor {
        folder,
        reported: Room::Free,
        checked: Instant::now(),
        events,
    };
    room.check();
    loop {
        let order = orders.recv_timeout(limits::DISK_POLL);
        if room.checked.elapsed() >= limits::DISK_POLL {
            room.check();
        }
        match order {
            Ok(order) => match execute(&mut log, &order, &mut room) {
                Ok(last) => report(events, StoreEvent::Written(last)),
                Err(error) => return report(events, StoreEvent::Failed(error)),
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn report(events: &mpsc::Sender<StoreEvent>, event: StoreEvent) {
    // An error means that the agent has stopped.
    let _stopped = events.blocking_send(event);
}

/// Checks that the disk is writable, and reports changes.
#[derive(Debug)]
struct DiskMonitor<'a> {
    folder: PathBuf,
    reported: Room,
    checked: Instant,
    events: &'a mpsc::Sender<StoreEvent>,
}

impl DiskMonitor<'_> {
    /// Detects a shortage before a launch fails on it.
    fn check(&mut self) {
        self.checked = Instant::now();
        if layout::is_closed(&self.folder) {
            self.set(Room::ReadOnly);
            return;
        }
        reserve::replenish(&self.folder);
        let least = match self.reported {
            Room::Free | Room::ReadOnly | Room::ShuttingDown => limits::FREE_BYTES_MIN,
            Room::Full => limits::FREE_BYTES_RESUME,
        };
        // If `statvfs` fails, the next write decides.
        if let Ok(about) = rustix::fs::statvfs(&self.folder) {
            let bytes = about.f_bavail.saturating_mul(about.f_frsize);
            // File systems with dynamic inodes report a total of 0.
            let no_files = about.f_files > 0 && about.f_favail < limits::FREE_INODES_MIN;
            self.set(match bytes < least || no_files {
                true => Room::Full,
                false => Room::Free,
            });
        }
    }

    fn set(&mut self, room: Room) {
        if self.reported == room {
            return;
        }
        self.reported = room;
        let folder = self.folder.display();
        match room {
            Room::ShuttingDown => {}
            Room::Free => {
                tracing::info!(%folder, "the disk is writable again; the agent accepts tasks");
            }
            Room::Full => {
                tracing::error!(%folder, "the disk is full; the agent accepts no tasks until space is freed");
            }
            Room::ReadOnly => {
                tracing::error!(%folder, "the directory is not writable; the agent accepts no tasks until it is");
            }
        }
        report(self.events, StoreEvent::Room(room));
    }
}

/// Executes a write durably. Each frame is synced before the next is written, so that recovery can distinguish a
/// torn write from corruption.
fn execute(log: &mut Log, order: &Order, room: &mut DiskMonitor<'_>) -> io::Result<Ticket> {
    match order {
        Order::Append { frames, last } => {
            let mut rest = &frames[..];
            while let Some((frame, more)) = split_first(rest) {
                pass(Point::CheckpointAppend);
                retry_while_full(room, || log.append(frame))?;
                pass(Point::CheckpointSync);
                log.sync()?;
                pass(Point::CheckpointSynced);
                rest = more;
            }
            Ok(*last)
        }
        Order::Rewrite { frames, last } => {
            retry_while_full(room, || log.rewrite(frames))?;
            Ok(*last)
        }
    }
}

/// Reports a full disk, and retries until it has space. Any other error is final.
fn retry_while_full(
    room: &mut DiskMonitor<'_>,
    mut attempt: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    loop {
        match attempt() {
            Err(error) if is_full(&error) => {
                room.set(Room::Full);
                std::thread::sleep(limits::WRITE_RETRY);
            }
            result => {
                if room.reported != Room::Free {
                    room.check();
                }
                return result;
            }
        }
    }
}
