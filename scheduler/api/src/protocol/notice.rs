//! The events of the scheduler API, from a master to a framework.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::{AgentId, ContainerId, ExecutorId, FrameworkId, OfferId, UpdateId};
use crate::base::time::Timestamp;
use crate::cluster::framework::FrameworkInfo;
use crate::cluster::maintenance::InverseOffer;
use crate::protocol::call::AgentName;
use crate::protocol::offer::Offered;
use crate::protocol::operation::OperationStatus;
use crate::workload::network::Joined;
use crate::workload::task::check::Findings;
pub use crate::workload::task::executor::Within;
use crate::workload::task::executor::Words;
use crate::workload::task::source::Source;
use crate::workload::task::{Exit, Reason, TaskState};

/// One event of a framework's stream, in the order in which the ledger made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Always the first.
    Subscribed {
        /// Assigned or confirmed.
        framework: FrameworkId,
    },
    /// Sent every 15 s.
    Heartbeat,
    /// New offers, all of one allocation.
    Offers(Vec<Offered>),
    Rescind(OfferId),
    Update(TaskStatus),
    Operation(OperationStatus),
    /// An agent was lost.
    Failure {
        agent: AgentId,
    },
    /// An executor of the framework ended.
    ExecutorEnded {
        agent: AgentId,
        executor: ExecutorId,
        /// `None` if the exit status is unknown.
        exit: Option<Exit>,
    },
    /// A framework message from an executor.
    Words {
        agent: AgentId,
        words: Words,
    },
    /// The end of the stream, and why.
    Error(Arc<str>),
    /// Agents that the framework uses are scheduled for maintenance.
    InverseOffers(Vec<InverseOffer>),
    RescindInverse(OfferId),
    /// The framework's description changed, which affects the encoding of later events. This event is not sent to the
    /// framework.
    Changed(Arc<FrameworkInfo>),
}

/// A status update, adapted to the capabilities of the framework that receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// As the framework wrote it.
    pub task: Arc<str>,
    /// Where it runs or was to run.
    pub agent: Option<AgentName>,
    /// Its state, with LOST for those that are not partition-aware.
    pub state: TaskState,
    pub source: Source,
    pub reason: Option<Reason>,
    /// Human-readable. May be empty.
    pub message: Arc<str>,
    pub timestamp: Timestamp,
    /// Present exactly if the update must be acknowledged.
    pub update: Option<UpdateId>,
    /// Since when the agent is unreachable.
    pub unreachable_since: Option<Timestamp>,
    /// How the process ended.
    pub exit: Option<Exit>,
    /// Present if the task was launched.
    pub container: Option<ContainerId>,
    /// The latest results of the task's checks.
    pub findings: Findings,
    /// `None` for a command task, which is its own executor.
    pub within: Option<Within>,
    /// The task's container networks.
    pub networks: Vec<Joined>,
}
