//! A persistent connection to another master. It reconnects when it breaks, and drops and counts
//! the messages that overflow its queue.
//!
//! Delivery is not guaranteed. Raft and forwarding resend their own messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metrics::Counter;
use shoal_api::RaftId;
use shoal_api::agent::HostPort;
use shoal_auth::purpose::Purpose;
use shoal_host::backlog::Backlog;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use tokio::sync::{Notify, mpsc};

use crate::connection::Connection;
use crate::dialer::dial;
use crate::identity::Identity;
use crate::limits;

/// An event that a link reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The connection to that master broke.
    Broken(RaftId),
}

/// The sending end of a link. The link closes when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Link {
    queue: mpsc::Sender<Bytes>,
    to: HostPort,
    retry: Arc<Notify>,
    full: Drops,
    words: Backlog,
}

#[derive(Clone)]
struct Drops(Counter);

impl std::fmt::Debug for Drops {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Drops")
    }
}

impl Link {
    /// Starts a link on the runtime of the caller.
    pub fn start(
        me: Identity,
        peer: RaftId,
        to: HostPort,
        purpose: Purpose,
        events: mpsc::Sender<LinkEvent>,
    ) -> Link {
        let (queue, waiting) = mpsc::channel(limits::PEER_QUEUE);
        let retry = Arc::new(Notify::new());
        let task = LinkTask {
            me,
            peer,
            to: to.clone(),
            purpose,
            waiting,
            events,
            retry: Arc::clone(&retry),
            unsent: counter(&catalogue::PEER_DROPPED, &["disconnected"]),
        };
        tokio::spawn(task.run());
        Link {
            queue,
            to,
            retry,
            full: Drops(counter(&catalogue::PEER_DROPPED, &["queue_full"])),
            words: Backlog::default(),
        }
    }

    /// The link's destination.
    pub fn to(&self) -> &HostPort {
        &self.to
    }

    /// Whether the link's task has exited, which only a bug can cause.
    pub fn has_ended(&self) -> bool {
        self.queue.is_closed()
    }

    /// Puts a payload into the queue, or drops it if the queue is full.
    pub fn send(&self, payload: Bytes) {
        if self.queue.try_send(payload).is_err() {
            self.full.0.increment(1);
        }
    }

    /// Like [`Link::send`], for a message between a framework and an executor, which also counts
    /// against a byte limit.
    pub fn send_words(&self, payload: Bytes) {
        match self.words.hold(payload) {
            Some(payload) => self.send(payload),
            None => self.full.0.increment(1),
        }
    }

    /// Skips the pause before the next reconnect, because the peer is known to be back.
    pub fn hurry(&self) {
        self.retry.notify_one();
    }
}

struct LinkTask {
    me: Identity,
    peer: RaftId,
    to: HostPort,
    purpose: Purpose,
    waiting: mpsc::Receiver<Bytes>,
    events: mpsc::Sender<LinkEvent>,
    retry: Arc<Notify>,
    unsent: Counter,
}

impl LinkTask {
    async fn run(mut self) {
        let open = gauge(&catalogue::PEER_CONNECTIONS, &[self.purpose.label()]);
        let mut pause = limits::PEER_RETRY_MIN;
        let mut said = false;
        loop {
            match self.connect().await {
                Ok(connection) => {
                    (pause, said) = (limits::PEER_RETRY_MIN, false);
                    open.increment(1.0);
                    let ended = self.pump(connection).await;
                    open.decrement(1.0);
                    // If the channel is full, the state machine is stopping or far behind, and a
                    // timeout detects the failure.
                    let _unheard = self.events.try_send(LinkEvent::Broken(self.peer));
                    if ended {
                        return;
                    }
                }
                Err(error) if !said => {
                    said = true;
                    tracing::info!(peer = %self.peer, purpose = %self.purpose, %error,
                        "a master cannot be reached");
                }
                Err(_) => {}
            }
            if self.rest(pause).await {
                return;
            }
            pause = (pause * 2).min(limits::PEER_RETRY_MAX);
        }
    }

    /// Dials once. Messages stay queued meanwhile.
    async fn connect(&self) -> Result<Connection, String> {
        let dialled = dial(&self.me, &self.to, self.purpose).await;
        let connection = dialled.map_err(|error| error.to_string())?;
        match connection.peer.raft {
            Some(raft) if raft == self.peer => Ok(connection),
            Some(_) | None => Err(format!("{} is not the expected master", self.to)),
        }
    }

    /// Sends until the connection breaks. Returns true if the link was dropped.
    async fn pump(&mut self, connection: Connection) -> bool {
        let Connection {
            mut reader,
            mut writer,
            ..
        } = connection;
        let mut batch = Vec::new();
        loop {
            tokio::select! {
                count = self.waiting.recv_many(&mut batch, limits::PEER_BATCH) => {
                    if count == 0 {
                        return true;
                    }
                    let writing = tokio::time::timeout(limits::TCP_UNREAD, writer.write(&mut batch));
                    if !matches!(writing.await, Ok(Ok(()))) {
                        return false;
                    }
                }
                // The peer sends nothing on this connection, so any read result means that it has
                // ended.
                _ = reader.next() => return false,
            }
        }
    }

    /// Waits before the next attempt, and discards queued messages, which would be stale. Returns
    /// true if the link was dropped.
    async fn rest(&mut self, pause: Duration) -> bool {
        let sleep = tokio::time::sleep(pause);
        tokio::pin!(sleep);
        loop {
            tokio::select! {
                () = &mut sleep => return false,
                () = self.retry.notified() => return false,
                payload = self.waiting.recv() => match payload {
                    Some(_) => self.unsent.increment(1),
                    None => return true,
                },
            }
        }
    }
}
