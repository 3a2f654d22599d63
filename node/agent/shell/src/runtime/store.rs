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
use super::{reserve, sandbox};
use crate::limits;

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
    shortest: u64,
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
            shortest: 0,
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
        self.shortest = self.length;
        self.order(Order::Rewrite { frames, last });
    }

    /// Whether the log is due for compaction.
    pub fn is_long(&self) -> bool {
        self.length > limits::LOG_BYTES.max(4 * self.shortest)
    }

    fn order(&mut self, order: Order) {
        assert!(!self.busy, "the store takes one order at a time");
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
    let mut room = Lookout {
        folder,
        told: Room::Free,
        looked: Instant::now(),
        events,
    };
    room.look();
    loop {
        let order = orders.recv_timeout(limits::ROOM_LOOK);
        if room.looked.elapsed() >= limits::ROOM_LOOK {
            room.look();
        }
        match order {
            Ok(order) => match carry_out(&mut log, &order, &mut room) {
                Ok(last) => tell(events, StoreEvent::Written(last)),
                Err(error) => return tell(events, StoreEvent::Failed(error)),
            },
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn tell(events: &mpsc::Sender<StoreEvent>, event: StoreEvent) {
    // An error means that the agent has stopped.
    let _stopped = events.blocking_send(event);
}

/// Checks that the disk is writable, and reports changes.
#[derive(Debug)]
struct Lookout<'a> {
    folder: PathBuf,
    told: Room,
    looked: Instant,
    events: &'a mpsc::Sender<StoreEvent>,
}

impl Lookout<'_> {
    /// Detects a shortage before a launch fails on it.
    fn look(&mut self) {
        self.looked = Instant::now();
        if sandbox::is_closed(&self.folder) {
            self.set(Room::ReadOnly);
            return;
        }
        reserve::replenish(&self.folder);
        let least = match self.told {
            Room::Free | Room::ReadOnly | Room::ShuttingDown => limits::ROOM_LEAST,
            Room::Full => limits::ROOM_AGAIN,
        };
        // If `statvfs` fails, the next write decides.
        if let Ok(about) = rustix::fs::statvfs(&self.folder) {
            let bytes = about.f_bavail.saturating_mul(about.f_frsize);
            // File systems with dynamic inodes report a total of 0.
            let no_files = about.f_files > 0 && about.f_favail < limits::FILES_LEAST;
            self.set(match bytes < least || no_files {
                true => Room::Full,
                false => Room::Free,
            });
        }
    }

    fn set(&mut self, room: Room) {
        if self.told == room {
            return;
        }
        self.told = room;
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
        tell(self.events, StoreEvent::Room(room));
    }
}

/// Executes a write durably. Each frame is synced before the next is written, so that recovery can distinguish a
/// torn write from corruption.
fn carry_out(log: &mut Log, order: &Order, room: &mut Lookout<'_>) -> io::Result<Ticket> {
    match order {
        Order::Append { frames, last } => {
            let mut rest = &frames[..];
            while let Some((frame, more)) = split_first(rest) {
                pass(Point::CheckpointAppend);
                once_there_is_room(room, || log.append(frame))?;
                pass(Point::CheckpointSync);
                log.sync()?;
                pass(Point::CheckpointSynced);
                rest = more;
            }
            Ok(*last)
        }
        Order::Rewrite { frames, last } => {
            once_there_is_room(room, || log.rewrite(frames))?;
            Ok(*last)
        }
    }
}

/// Reports a full disk, and retries until it has space. Any other error is final.
fn once_there_is_room(
    room: &mut Lookout<'_>,
    mut attempt: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    loop {
        match attempt() {
            Err(error) if is_full(&error) => {
                room.set(Room::Full);
                std::thread::sleep(limits::WRITE_AGAIN);
            }
            result => {
                if room.told != Room::Free {
                    room.look();
                }
                return result;
            }
        }
    }
}
