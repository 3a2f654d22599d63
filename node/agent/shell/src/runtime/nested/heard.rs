//! Containers that somebody hears: their output goes to all who listen, and one at a time may speak to them.

use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use shoal_client::exec::{Frame, Outcome, Size};
use shoal_mesos::nested::talk::{Output, Piece};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use super::kept::KILLED;
use crate::exec::attend::{self, Begun, Input};
use crate::limits;

/// Who listens; nothing once there is nothing more to hear. Each of them is an HTTP connection, of which there are only
/// so many.
type Listeners = Arc<Mutex<Option<Vec<mpsc::Sender<Piece>>>>>;

/// How a container is heard and spoken to.
#[derive(Debug)]
pub struct Talk {
    input: Arc<tokio::sync::Mutex<Input>>,
    listeners: Listeners,
}

/// The right to speak to a container, which one has at a time.
#[derive(Debug)]
pub struct Speaker(OwnedMutexGuard<Input>);

impl Talk {
    /// What it writes from now on, until it ends, or until nothing of it was read for long.
    pub fn listen(&self) -> mpsc::Receiver<Piece> {
        let (listener, pieces) = mpsc::channel(limits::EXEC_PIECES);
        if let Some(all) = lock(&self.listeners).as_mut() {
            // A container may say nothing for long, while one after the other comes and goes.
            all.retain(|other| !other.is_closed());
            all.push(listener);
        }
        pieces
    }

    pub(super) fn input(&self) -> Arc<tokio::sync::Mutex<Input>> {
        Arc::clone(&self.input)
    }

    /// Speaks to it; none while somebody else does.
    pub fn speak(&self) -> Option<Speaker> {
        let input = self.input().try_lock_owned();
        input.ok().map(Speaker)
    }
}

impl Speaker {
    /// Gives it something to read; the end of that if it is nothing, but for a terminal. Waits while it reads slowly.
    pub async fn say(&mut self, bytes: Bytes) {
        let input: &mut Input = &mut self.0;
        if !bytes.is_empty() || !input.has_terminal() {
            input.take(bytes).await;
        }
    }

    /// Gives its terminal another size; false if it has none.
    pub fn resize(&self, size: Size) -> bool {
        self.0.resize(size);
        self.0.has_terminal()
    }
}

fn lock(listeners: &Listeners) -> MutexGuard<'_, Option<Vec<mpsc::Sender<Piece>>>> {
    listeners.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What stands between a container and those who hear it.
pub(super) struct Broker {
    child: Child,
    taken: mpsc::Receiver<()>,
    written: mpsc::Receiver<Frame>,
    control: UnixStream,
    listeners: Listeners,
    /// For whom it runs: it ends with him.
    owner: Option<mpsc::Sender<Piece>>,
    /// Gets all that it writes, too.
    log: Option<Arc<File>>,
    /// The process that it stands beside: it ends with that.
    beside: u32,
    _room: OwnedSemaphorePermit,
}

impl Broker {
    /// For a command that has begun beside this process; with how it is spoken to.
    pub fn new(
        begun: Begun,
        beside: u32,
        owner: Option<mpsc::Sender<Piece>>,
        log: Option<File>,
        room: OwnedSemaphorePermit,
    ) -> (Broker, Talk) {
        let Begun {
            child,
            input,
            taken,
            written,
            control,
        } = begun;
        let listeners: Listeners = Arc::new(Mutex::new(Some(Vec::new())));
        let talk = Talk {
            input: Arc::new(tokio::sync::Mutex::new(input)),
            listeners: Arc::clone(&listeners),
        };
        let broker = Broker {
            child,
            taken,
            written,
            control,
            listeners,
            owner,
            log: log.map(Arc::new),
            beside,
            _room: room,
        };
        (broker, talk)
    }

    /// Hands on what it writes until it has ended; ends it once nobody is left for whom it runs.
    pub async fn attend(mut self) -> Outcome {
        let over = attend::end_of(self.beside);
        tokio::pin!(over);
        let mut result: Vec<u8> = Vec::new();
        loop {
            let frame = tokio::select! {
                biased;
                Some(()) = self.taken.recv() => continue,
                read = self.control.read_buf(&mut result) => match read {
                    Ok(length) if length > 0 => continue,
                    Ok(_) | Err(_) => break,
                },
                () = &mut over => break,
                () = gone(self.owner.as_ref()) => break,
                Some(frame) = self.written.recv() => frame,
            };
            if !self.hand_on(frame).await {
                break;
            }
        }
        // Whoever stands over it ends it now, if it has not ended: first kindly, then by force.
        let _closed = self.control.shutdown().await;
        let told = self.control.read_to_end(&mut result);
        let told = timeout(3 * limits::EXEC_GRACE, told).await;
        let most = if told.is_ok() { limits::EXEC_LAST } else { 0 };
        // What it left behind may hold its output, and say nothing.
        for _ in 0..most {
            let last = timeout(limits::EXEC_GRACE, self.written.recv()).await;
            let Ok(Some(frame)) = last else {
                break;
            };
            if !self.hand_on(frame).await {
                break;
            }
        }
        *lock(&self.listeners) = None;
        let _reaped = self.child.wait().await;
        serde_json::from_slice(&result).unwrap_or(KILLED)
    }

    /// Gives all who listen what was written; false if it runs for somebody who is gone.
    async fn hand_on(&mut self, frame: Frame) -> bool {
        let (from, bytes) = match frame {
            Frame::Output(bytes) => (Output::Stdout, bytes),
            Frame::Errors(bytes) => (Output::Stderr, bytes),
            Frame::Input(_)
            | Frame::Resized(_)
            | Frame::Signal(_)
            | Frame::Ended(_)
            | Frame::Alive
            | Frame::Taken => return true,
        };
        let piece = Piece { from, bytes };
        if let Some(log) = &self.log {
            let (log, bytes) = (Arc::clone(log), piece.bytes.clone());
            // Without room on the disk it is heard all the same.
            let _full = tokio::task::spawn_blocking(move || (&*log).write_all(&bytes)).await;
        }
        if let Some(owner) = &self.owner
            && owner.send(piece.clone()).await.is_err()
        {
            return false;
        }
        let all = lock(&self.listeners).as_mut().map(std::mem::take);
        let mut left = Vec::new();
        for listener in all.unwrap_or_default() {
            // One who reads nothing must not hold up a container for ever.
            let sent = timeout(limits::UNREAD, listener.send(piece.clone())).await;
            if matches!(sent, Ok(Ok(()))) {
                left.push(listener);
            }
        }
        if let Some(all) = lock(&self.listeners).as_mut() {
            all.append(&mut left);
        }
        true
    }
}

/// Comes back once somebody is gone for whom a container runs.
async fn gone(owner: Option<&mpsc::Sender<Piece>>) {
    match owner {
        Some(owner) => owner.closed().await,
        None => std::future::pending().await,
    }
}
