//! The state machine behind one master's ZooKeeper port.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::Instant;
use shoal_kv::{Action, Applied, Attach, Caller, Change, Kv, Open, Outcome, Permission};
use shoal_master::{Ask, Conn, KvRequest};

use crate::connection::{Connection, Pending};
use crate::pacer::Pacer;
use crate::request::{Connect, Request};
use crate::watches::{CHILDREN_CHANGED, Watches};
use crate::{limits, reply};

/// What happened.
#[derive(Debug)]
pub enum Input {
    /// A deadline has passed.
    Wake,
    /// A client sent its first frame.
    Connect {
        /// Its connection.
        conn: Conn,
        /// The frame.
        connect: Connect,
        /// Its permissions before it authenticates.
        caller: Caller,
        /// Its address.
        address: String,
        /// Random bytes, for a new session.
        password: [u8; 16],
    },
    /// A client sent a later frame.
    Request(Conn, Request),
    /// A connection has closed.
    Closed(Conn),
    /// The master has applied a change of the store.
    Applied(Arc<Applied>),
    /// The master has answered an [`Output::Ask`]. `None` if the outcome is unknown.
    Answer(Ask, Option<Outcome>),
}

/// What the shell must do.
#[derive(Debug)]
pub enum Output {
    /// Send this to the master, and step exactly one [`Input::Answer`].
    Ask(Ask, KvRequest),
    /// Call [`Server::take`] and [`Server::has_room`] for this connection again.
    Changed(Conn),
}

/// What to do with a socket.
#[derive(Debug, PartialEq, Eq)]
pub enum Taken {
    /// Send these bytes, if there are any.
    Bytes(Bytes),
    /// Close it.
    Close,
}

#[derive(Debug)]
enum Asker {
    Connection(Conn),
    Renewal(Instant, Vec<Conn>),
}

/// The connections of one master.
///
/// # Invariants
/// - `kv` only advances, and the events of a change are in the outboxes before any reply that shows it;
/// - the requests of a connection take effect, and are answered, in order;
/// - a client is sent nothing that could make it trust an expired session.
#[derive(Debug, Default)]
pub struct Server {
    kv: Kv,
    connections: BTreeMap<Conn, Connection>,
    watches: Watches,
    pacer: Pacer,
    max_timeout_ms: Option<u32>,
    /// One for each connection, and a few for each of its renewals.
    asks: BTreeMap<Ask, Asker>,
    last_ask: u64,
    /// Connections that may have work.
    dirty: BTreeSet<Conn>,
    /// Connections with an outcome that is ahead of `kv`.
    ahead: BTreeSet<Conn>,
    outputs: VecDeque<Output>,
    now: Instant,
    next_tick: Instant,
}

impl Server {
    /// A server with these limits. The default one has no write rate.
    pub fn new(write_rate: u32, max_session_timeout: Duration) -> Server {
        let mut server = Server {
            max_timeout_ms: max_session_timeout.as_millis().try_into().ok(),
            ..Server::default()
        };
        server.pacer.per_second = Some(write_rate);
        server
    }

