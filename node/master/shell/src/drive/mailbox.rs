//! The queues through which the rest of the node sends inputs to the master's thread.
//!
//! The main queue is bounded. Senders wait while it is full, which applies back-pressure to sockets
//! and handlers. Disk replies have a separate, unbounded queue, so that the thread can block on the
//! disk without a deadlock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use shoal_api::call::FrameworkUpdate;
use shoal_api::executor::Words;
use shoal_api::member::MemberEvent;
use shoal_api::notice::Notice;
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::{FrameworkId, Index, NodeId, Protocol, RaftId, Role, StreamId, Term};
use shoal_host::backlog::Backlog;
use shoal_master::{Answer, Conn, KvRequest, PeerMessage, Refused, Request};
use shoal_quorum::Ticket;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

use crate::limits::{self, Bound};

/// The channel for the answer to a [`KvRequest`].
pub type KvReply = oneshot::Sender<Result<shoal_kv::Outcome, Refused>>;

/// An input for the master's thread.
#[derive(Debug)]
pub enum Mail {
    /// A message from another master.
    Peer {
        /// The sender's Raft id.
        from: RaftId,
        /// The sender's node id.
        node: NodeId,
        /// The decoded message.
        message: PeerMessage,
    },
    /// The connection from or to another master broke.
    PeerBroken(RaftId),
    /// A peer opened a connection to forward commands. It may not be a master of the cluster.
    Guest {
        /// The Raft id that it presents, which is made up if it is not a master.
        from: RaftId,
        /// The queue for replies on that connection.
        out: mpsc::Sender<Bytes>,
    },
    /// An agent has connected.
    SessionOpened {
        /// The id of the connection.
        conn: Conn,
        /// The negotiated protocol.
        protocol: Protocol,
        /// The queue for messages to the agent.
        out: Outbound<MasterMessage>,
    },
    /// A message from an agent.
    Session {
        /// The connection on which it arrived.
        conn: Conn,
        /// The decoded message.
        message: AgentMessage,
    },
    /// An agent's connection has closed.
    SessionClosed(Conn),
    /// A framework subscribes to an event stream.
    Subscribe {
        /// The id of the connection.
        conn: Conn,
        /// The framework's description, and the agents for which it wants offers.
        framework: Box<FrameworkUpdate>,
        /// Receives the result of the subscription.
        opened: oneshot::Sender<Result<Opened, Refused>>,
        /// The stream's notices.
        out: Outbound<Notice>,
    },
    /// A framework's connection has closed.
    StreamClosed(Conn),
    /// A read or write request.
    Request {
        /// The operation to perform.
        request: Box<Request>,
        /// Receives the answer.
        reply: oneshot::Sender<Answer>,
    },
    /// A request to the coordination store.
    Kv(Box<KvRequest>, KvReply),
    /// Requests the number of decline filters per role.
    CountFilters(oneshot::Sender<BTreeMap<Role, usize>>),
    /// A membership event from gossip.
    Member(MemberEvent),
    /// Requests a graceful shutdown.
    Shutdown,
}

/// A result from the log thread or the snapshot thread.
#[derive(Debug)]
pub enum Reply {
    /// A batch is durable.
    Persisted(Ticket),
    /// A snapshot is durable.
    SnapshotSaved(Index),
    /// A snapshot has been serialised.
    SnapshotReady {
        /// The last entry that the snapshot covers.
        index: Index,
        /// The encoded state.
        chunks: Arc<[Bytes]>,
    },
    /// The disk is full.
    DiskFull,
    /// The disk has free space again.
    DiskHasRoom,
    /// A write failed for the given reason. This master must stop.
    DiskFailed(String),
}

/// The result of a successful subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The subscribed framework.
    pub framework: FrameworkId,
    /// The stream id, for the response header.
    pub stream: StreamId,
}

/// The state machine's end of a connection's bounded queue. Dropping it closes the connection after
/// the queued items are sent.
#[derive(Debug)]
pub struct Outbound<T> {
    queue: mpsc::Sender<T>,
    give_up: Arc<Notify>,
    bound: Bound,
    sent: usize,
    /// The number of items that the receiver has taken, and when it was last seen to make progress.
    taken: (usize, Instant),
    words: Backlog,
}

/// The receiving end of the queue, held by the task that writes to the connection.
#[derive(Debug)]
pub struct Inbound<T> {
    /// The items to send, in order. When the channel ends, the connection should be closed.
    pub queue: mpsc::Receiver<T>,
    give_up: Arc<Notify>,
}

