//! Pieces of the files of tasks, which only agents have: asked for on the agent's session, or of the master
//! that holds it, and once more wherever the agent went when its session ended.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::session::{FileError, FilePiece, FileRead, MasterMessage};
use shoal_api::{AgentId, Epoch, Instant, RaftId};
use shoal_offers::{AgentRow, Presence};

use crate::input::{Answer, Ask, Conn, Output};
use crate::limits::ASKS;
use crate::master::Master;
use crate::peer::{LedgerMessage, PeerMessage};

/// How long a piece may take, an agent's way to another master included. Ours.
const PATIENCE: Duration = Duration::from_secs(5);

/// Who waits for a piece.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileAsker {
    /// A request here.
    Ask(Ask),
    /// Another master, which believes that the agent's session is here.
    Peer {
        /// Which.
        raft: RaftId,
        /// Its number for it.
        request: u64,
    },
}

/// The way to an agent: one session of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// On this connection.
    Here(Conn),
    /// At another master.
    At(RaftId, Epoch),
}

/// A piece that did not arrive so far.
#[derive(Debug)]
struct Wanted {
    asker: FileAsker,
    agent: AgentId,
    read: FileRead,
    /// Where it was asked for last; nowhere if that was in vain.
    asked: Option<Way>,
    by: Instant,
}

/// What is wanted, by the number under which it is asked for.
///
/// # Invariants
/// - at most [`ASKS`] wait.
#[derive(Debug, Default)]
pub(crate) struct Files {
    number: u64,
    wanted: BTreeMap<u64, Wanted>,
}

impl Master {
    /// Asks for a piece; whoever wants it is answered in any case.
    pub(crate) fn fetch_file(&mut self, asker: FileAsker, agent: AgentId, mut read: FileRead) {
        if self.files.wanted.len() >= ASKS {
            self.hand_over(asker, Err(FileError::NotConnected));
            return;
        }
        self.files.number += 1;
        let number = self.files.number;
        read.request = number;
        let wanted = Wanted {
            asker,
            agent,
            read,
            asked: None,
            by: self.now + PATIENCE,
        };
        self.files.wanted.insert(number, wanted);
        self.ask_for_file(number);
    }

    /// Asks where the agent's present session is, unless it was asked for there.
    fn ask_for_file(&mut self, number: u64) {
        let Some(wanted) = self.files.wanted.get_mut(&number) else {
            return;
        };
        let agent = wanted.agent;
        let offers = &self.state.offers;
        let gone = |row: &&AgentRow| matches!(row.presence, Presence::Unreachable { .. });
        let row = offers.agent(agent).filter(|row| !gone(row));
        let holder = row.and_then(|row| row.presence.master());
        let elsewhere = holder.filter(|master| *master != self.config.node);
        let elsewhere = elsewhere.and_then(|master| self.state.charter.master_on(master));
        let here = self.sessions.conn_of(agent).map(Way::Here);
        let way = here.or_else(|| Some(Way::At(elsewhere?.raft, row?.epoch)));
        // A master that is asked by another does not ask a third, and lets the first find the way.
        let here = matches!(way, Some(Way::Here(_)));
        if row.is_none() || !here && matches!(wanted.asker, FileAsker::Peer { .. }) {
            self.file_piece(number, Err(FileError::NotConnected));
            return;
        }
        if wanted.asked == way {
            return;
        }
        wanted.asked = way;
        let read = wanted.read.clone();
        match way {
            Some(Way::Here(conn)) => self.tell_agent(conn, MasterMessage::ReadFile(read)),
            Some(Way::At(to, _)) => {
                let message = PeerMessage::Ledger(LedgerMessage::ReadFile { agent, read });
                self.outputs.push_back(Output::Send { to, message });
            }
            // It has a few seconds to come back, perhaps to another master.
            None => {}
        }
    }

    /// An agent sent a piece. It counts only if the request is for that agent.
    pub(crate) fn file_piece_from(
        &mut self,
        agent: AgentId,
        number: u64,
        piece: Result<FilePiece, FileError>,
    ) {
        let wanted = self.files.wanted.get(&number);
        if wanted.is_some_and(|wanted| wanted.agent == agent) {
            self.file_piece(number, piece);
        }
    }

    /// A piece arrived from the agent, or the word that there is none.
    fn file_piece(&mut self, number: u64, piece: Result<FilePiece, FileError>) {
        if let Some(wanted) = self.files.wanted.remove(&number) {
            self.hand_over(wanted.asker, piece);
        }
    }

    /// The same from another master. That it has no session with the agent is known here soon, too.
    pub(crate) fn file_piece_relayed(&mut self, number: u64, piece: Result<FilePiece, FileError>) {
        if piece != Err(FileError::NotConnected) {
            self.file_piece(number, piece);
        } else if let Some(wanted) = self.files.wanted.get_mut(&number) {
            wanted.asked = None;
        }
    }

    fn hand_over(&mut self, asker: FileAsker, piece: Result<FilePiece, FileError>) {
        match asker {
            FileAsker::Ask(ask) => self.answer(ask, Answer::File(piece)),
            FileAsker::Peer { raft, request } => {
                let message = PeerMessage::Ledger(LedgerMessage::FilePiece { request, piece });
                self.outputs.push_back(Output::Send { to: raft, message });
            }
        }
    }

    /// Gives up on what takes too long, and follows agents that have another session.
    pub(crate) fn keep_files(&mut self) {
        let waiting: Vec<(u64, bool)> = self
            .files
            .wanted
            .iter()
            .map(|(number, wanted)| (*number, wanted.by <= self.now))
            .collect();
        for (number, late) in waiting {
            if late {
                self.file_piece(number, Err(FileError::NotConnected));
            } else {
                self.ask_for_file(number);
            }
        }
    }
}