    /// Takes one input.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.now = now;
        match input {
            Input::Wake => self.tick(),
            Input::Connect {
                conn,
                connect,
                caller,
                address,
                password,
            } => {
                let Connect { seen, session, .. } = connect;
                let timeout_ms = connect.timeout_ms.max(0) as u32;
                self.connections
                    .insert(conn, Connection::new(now, caller, connect.knows_read_only));
                let action = match session {
                    0 => Action::Open(Open {
                        timeout_ms,
                        password: password.into(),
                        address,
                        seen,
                        max_timeout_ms: self.max_timeout_ms,
                        is_internal: false,
                    }),
                    _ => Action::Attach(Attach {
                        session,
                        password: connect.password,
                        seen,
                    }),
                };
                self.ask(Asker::Connection(conn), KvRequest::Change(action));
            }
            Input::Request(conn, request) => {
                if let Some(connection) = self.connections.get_mut(&conn) {
                    connection.push(now, request);
                    self.dirty.insert(conn);
                }
            }
            Input::Closed(conn) => self.close(conn),
            Input::Applied(applied) => self.follow(&applied),
            Input::Answer(ask, outcome) => self.answered(ask, outcome),
        }
    }

    /// The next thing to do. Call it until there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        let mut renewed = (Vec::new(), Vec::new());
        while let Some((conn, has_turn)) = self.next_with_work() {
            let Some(connection) = self.connections.get_mut(&conn) else {
                continue;
            };
            if connection.settle(&self.kv).is_err() {
                self.close(conn);
                continue;
            }
            if connection.outcome.is_some() {
                self.ahead.insert(conn);
            }
            connection.is_throttled &= !has_turn;
            let allowance = self.pacer.allowance(self.now, has_turn);
            let request = connection.advance(conn, &self.kv, &mut self.watches, allowance);
            if let Some(KvRequest::Paced(write)) = &request {
                self.pacer.charge(self.now, write.cost());
            } else if connection.wants_to_write()
                && !std::mem::replace(&mut connection.is_throttled, true)
            {
                self.pacer.waiting.push_back(conn);
            }
            if connection.wants_renewal(self.now)
                && let Some(lease) = &mut connection.lease
            {
                lease.requested = Some(self.now);
                renewed.0.push(conn);
                renewed.1.push(lease.session);
            }
            self.outputs.push_back(Output::Changed(conn));
            request
                .into_iter()
                .for_each(|request| self.ask(Asker::Connection(conn), request));
        }
        if !renewed.0.is_empty() {
            self.ask(
                Asker::Renewal(self.now, renewed.0),
                KvRequest::Touch(renewed.1),
            );
        }
        self.outputs.pop_front()
    }

    /// When to step [`Input::Wake`].
    pub fn next_deadline(&self) -> Option<Instant> {
        (!self.connections.is_empty()).then_some(self.next_tick)
    }

    /// Takes what may be sent to a client now. Call it only when the socket has accepted the previous bytes.
    pub fn take(&mut self, now: Instant, conn: Conn) -> Taken {
        let Some(connection) = self.connections.get_mut(&conn) else {
            return Taken::Close;
        };
        if connection.outbox.is_empty() && connection.is_closing {
            self.close(conn);
            return Taken::Close;
        }
        if connection.outbox.is_empty() || !connection.may_send(now) {
            return Taken::Bytes(Bytes::new());
        }
        if connection.outbox.len() >= limits::OUTBOX_PAUSE_BYTES {
            self.dirty.insert(conn);
        }
        Taken::Bytes(std::mem::take(&mut connection.outbox).freeze())
    }

    /// Whether to read further requests of a connection. `None` if it is closed.
    pub fn has_room(&self, conn: Conn) -> Option<bool> {
        self.connections.get(&conn).map(Connection::has_room)
    }

    /// The number of watches.
    pub fn watch_count(&self) -> usize {
        self.watches.count()
    }

    /// The number of connections that wait for the write rate.
    pub fn throttled_count(&self) -> usize {
        self.pacer.waiting.len()
    }

    /// A connection to advance, and whether its turn to write has come.
    fn next_with_work(&mut self) -> Option<(Conn, bool)> {
        match self.pacer.next_turn(self.now) {
            Some(conn) => Some((conn, true)),
            None => Some((self.dirty.pop_first()?, false)),
        }
    }

    fn ask(&mut self, asker: Asker, request: KvRequest) {
        self.last_ask += 1;
        self.asks.insert(Ask(self.last_ask), asker);
        self.outputs
            .push_back(Output::Ask(Ask(self.last_ask), request));
    }

    fn close(&mut self, conn: Conn) {
        if self.connections.remove(&conn).is_some() {
            self.watches.remove_all(conn);
            self.pacer.waiting.retain(|it| *it != conn);
            self.outputs.push_back(Output::Changed(conn));
        }
    }

    fn close_where(&mut self, is_closed: impl Fn(&Connection) -> bool) {
        let closed = self.connections.iter().filter(|(_, it)| is_closed(it));
        Vec::from_iter(closed.map(|(conn, _)| *conn))
            .into_iter()
            .for_each(|conn| self.close(conn));
    }

    fn tick(&mut self) {
        let now = self.now;
        self.next_tick = now + limits::TICK;
        for (conn, connection) in self
            .connections
            .iter_mut()
            .filter(|(_, it)| it.is_throttled)
        {
            connection.keep_alive(now, self.kv.zxid());
            self.dirty.insert(*conn);
        }
        self.close_where(|it| it.is_overdue(now));
        let wanting = self
            .connections
            .iter()
            .filter(|(_, it)| it.wants_renewal(now));
        self.dirty.extend(wanting.map(|(conn, _)| *conn));
    }

    fn answered(&mut self, ask: Ask, outcome: Option<Outcome>) {
        match (self.asks.remove(&ask), outcome) {
            (Some(Asker::Connection(conn)), None) => self.close(conn),
            (Some(Asker::Connection(conn)), Some(outcome)) => {
                if let Some(connection) = self.connections.get_mut(&conn) {
                    connection.outcome = Some(outcome);
                    self.dirty.insert(conn);
                }
            }
            (Some(Asker::Renewal(requested, conns)), Some(outcome)) => {
                let renewed = BTreeSet::from_iter(outcome.sessions);
                for conn in conns {
                    let lease = self
                        .connections
                        .get_mut(&conn)
                        .and_then(|it| it.lease.as_mut());
                    if let Some(lease) = lease.filter(|it| renewed.contains(&it.session)) {
                        lease.confirmed = lease.confirmed.max(Some(requested));
                        self.dirty.insert(conn);
                    }
                }
            }
            (Some(Asker::Renewal(..)) | None, _) => {}
        }
    }

    fn follow(&mut self, Applied { kv, changes }: &Applied) {
        self.kv = kv.clone();
        if changes.contains(&Change::Unknown) {
            // Watch events were lost. Clients restore their watches when they reconnect.
            self.close_where(|it| it.lease.is_some());
        } else if changes
            .iter()
            .any(|change| matches!(change, Change::Session(_)))
        {
            self.close_where(|it| {
                let is_stale = it.lease.is_some_and(|own| {
                    kv.session(own.session)
                        .is_none_or(|it| it.epoch != own.epoch)
                });
                is_stale && !matches!(it.pending, Some(Pending::Close(_)))
            });
        }
        let mut overflowing = BTreeSet::new();
        for change in changes {
            let Change::Node(event, path, audience) = change else {
                continue;
            };
            self.watches.fire(*event, path, |conn, event, path| {
                let acl = if event == CHILDREN_CHANGED {
                    &audience.parent
                } else {
                    &audience.node
                };
                let is_denied = |caller: &Caller| {
                    acl.as_ref()
                        .is_some_and(|it| caller.require(it, Permission::Read).is_err())
                };
                match self.connections.get_mut(&conn) {
                    Some(connection) if is_denied(&connection.caller) => {}
                    Some(connection) if connection.outbox.len() < limits::OUTBOX_BYTES => {
                        reply::event(&mut connection.outbox, event, path);
                        self.dirty.insert(conn);
                    }
                    Some(_) | None => drop(overflowing.insert(conn)),
                }
            });
        }
        overflowing.into_iter().for_each(|conn| self.close(conn));
        self.dirty.append(&mut self.ahead);
    }
}
