//! What the rest of the node puts before the master's thread, and how.
//!
//! Two queues. The common one is bounded: whoever waits in it waits, which is the back-pressure of
//! sockets and handlers. Replies of the disk have a queue of their own, so that the thread may wait
//! for the disk without the disk waiting for the thread.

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

/// Takes the answer to a [`KvRequest`].
pub type KvReply = oneshot::Sender<Result<shoal_kv::Outcome, Refused>>;

/// Something for the machine.
#[derive(Debug)]
pub enum Mail {
    /// Another master says something.
    Peer {
        /// Who.
        from: RaftId,
        /// Its node.
        node: NodeId,
        /// What.
        message: PeerMessage,
    },
    /// The connection from or to another master broke.
    PeerBroken(RaftId),
    /// Somebody who is no master of the cluster forwards commands, and is answered here.
    Guest {
        /// Its made-up voter id.
        from: RaftId,
        /// Where it is answered.
        out: mpsc::Sender<Bytes>,
    },
    /// An agent's connection is there.
    SessionOpened {
        /// Its number.
        conn: Conn,
        /// The negotiated protocol.
        protocol: Protocol,
        /// Where it is told things.
        out: Outbound<MasterMessage>,
    },
    /// An agent says something.
    Session {
        /// On which connection.
        conn: Conn,
        /// What.
        message: AgentMessage,
    },
    /// An agent's connection is gone.
    SessionClosed(Conn),
    /// A framework wants a stream.
    Subscribe {
        /// The number of its connection.
        conn: Conn,
        /// Who, and of which agents it wants offers.
        framework: Box<FrameworkUpdate>,
        /// Told once.
        opened: oneshot::Sender<Result<Opened, Refused>>,
        /// The stream's notices.
        out: Outbound<Notice>,
    },
    /// A framework's connection is gone.
    StreamClosed(Conn),
    /// Somebody wants something.
    Request {
        /// What.
        request: Box<Request>,
        /// Told once.
        reply: oneshot::Sender<Answer>,
    },
    /// A request to the coordination store.
    Kv(Box<KvRequest>, KvReply),
    /// Somebody counts the filters of declined offers, by role.
    CountFilters(oneshot::Sender<BTreeMap<Role, usize>>),
    /// The gossip saw a change.
    Member(MemberEvent),
    /// End in good order.
    Shutdown,
}

/// A reply of the disk, or of whoever serialises for it.
#[derive(Debug)]
pub enum Reply {
    /// A batch is durable.
    Persisted(Ticket),
    /// A snapshot is durable.
    SnapshotSaved(Index),
    /// An image is serialised.
    SnapshotReady {
        /// Of the image.
        index: Index,
        /// The snapshot.
        chunks: Arc<[Bytes]>,
    },
    /// No room.
    DiskFull,
    /// Room again.
    DiskHasRoom,
    /// The disk cannot be relied on: this master must stop.
    DiskFailed(String),
}

/// What a subscription became.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// Whose stream it is.
    pub framework: FrameworkId,
    /// For the header.
    pub stream: StreamId,
}

/// The machine's end of a connection: a bounded queue. Dropped, the connection ends after what is
/// queued.
#[derive(Debug)]
pub struct Outbound<T> {
    queue: mpsc::Sender<T>,
    give_up: Arc<Notify>,
    bound: Bound,
    sent: usize,
    /// How many the other side had taken, and when it had last taken one, as seen here.
    taken: (usize, Instant),
    words: Backlog,
}

/// The connection's end.
#[derive(Debug)]
pub struct Inbound<T> {
    /// What to send, in order; its end means "close after that".
    pub queue: mpsc::Receiver<T>,
    give_up: Arc<Notify>,
}

/// Both ends of a connection.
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
    /// Queues one more. False if the other side does not keep up, or is gone: the connection then
    /// ends at once.
    pub fn send(&mut self, item: T) -> bool {
        let queued = !self.is_stuck() && self.queue.try_send(item).is_ok();
        if queued {
            self.sent += 1;
        } else {
            self.give_up.notify_one();
        }
        queued
    }

    /// Whether there is room for a message between a framework and an executor, which takes it from here on.
    pub fn has_room_for(&self, words: &mut Words) -> bool {
        let held = self.words.hold(std::mem::take(&mut words.data));
        held.map(|data| words.data = data).is_some()
    }

    /// Whether much waits, and nothing was taken for long.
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
    /// Told when the connection is to end at once.
    pub fn give_up(&self) -> Arc<Notify> {
        Arc::clone(&self.give_up)
    }
}

/// Puts things before the machine. Cheap to clone.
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

/// The machine's side.
#[derive(Debug)]
pub struct Waiting {
    /// The common queue.
    pub mail: mpsc::Receiver<Mail>,
    /// Of the disk. Not bounded by itself: each reply answers one order, and orders are bounded by
    /// [`limits::DISK_REQUESTS`].
    pub replies: mpsc::UnboundedReceiver<Reply>,
}

/// A mailbox, the disk's way in, and what waits in both.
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

    /// A number for a connection, never used again.
    pub fn conn(&self) -> Conn {
        Conn(self.conns.fetch_add(1, Ordering::Relaxed))
    }

    /// Puts something before the machine; waits while its queue is full. False if it has ended.
    pub async fn send(&self, mail: Mail) -> bool {
        self.mail.send(mail).await.is_ok()
    }

    /// Asks the machine. One that has ended takes nothing; one that does not answer in time may have done what
    /// it was asked for.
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

    /// How many filters of declined offers stand, by role. Only a leader has any.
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
