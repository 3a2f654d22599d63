//! The I/O switchboard of an interactive nested container, as in Mesos. Output goes to all attached clients, and one
//! client at a time can send input.

use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use shoal_client::exec::{Frame, Outcome, Size};
use shoal_mesos::nested::talk::{Output, Piece};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use super::state::KILLED;
use crate::exec::session::{self, Input, Spawned};
use crate::limits;
use crate::lock::lock;

/// The clients attached to the output, or `None` after it has ended. The limit on HTTP connections bounds them.
type Listeners = Arc<Mutex<Option<Vec<mpsc::Sender<Piece>>>>>;

/// Attaches clients to a container's input and output.
#[derive(Debug)]
pub struct ContainerIo {
    input: Arc<tokio::sync::Mutex<Input>>,
    listeners: Listeners,
}

/// Exclusive access to a container's input.
#[derive(Debug)]
pub struct InputWriter(OwnedMutexGuard<Input>);

impl ContainerIo {
    /// Subscribes to future output. The stream closes when the container exits or the reader stalls.
    pub fn attach_output(&self) -> mpsc::Receiver<Piece> {
        let (listener, pieces) = mpsc::channel(limits::EXEC_PIECES);
        if let Some(all) = lock(&self.listeners).as_mut() {
            // Closed subscriptions would accumulate while the container is silent.
            all.retain(|other| !other.is_closed());
            all.push(listener);
        }
        pieces
    }

    pub(super) fn input(&self) -> Arc<tokio::sync::Mutex<Input>> {
        Arc::clone(&self.input)
    }

    /// `None` while another client is attached to the input.
    pub fn attach_input(&self) -> Option<InputWriter> {
        let input = self.input().try_lock_owned();
        input.ok().map(InputWriter)
    }
}

impl InputWriter {
    /// Writes input, with backpressure. Empty input means EOF, except on a terminal.
    pub async fn write(&mut self, bytes: Bytes) {
        let input: &mut Input = &mut self.0;
        if !bytes.is_empty() || !input.has_terminal() {
            input.take(bytes).await;
        }
    }

    /// Returns false if the container has no terminal.
    pub fn resize(&self, size: Size) -> bool {
        self.0.resize(size);
        self.0.has_terminal()
    }
}

/// Copies a container's output to its clients.
pub(super) struct Switchboard {
    child: Child,
    taken: mpsc::Receiver<()>,
    written: mpsc::Receiver<Frame>,
    control: UnixStream,
    listeners: Listeners,
    /// The client of a session. The container stops when it disconnects.
    owner: Option<mpsc::Sender<Piece>>,
    /// Receives a copy of all output.
    log: Option<Arc<File>>,
    /// The first process of the parent container, whose exit stops this one.
    parent: u32,
    _permit: OwnedSemaphorePermit,
}

impl Switchboard {
    /// Takes over a started command, and returns the handle for attaching to it.
    pub fn new(
        spawned: Spawned,
        parent: u32,
        owner: Option<mpsc::Sender<Piece>>,
        log: Option<File>,
        permit: OwnedSemaphorePermit,
    ) -> (Switchboard, ContainerIo) {
        let listeners: Listeners = Arc::new(Mutex::new(Some(Vec::new())));
        let attachable = ContainerIo {
            input: Arc::new(tokio::sync::Mutex::new(spawned.input)),
            listeners: Arc::clone(&listeners),
        };
        let switchboard = Switchboard {
            child: spawned.child,
            taken: spawned.taken,
            written: spawned.written,
            control: spawned.control,
            listeners,
            owner,
            log: log.map(Arc::new),
            parent,
            _permit: permit,
        };
        (switchboard, attachable)
    }

    /// Forwards output until the container exits. Stops the container if its session or its parent ends.
    pub async fn run(mut self) -> Outcome {
        let over = session::exit_of(self.parent);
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
                () = disconnected(self.owner.as_ref()) => break,
                Some(frame) = self.written.recv() => frame,
            };
            if !self.broadcast(frame).await {
                break;
            }
        }
        // If the command still runs, the supervisor sends HUP and then KILL.
        let _closed = self.control.shutdown().await;
        let drained = self.control.read_to_end(&mut result);
        let drained = timeout(3 * limits::EXEC_GRACE, drained).await;
        let most = if drained.is_ok() {
            limits::EXEC_FINAL_CHUNKS
        } else {
            0
        };
        // An orphan may keep the output open without writing.
        for _ in 0..most {
            let last = timeout(limits::EXEC_GRACE, self.written.recv()).await;
            let Ok(Some(frame)) = last else {
                break;
            };
            if !self.broadcast(frame).await {
                break;
            }
        }
        *lock(&self.listeners) = None;
        let _reaped = self.child.wait().await;
        serde_json::from_slice(&result).unwrap_or(KILLED)
    }

    /// Sends output to all clients. Returns false if the session's client has disconnected.
    async fn broadcast(&mut self, frame: Frame) -> bool {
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
            // Clients get the output even if the disk is full.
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
            // A stalled client must not block the container indefinitely.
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

/// Waits until the session's client disconnects. Without a session, it never completes.
async fn disconnected(owner: Option<&mpsc::Sender<Piece>>) {
    match owner {
        Some(owner) => owner.closed().await,
        None => std::future::pending().await,
    }
}
