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
const PATIENCE: Duration = Duration::from_secs(5);

type Chunk = Result<FilePiece, FileError>;

/// The receiver of a read's result.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileAsker {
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
enum Way {
    /// On this connection.
    Here(Conn),
    /// At another master.
    At(RaftId, Epoch),
}

#[derive(Debug)]
struct Wanted {
    asker: FileAsker,
    agent: AgentId,
    read: FileRead,
    /// The route of the last attempt. `None` if that attempt failed.
    asked: Option<Way>,
    by: Instant,
}

/// The pending reads, by request number.
///
/// # Invariants
/// - at most [`ASKS`] are pending.
#[derive(Debug, Default)]
pub(crate) struct Files {
    number: u64,
    wanted: BTreeMap<u64, Wanted>,
}

impl Files {
    /// Starts a read. The requester always gets an answer.
    pub(crate) fn fetch_file(
        &mut self,
        replica: &mut Replica,
        sessions: &SessionManager,
        asker: FileAsker,
        agent: AgentId,
        mut read: FileRead,
    ) {
        if self.wanted.len() >= ASKS {
            hand_over(replica, asker, Err(FileError::NotConnected));
            return;
        }
        self.number += 1;
        let number = self.number;
        read.request = number;
        let wanted = Wanted {
            asker,
            agent,
            read,
            asked: None,
            by: replica.now + PATIENCE,
        };
        self.wanted.insert(number, wanted);
        debug_assert!(self.wanted.len() <= ASKS);
        self.ask_for_file(replica, sessions, number);
    }

    /// Sends a read to the agent's current session, unless it was already sent there.
    fn ask_for_file(&mut self, replica: &mut Replica, sessions: &SessionManager, number: u64) {
        let Some(wanted) = self.wanted.get_mut(&number) else {
            return;
        };
        let agent = wanted.agent;
        let offers = &replica.state.offers;
        let row = offers.agent(agent).filter(|row| !row.is_unreachable());
        let holder = replica.state.session_holder(agent);
        let elsewhere = holder.filter(|it| it.node != replica.config.node);
        let here = sessions.connections.conn_of(agent).map(Way::Here);
        let way = here.or_else(|| Some(Way::At(elsewhere?.raft, row?.epoch)));
        // A read is relayed only once. The first master finds the new route.
        let here = matches!(way, Some(Way::Here(_)));
        if row.is_none() || !here && matches!(wanted.asker, FileAsker::Peer { .. }) {
            self.file_piece(replica, number, Err(FileError::NotConnected));
            return;
        }
        if wanted.asked == way {
            return;
        }
        wanted.asked = way;
        let read = wanted.read.clone();
        match way {
            Some(Way::Here(conn)) => replica.tell_agent(conn, MasterMessage::ReadFile(read)),
            Some(Way::At(to, _)) => replica.send(to, LedgerMessage::ReadFile { agent, read }),
            // The agent may reconnect before the timeout, possibly to another master.
            None => {}
        }
    }

    /// An agent sent a piece. It counts only if the request is for that agent.
    pub(crate) fn file_piece_from(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        number: u64,
        piece: Chunk,
    ) {
        let wanted = self.wanted.get(&number);
        if wanted.is_some_and(|wanted| wanted.agent == agent) {
            self.file_piece(replica, number, piece);
        }
    }

    fn file_piece(&mut self, replica: &mut Replica, number: u64, piece: Chunk) {
        if let Some(wanted) = self.wanted.remove(&number) {
            hand_over(replica, wanted.asker, piece);
        }
    }

    /// Handles another master's result. `NotConnected` causes a retry, because this replica will soon apply the new
    /// session.
    pub(crate) fn file_piece_relayed(&mut self, replica: &mut Replica, number: u64, piece: Chunk) {
        if piece != Err(FileError::NotConnected) {
            self.file_piece(replica, number, piece);
        } else if let Some(wanted) = self.wanted.get_mut(&number) {
            wanted.asked = None;
        }
    }

    /// Times out reads, and resends those whose agent has a new session.
    pub(crate) fn keep_files(&mut self, replica: &mut Replica, sessions: &SessionManager) {
        for number in Vec::from_iter(self.wanted.keys().copied()) {
            if self.wanted[&number].by <= replica.now {
                self.file_piece(replica, number, Err(FileError::NotConnected));
            } else {
                self.ask_for_file(replica, sessions, number);
            }
        }
    }
}

fn hand_over(replica: &mut Replica, asker: FileAsker, piece: Chunk) {
    match asker {
        FileAsker::Ask(ask) => replica.answer(ask, Answer::File(piece)),
        FileAsker::Peer { raft, request } => {
            replica.send(raft, LedgerMessage::FilePiece { request, piece })
        }
    }
}
