//! What a master tells a framework over its stream.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::call::AgentName;
use crate::check::Findings;
use crate::executor::Words;
use crate::framework::FrameworkInfo;
use crate::id::{AgentId, ContainerId, ExecutorId, FrameworkId, OfferId, UpdateId};
use crate::maintenance::InverseOffer;
use crate::network::Joined;
use crate::offer::Offered;
use crate::operation::OperationStatus;
use crate::source::Source;
use crate::task::{Exit, Reason, TaskState};
use crate::time::Timestamp;

/// One event of a framework's stream, in the order in which the ledger made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Always the first.
    Subscribed {
        /// Assigned or confirmed.
        framework: FrameworkId,
    },
    /// Proof of life, every 15 s.
    Heartbeat,
    /// New offers, all of one allocation.
    Offers(Vec<Offered>),
    /// An offer is no longer valid.
    Rescind(OfferId),
    /// A task's state.
    Update(TaskStatus),
    /// An operation's state.
    Operation(OperationStatus),
    /// An agent was lost.
    Failure {
        /// Which.
        agent: AgentId,
    },
    /// An executor of the framework ended.
    ExecutorEnded {
        /// Where.
        agent: AgentId,
        /// Which.
        executor: ExecutorId,
        /// How, if anybody saw it.
        exit: Option<Exit>,
    },
    /// An executor says something.
    Words {
        /// Where it is.
        agent: AgentId,
        /// What; and who.
        words: Words,
    },
    /// The end of the stream, and why.
    Error(Arc<str>),
    /// Agents that the framework uses will be away: what does it say to that?
    InverseOffers(Vec<InverseOffer>),
    /// An inverse offer is no longer valid.
    RescindInverse(OfferId),
    /// What the framework says of itself is this from here on, and with it in which form it is told
    /// what follows. Nothing is told of that.
    Changed(Arc<FrameworkInfo>),
}

/// A task's state as a framework is told, already in the terms that it understands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// As the framework wrote it.
    pub task: Arc<str>,
    /// Where it runs or was to run.
    pub agent: Option<AgentName>,
    /// Its state, with LOST for those that are not partition-aware.
    pub state: TaskState,
    /// Who says so.
    pub source: Source,
    /// Why.
    pub reason: Option<Reason>,
    /// For people; may be empty.
    pub message: Arc<str>,
    /// When.
    pub timestamp: Timestamp,
    /// Present: must be acknowledged. Absent: must not.
    pub update: Option<UpdateId>,
    /// Since when the agent is unreachable.
    pub unreachable_since: Option<Timestamp>,
    /// How the process ended.
    pub exit: Option<Exit>,
    /// Its sandbox, of a task that was launched.
    pub container: Option<ContainerId>,
    /// What its checks found last.
    pub findings: Findings,
    /// The executor that runs it; none of a command task, which is its own.
    pub within: Option<Within>,
    /// The networks that it is in, if it has any of its own.
    pub networks: Vec<Joined>,
}

/// The executor of a task, as its framework is told of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Within {
    /// Which.
    pub executor: ExecutorId,
    /// Its sandbox.
    pub container: ContainerId,
}