/// Creates both ends of a connection's outgoing queue.
pub fn connection<T>(bound: Bound) -> (Outbound<T>, Inbound<T>) {
    let (queue, queued) = mpsc::channel(bound.hard);
    let give_up = Arc::new(Notify::new());
    let out = Outbound {
        queue,
        give_up: Arc::clone(&give_up),
        bound,
        sent: 0,
        taken: (0, Instant::now()),
        words: Backlog::default(),
    };
    let inbound = Inbound {
        queue: queued,
        give_up,
    };
    (out, inbound)
}

impl<T> Outbound<T> {
    /// Queues an item. Returns false, and aborts the connection, if the receiver is too slow or has
    /// been dropped.
    pub fn send(&mut self, item: T) -> bool {
        let queued = !self.is_stuck() && self.queue.try_send(item).is_ok();
        if queued {
            self.sent += 1;
        } else {
            self.give_up.notify_one();
        }
        queued
    }

    /// Reserves backlog space for a message between a framework and an executor. Returns false if
    /// there is none.
    pub fn has_room_for(&self, words: &mut Words) -> bool {
        let held = self.words.hold(std::mem::take(&mut words.data));
        held.map(|data| words.data = data).is_some()
    }

    /// Whether the queue is at its soft limit and the receiver has taken nothing for `UNREAD`.
    fn is_stuck(&mut self) -> bool {
        let waiting = self.bound.hard - self.queue.capacity();
        if waiting < self.bound.soft {
            self.taken = (self.sent - waiting, Instant::now());
            return false;
        }
        let taken = self.sent - waiting;
        if taken != self.taken.0 {
            self.taken = (taken, Instant::now());
        }
        self.taken.1.elapsed() >= limits::UNREAD
    }
}

impl<T> Inbound<T> {
    /// Returns a signal that fires when the connection must close immediately.
    pub fn give_up(&self) -> Arc<Notify> {
        Arc::clone(&self.give_up)
    }
}

/// Sends inputs to the state machine. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Mailbox {
    mail: mpsc::Sender<Mail>,
    conns: Arc<AtomicU64>,
    /// The term with which every request is fenced.
    fence: Option<Term>,
    /// Whether it refuses every request but a read.
    is_read_only: bool,
    /// Held during each [`crate::records::update`].
    pub(crate) record_writers: Arc<tokio::sync::Mutex<()>>,
}

/// The receiving ends of the state machine's queues.
#[derive(Debug)]
pub struct Waiting {
    /// The main queue.
    pub mail: mpsc::Receiver<Mail>,
    /// Replies from the disk. The channel is unbounded, but each reply answers one request, and
    /// the log writer's queue bounds those.
    pub replies: mpsc::UnboundedReceiver<Reply>,
}

/// Creates a mailbox, the sender for disk replies, and the receivers of both.
pub fn mailbox() -> (Mailbox, mpsc::UnboundedSender<Reply>, Waiting) {
    let (mail, waiting) = mpsc::channel(limits::MACHINE_QUEUE);
    let (reply, replies) = mpsc::unbounded_channel();
    let mailbox = Mailbox {
        mail,
        conns: Arc::new(AtomicU64::new(1)),
        fence: None,
        is_read_only: false,
        record_writers: Arc::default(),
    };
    let waiting = Waiting {
        mail: waiting,
        replies,
    };
    (mailbox, reply, waiting)
}

impl Mailbox {
    /// A mailbox whose requests succeed only while this master leads in `term`.
    pub(crate) fn fenced(&self, term: Term) -> Mailbox {
        Mailbox {
            fence: Some(term),
            ..self.clone()
        }
    }

    /// A mailbox for a dry run. A handler that tried to write through it would have a bug, and changes nothing.
    pub fn read_only(&self) -> Mailbox {
        Mailbox {
            is_read_only: true,
            ..self.clone()
        }
    }

    /// Allocates a unique connection id.
    pub fn conn(&self) -> Conn {
        Conn(self.conns.fetch_add(1, Ordering::Relaxed))
    }

    /// Queues an input, and waits while the queue is full. Returns false if the state machine has
    /// stopped.
    pub async fn send(&self, mail: Mail) -> bool {
        self.mail.send(mail).await.is_ok()
    }

