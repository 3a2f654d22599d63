//! Reads sandbox files from agents.
//!
//! A read goes over the agent's session, or through the master that holds it. It is sent again if the agent reconnects.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::session::{FileError, FilePiece, FileRead, MasterMessage};
use shoal_api::{AgentId, Epoch, Instant, RaftId};

use super::SessionManager;
use crate::input::{Answer, Ask, Conn};
use crate::limits::ASKS;
use crate::peer::LedgerMessage;
use crate::replication::Replica;

/// The timeout of a read, which includes a reconnection of the agent. Ours.
const TIMEOUT: Duration = Duration::from_secs(5);

type Chunk = Result<FilePiece, FileError>;

/// The receiver of a read's result.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Requester {
    /// A client of this master.
    Ask(Ask),
    /// Another master, which expects the agent's session here.
    Peer {
        raft: RaftId,
        /// That master's number for the read.
        request: u64,
    },
}

/// The route to one session of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    /// On this connection.
    Here(Conn),
    /// At another master.
    At(RaftId, Epoch),
}

#[derive(Debug)]
struct PendingRead {
    requester: Requester,
    agent: AgentId,
    read: FileRead,
    /// The route of the last attempt. `None` if that attempt failed.
    sent_on: Option<Route>,
    deadline: Instant,
}

/// The pending reads, by request number.
///
/// # Invariants
/// - at most [`ASKS`] are pending.
#[derive(Debug, Default)]
pub(crate) struct FileReads {
    number: u64,
    pending: BTreeMap<u64, PendingRead>,
}

impl FileReads {
    /// Starts a read. The requester always gets an answer.
    pub(crate) fn read(
        &mut self,
        replica: &mut Replica,
        sessions: &SessionManager,
        requester: Requester,
        agent: AgentId,
        mut read: FileRead,
    ) {
        if self.pending.len() >= ASKS {
            reply(replica, requester, Err(FileError::NotConnected));
            return;
        }
        self.number += 1;
        let number = self.number;
        read.request = number;
        let pending = PendingRead {
            requester,
            agent,
            read,
            sent_on: None,
            deadline: replica.now + TIMEOUT,
        };
        self.pending.insert(number, pending);
        debug_assert!(self.pending.len() <= ASKS);
        self.send(replica, sessions, number);
    }

    /// Sends a read to the agent's current session, unless it was already sent there.
    fn send(&mut self, replica: &mut Replica, sessions: &SessionManager, number: u64) {
        let Some(pending) = self.pending.get_mut(&number) else {
            return;
        };
        let agent = pending.agent;
        let offers = &replica.state.offers;
        let row = offers.agent(agent).filter(|row| !row.is_unreachable());
        let holder = replica.state.session_holder(agent);
        let elsewhere = holder.filter(|it| it.node != replica.config.node);
        let here = sessions.connections.conn_of(agent).map(Route::Here);
        let route = here.or_else(|| Some(Route::At(elsewhere?.raft, row?.epoch)));
        // A read is relayed only once. The first master finds the new route.
        let here = matches!(route, Some(Route::Here(_)));
        if row.is_none() || !here && matches!(pending.requester, Requester::Peer { .. }) {
            self.complete(replica, number, Err(FileError::NotConnected));
            return;
        }
        if pending.sent_on == route {
            return;
        }
        pending.sent_on = route;
        let read = pending.read.clone();
        match route {
            Some(Route::Here(conn)) => replica.send_agent(conn, MasterMessage::ReadFile(read)),
            Some(Route::At(to, _)) => replica.send(to, LedgerMessage::ReadFile { agent, read }),
            // The agent may reconnect before the timeout, possibly to another master.
            None => {}
        }
    }

    /// An agent sent a piece. It counts only if the request is for that agent.
    pub(crate) fn on_agent_chunk(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        number: u64,
        piece: Chunk,
    ) {
        let pending = self.pending.get(&number);
        if pending.is_some_and(|pending| pending.agent == agent) {
            self.complete(replica, number, piece);
        }
    }

    fn complete(&mut self, replica: &mut Replica, number: u64, piece: Chunk) {
        if let Some(pending) = self.pending.remove(&number) {
            reply(replica, pending.requester, piece);
        }
    }

    /// Handles another master's result. `NotConnected` causes a retry, because this replica will soon apply the new
    /// session.
    pub(crate) fn on_relayed_chunk(&mut self, replica: &mut Replica, number: u64, piece: Chunk) {
        if piece != Err(FileError::NotConnected) {
            self.complete(replica, number, piece);
        } else if let Some(pending) = self.pending.get_mut(&number) {
            pending.sent_on = None;
        }
    }

    /// Times out reads, and resends those whose agent has a new session.
    pub(crate) fn tick(&mut self, replica: &mut Replica, sessions: &SessionManager) {
        for number in Vec::from_iter(self.pending.keys().copied()) {
            if self.pending[&number].deadline <= replica.now {
                self.complete(replica, number, Err(FileError::NotConnected));
            } else {
                self.send(replica, sessions, number);
            }
        }
    }
}

fn reply(replica: &mut Replica, requester: Requester, piece: Chunk) {
    match requester {
        Requester::Ask(ask) => replica.answer(ask, Answer::File(piece)),
        Requester::Peer { raft, request } => {
            replica.send(raft, LedgerMessage::FilePiece { request, piece })
        }
    }
}
