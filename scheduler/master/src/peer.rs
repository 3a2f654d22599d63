//! The messages between masters.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::call::ReconcileTask;
use shoal_api::executor::Words;
use shoal_api::session::{FileError, FilePiece, FileRead, Tunnel};
use shoal_api::{
    AgentId, Feature, FormatLevel, FrameworkId, Incarnation, Index, Principal, RaftId, RequestId,
    StreamId,
};
use shoal_ledger::{ModuleNumber, StateHash};
use shoal_offers::allocator::Explanation;

use crate::ledger::refusal::Refused;

/// A message between two masters (or, `Forward` only, from the bench).
#[derive(Clone, Debug)]
pub enum PeerMessage {
    /// Raft, in the quorum's own frames.
    Raft(shoal_quorum::Message),
    /// Everything else.
    Ledger(LedgerMessage),
}

/// Messages that are not Raft's; encoded with postcard inside a frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerMessage {
    /// Commands for the leader to propose. The sender learns the outcomes by applying them.
    Forward {
        /// The sender's lowest outstanding counter.
        lowest: u64,
        /// In order.
        commands: Vec<Forwarded>,
    },
    /// The leader refused a command without proposing it.
    Refused {
        request: RequestId,
        refused: Refused,
    },
    /// Outcomes for a client without a replica.
    Applied {
        /// Each request with its encoded outcome.
        outcomes: Vec<(RequestId, Bytes)>,
    },
    /// Answer a reconciliation on a stream that the receiver holds.
    Reconcile {
        framework: FrameworkId,
        stream: StreamId,
        /// An empty list means all tasks.
        tasks: Vec<ReconcileTask>,
    },
    /// Read a file from an agent whose session the receiver holds.
    ReadFile { agent: AgentId, read: FileRead },
    /// The answer to `ReadFile`.
    FilePiece {
        request: u64,
        piece: Result<FilePiece, FileError>,
    },
    /// The sender's state hash at an index.
    Hash { index: Index, hash: StateHash },
    /// From the leader to a running master that was permanently removed from the quorum.
    Removed {
        /// The removed voter.
        raft: RaftId,
        /// The sender's incarnation.
        incarnation: Incarnation,
    },
    /// Asks the leader to explain a framework's offers.
    Explain {
        /// Echoed in the answer.
        request: u64,
        framework: FrameworkId,
    },
    /// The answer to `Explain`.
    Explained {
        request: u64,
        /// Absent if the sender does not lead, or knows no such framework.
        explained: Option<Box<Explanation>>,
    },
    /// Deliver a framework's message to an executor, on an agent whose session the receiver holds.
    ToExecutor { agent: AgentId, words: Words },
    /// Deliver an executor's message to a framework whose stream the receiver holds.
    ToFramework { agent: AgentId, words: Words },
    /// Have an agent open a tunnel. The receiver holds its session.
    OpenTunnel { agent: AgentId, tunnel: Tunnel },
    /// Asks the leader to renew sessions of the coordination store.
    KvTouch {
        /// The sender's generation and a number, echoed in the answer.
        request: (shoal_api::Generation, u64),
        sessions: Vec<i64>,
    },
    /// The answer to `KvTouch`.
    KvTouched {
        request: (shoal_api::Generation, u64),
        /// Those that were renewed.
        sessions: Vec<i64>,
    },
    /// From the leader: ping an agent whose session the receiver holds.
    Probe { agent: AgentId },
    /// The answer to `Probe`, once the agent has answered.
    Probed { agent: AgentId },
}

/// One command on its way to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarded {
    /// A retry has the same id.
    pub request: RequestId,
    pub principal: Option<Principal>,
    pub module: ModuleNumber,
    pub body: Bytes,
}

impl LedgerMessage {
    /// The lowest level at which every master can decode this message.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            LedgerMessage::Forward { .. }
            | LedgerMessage::Refused { .. }
            | LedgerMessage::Applied { .. }
            | LedgerMessage::Reconcile { .. }
            | LedgerMessage::ReadFile { .. }
            | LedgerMessage::FilePiece { .. }
            | LedgerMessage::Hash { .. }
            | LedgerMessage::Removed { .. }
            | LedgerMessage::Explain { .. }
            | LedgerMessage::Explained { .. }
            | LedgerMessage::ToExecutor { .. }
            | LedgerMessage::ToFramework { .. }
            | LedgerMessage::OpenTunnel { .. } => FormatLevel::FIRST,
            LedgerMessage::KvTouch { .. } | LedgerMessage::KvTouched { .. } => {
                Feature::CoordinationStore.level()
            }
            LedgerMessage::Probe { .. } | LedgerMessage::Probed { .. } => {
                Feature::AgentProbes.level()
            }
        }
    }
}

/// How a message reached this master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// From its sender.
    Here,
    /// From another master. It is not relayed again.
    Relayed,
}