    /// Sends a request and waits for its answer. `Unavailable` means that the state machine has
    /// stopped and did not receive it. After `Unanswered`, the request may have taken effect.
    pub async fn ask(&self, request: Request) -> Answer {
        if self.is_read_only
            && !matches!(
                request,
                Request::Read | Request::ReadStale | Request::OpenTunnel { .. }
            )
        {
            tracing::error!("a dry run tried to change the ledger");
            return Answer::Refused(Refused::Unavailable);
        }
        let (reply, answer) = oneshot::channel();
        let asking = async {
            let request = Box::new(match self.fence {
                Some(term) => Request::Fenced(term, Box::new(request)),
                None => request,
            });
            if !self.send(Mail::Request { request, reply }).await {
                return Some(Answer::Refused(Refused::Unavailable));
            }
            answer.await.ok()
        };
        match tokio::time::timeout(limits::HTTP_REQUEST, asking).await {
            Ok(Some(answer)) => answer,
            Ok(None) | Err(_) => Answer::Refused(Refused::Unanswered),
        }
    }

    /// Waits until the master's loop responds or has ended. It needs no quorum.
    pub async fn ping(&self) {
        let (request, (reply, answer)) = (Box::new(Request::ReadStale), oneshot::channel());
        self.send(Mail::Request { request, reply }).await;
        drop(answer.await);
    }

    /// Sends a request to the coordination store.
    ///
    /// # Errors
    /// The master refused it, or its outcome is unknown.
    pub async fn kv(&self, request: KvRequest) -> Result<shoal_kv::Outcome, Refused> {
        let (reply, answer) = oneshot::channel();
        let asking = async {
            match self.send(Mail::Kv(Box::new(request), reply)).await {
                true => answer.await.unwrap_or(Err(Refused::Unanswered)),
                false => Err(Refused::Unavailable),
            }
        };
        let answer = tokio::time::timeout(limits::HTTP_REQUEST, asking).await;
        answer.unwrap_or(Err(Refused::Unanswered))
    }

    /// The number of active decline filters per role. Only the leader has any.
    pub async fn filters(&self) -> BTreeMap<Role, usize> {
        let (tell, told) = oneshot::channel();
        let asking = async {
            self.send(Mail::CountFilters(tell)).await;
            told.await
        };
        let counted = tokio::time::timeout(limits::HTTP_REQUEST, asking).await;
        counted.ok().and_then(Result::ok).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const BOUND: Bound = Bound { soft: 2, hard: 4 };

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_queued_up_to_the_hard_limit() {
        let (mut out, mut inbound) = connection(BOUND);
        let give_up = inbound.give_up();
        assert!((1..=4).all(|item| out.send(item)));
        assert!(!out.send(5), "there is no more room");
        give_up.notified().await;
        drop(out);
        for item in 1..=4 {
            assert_eq!(inbound.queue.recv().await, Some(item));
        }
        assert_eq!(inbound.queue.recv().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_stalled_reader_is_disconnected() {
        let (mut out, mut inbound) = connection(BOUND);
        assert!((1..=3).all(|item| out.send(item)));
        let nearly = limits::UNREAD - Duration::from_secs(1);
        for item in 4..=6 {
            tokio::time::advance(nearly).await;
            assert!(inbound.queue.recv().await.is_some());
            assert!(out.send(item), "it reads, if slowly");
        }
        tokio::time::advance(limits::UNREAD).await;
        assert!(!out.send(7), "it does not read");
    }

    #[tokio::test]
    async fn a_machine_that_has_ended_is_unavailable() {
        let (mailbox, _replies, waiting) = mailbox();
        assert_ne!(mailbox.conn(), mailbox.conn());
        drop(waiting);
        assert!(!mailbox.send(Mail::Shutdown).await);
        let answer = mailbox.ask(Request::Read).await;
        assert!(matches!(answer, Answer::Refused(Refused::Unavailable)));
    }

    #[tokio::test]
    async fn a_dropped_reply_is_reported_as_unanswered() {
        let (mailbox, _replies, mut waiting) = mailbox();
        let asked = tokio::spawn(async move { mailbox.ask(Request::Read).await });
        let Some(Mail::Request { reply, .. }) = waiting.mail.recv().await else {
            panic!("not a request");
        };
        drop(reply);
        let answer = asked.await.unwrap();
        assert!(matches!(answer, Answer::Refused(Refused::Unanswered)));
    }
}
