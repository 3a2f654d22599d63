//! One client connection: the order of its requests, and the lease under which this master may answer it.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use shoal_api::Instant;
use shoal_kv::{Action, Caller, Close, Error, Kv, Outcome, Transaction, Write};
use shoal_master::{Conn, KvRequest};

use crate::limits;
use crate::reads::Reads;
use crate::reply::{self, Written, code};
use crate::request::{Call, Request, opcode};
use crate::watches::Watches;

/// The one request of a connection that is at the master.
#[derive(Debug)]
pub(crate) enum Pending {
    Connect { knows_read_only: bool },
    Writes(Vec<Written>),
    Sync(i32, String),
    Close(i32),
}

/// A session as this connection holds it.
///
/// A client doubts its session after two thirds of the timeout in silence. Bytes are sent only within a quarter of
/// the timeout after a renewal that the leader confirmed, so the client doubts before the session can expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lease {
    pub session: i64,
    pub epoch: u64,
    pub timeout: Duration,
    /// When the latest renewal was requested.
    pub requested: Option<Instant>,
    /// When the latest confirmed one was requested.
    pub confirmed: Option<Instant>,
}

impl Lease {
    fn is_valid(&self, now: Instant) -> bool {
        self.confirmed.is_some_and(|at| now < at + self.timeout / 4)
    }
}

/// A connection. It has at most one request at the master, so its requests take effect in order.
#[derive(Debug)]
pub(crate) struct Connection {
    pub caller: Caller,
    pub lease: Option<Lease>,
    pub outbox: BytesMut,
    pub pending: Option<Pending>,
    /// The outcome of `pending`, until this master's copy has reached its zxid.
    pub outcome: Option<Outcome>,
    /// Whether it closes once the outbox is sent.
    pub is_closing: bool,
    /// Whether it waits for its turn to write.
    pub is_throttled: bool,
    queue: VecDeque<Request>,
    queued_bytes: usize,
    heard: Instant,
    /// Since when the outbox has waited for a renewal.
    held: Option<Instant>,
}

/// The connection must close, and the client learns the outcome of its requests by reading again.
pub(crate) struct Abort;

impl Connection {
    pub fn new(now: Instant, caller: Caller, knows_read_only: bool) -> Connection {
        Connection {
            caller,
            lease: None,
            outbox: BytesMut::new(),
            pending: Some(Pending::Connect { knows_read_only }),
            outcome: None,
            is_closing: false,
            is_throttled: false,
            queue: VecDeque::new(),
            queued_bytes: 0,
            heard: now,
            held: None,
        }
    }

    pub fn has_room(&self) -> bool {
        self.queue.len() < limits::QUEUED_REQUESTS && self.queued_bytes < limits::QUEUED_BYTES
    }

    pub fn push(&mut self, now: Instant, request: Request) {
        self.heard = now;
        self.queued_bytes += request.bytes;
        self.queue.push_back(request);
    }

    /// Whether its next step is to send writes.
    pub fn wants_to_write(&self) -> bool {
        self.can_advance()
            && self
                .queue
                .front()
                .is_some_and(|it| matches!(it.call, Call::Write(..)))
    }

    fn can_advance(&self) -> bool {
        self.lease.is_some()
            && self.pending.is_none()
            && !self.is_closing
            && self.outbox.len() < limits::OUTBOX_PAUSE_BYTES
    }

    /// Keeps the session of a throttled client alive. Its pings overtake its writes, and it does not count as silent
    /// while this master does not read from it.
    pub fn keep_alive(&mut self, now: Instant, zxid: i64) {
        if !self.has_room() {
            self.heard = now;
        }
        let is_ping = |it: &Request| it.opcode == opcode::PING;
        if let Some(at) = self.queue.iter().position(is_ping)
            && let Some(ping) = self.queue.remove(at)
        {
            self.queued_bytes -= ping.bytes;
            reply::header(&mut self.outbox, ping.xid, zxid, code::OK);
        }
    }

    /// Whether the outbox may be sent now.
    pub fn may_send(&mut self, now: Instant) -> bool {
        let may_send = self.lease.is_none_or(|lease| lease.is_valid(now));
        self.held = (!may_send && !self.outbox.is_empty()).then(|| self.held.unwrap_or(now));
        may_send
    }

    /// Whether to ask the leader to renew the session now. A watch event in the outbox also triggers a renewal, but
    /// only if the client has sent a request within half of the timeout. A dead client's session therefore expires.
    pub fn wants_renewal(&self, now: Instant) -> bool {
        let Some(lease) = self.lease else {
            return false;
        };
        let is_older = |at: Option<Instant>, age| at.is_none_or(|at| now >= at + age);
        let is_heard = lease.confirmed.is_none_or(|at| self.heard > at);
        now < self.heard + lease.timeout / 2
            && (is_heard || !self.outbox.is_empty())
            && is_older(lease.confirmed, lease.timeout / 8)
            && is_older(lease.requested, 2 * limits::TICK)
    }

    /// Whether the client is gone, or should try another master while its session is still open.
    pub fn is_overdue(&self, now: Instant) -> bool {
        let timeout = self
            .lease
            .map_or(limits::HANDSHAKE_WAIT, |lease| lease.timeout);
        now >= self.heard + timeout || self.held.is_some_and(|since| now >= since + timeout / 3)
    }

    /// Answers the pending request if `kv` has its effects.
    pub fn settle(&mut self, kv: &Kv) -> Result<(), Abort> {
        let Some(outcome) = self
            .outcome
            .take_if(|it| it.error.is_some() || it.zxid <= kv.zxid())
        else {
            return Ok(());
        };
        let out = &mut self.outbox;
        match (self.pending.take().ok_or(Abort)?, outcome.refusal()) {
            (Pending::Connect { knows_read_only }, None) => {
                let id = *outcome.sessions.first().ok_or(Abort)?;
                let session = kv
                    .session(id)
                    .filter(|it| it.epoch == outcome.epoch)
                    .ok_or(Abort)?;
                reply::connected(out, Some((id, session)), knows_read_only);
                let (epoch, timeout) = (outcome.epoch, session.timeout());
                self.lease = Some(Lease {
                    session: id,
                    epoch,
                    timeout,
                    requested: None,
                    confirmed: None,
                });
            }
            (Pending::Connect { knows_read_only }, Some(Error::SessionExpired)) => {
                reply::connected(out, None, knows_read_only);
                self.is_closing = true;
            }
            (Pending::Writes(writes), None) => {
                let both = writes.iter().zip(&outcome.verdicts);
                both.for_each(|(written, verdict)| reply::write(out, written, verdict));
            }
            (Pending::Sync(xid, path), None) => {
                _ = reply::header(out, xid, kv.zxid(), code::OK).string(&path)
            }
            (Pending::Close(xid), None) => {
                reply::header(out, xid, kv.zxid(), code::OK);
                (self.lease, self.is_closing) = (None, true);
            }
            (_, Some(_)) => return Err(Abort),
        }
        Ok(())
    }

    /// Answers queued requests, up to one that needs the master. `allowance` limits the cost of writes.
    pub fn advance(
        &mut self,
        conn: Conn,
        kv: &Kv,
        watches: &mut Watches,
        allowance: usize,
    ) -> Option<KvRequest> {
        let Lease { session, epoch, .. } = self.lease?;
        while self.can_advance() {
            if self.wants_to_write() {
                return (allowance > 0).then(|| self.batch(session, epoch, allowance));
            }
            let Request {
                xid,
                opcode,
                bytes,
                call,
            } = self.queue.pop_front()?;
            self.queued_bytes -= bytes;
            let code = match call {
                Call::Read(read) => {
                    let mut reads = Reads {
                        kv,
                        watches,
                        conn,
                        session,
                        caller: &self.caller,
                    };
                    reads.answer(&mut self.outbox, (xid, opcode), &read).err()
                }
                Call::Sync(path) => {
                    self.pending = Some(Pending::Sync(xid, path));
                    return Some(KvRequest::Sync);
                }
                Call::Close => {
                    self.pending = Some(Pending::Close(xid));
                    return Some(KvRequest::Change(Action::Close(Close { session, epoch })));
                }
                Call::Identified(Some(caller)) => {
                    self.caller = caller;
                    Some(code::OK)
                }
                Call::SaslAnswered(Some((message, caller))) => {
                    self.caller = caller;
                    reply::header(&mut self.outbox, xid, kv.zxid(), code::OK).string(&message);
                    None
                }
                Call::SaslAnswered(None) | Call::Sasl(_) => {
                    // The Java client ignores the error code, and fails only because the message is
                    // null.
                    reply::header(&mut self.outbox, xid, kv.zxid(), code::AUTH_FAILED).buffer(None);
                    self.is_closing = true;
                    break;
                }
                Call::Identified(None) | Call::Auth(..) => Some(code::AUTH_FAILED),
                Call::Unknown | Call::Write(..) => Some(code::UNIMPLEMENTED),
            };
            self.is_closing = matches!(code, Some(code::AUTH_FAILED | code::UNIMPLEMENTED));
            code.map(|code| reply::header(&mut self.outbox, xid, kv.zxid(), code));
        }
        None
    }

    /// Makes one command of the writes at the front of the queue.
    fn batch(&mut self, session: i64, epoch: u64, allowance: usize) -> KvRequest {
        let (mut transactions, mut writes, mut count) = (Vec::new(), Vec::new(), 0);
        while count < allowance
            && let Some(Request {
                xid,
                opcode,
                bytes,
                call: Call::Write(parts, operations),
            }) = self
                .queue
                .pop_front_if(|it| matches!(it.call, Call::Write(..)))
        {
            self.queued_bytes -= bytes;
            count += operations.len().max(1) + bytes / shoal_kv::limits::BYTES_PER_WRITE;
            let paths = operations.iter().map(|it| it.path.clone()).collect();
            writes.push(Written {
                xid,
                opcode,
                parts,
                paths,
            });
            transactions.push(Transaction { operations });
        }
        self.pending = Some(Pending::Writes(writes));
        let caller = self.caller.clone();
        KvRequest::Paced(Write {
            session,
            epoch,
            caller,
            transactions,
            ..Write::default()
        })
    }
}
