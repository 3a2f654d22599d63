//! The calls of the scheduler API, from a framework to a master.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{AgentId, ExecutorId, FrameworkId, OfferId, Role, StreamId, UpdateId};
pub use crate::cluster::agent::AgentName;
use crate::cluster::framework::FrameworkInfo;
use crate::protocol::constraint::OfferConstraints;
use crate::protocol::operation::{ReconcileOperation, Step};
use crate::workload::task::TaskSpec;
use crate::workload::task::executor::{Hosted, Said};

/// How long declined resources are withheld from the framework. The default is 5 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// 0 to 365 days; zero is "no filter".
    pub refuse: Duration,
}

impl Default for Filters {
    fn default() -> Filters {
        Filters {
            refuse: Duration::from_secs(5),
        }
    }
}

/// A task to launch, as the API layer parsed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Launch {
    /// Well formed. Apply checks whether it fits the offers.
    Task {
        /// The agent that the framework wrote into the task.
        agent: AgentName,
        #[serde(deserialize_with = "crate::text::part")]
        spec: Arc<TaskSpec>,
    },
    /// Malformed. The framework receives TASK_ERROR.
    Invalid {
        /// The id as sent, which may be invalid.
        task: Arc<str>,
        /// The agent as sent.
        agent: AgentName,
        /// The message of the status update.
        why: Arc<str>,
    },
    /// As [`Launch::Task`], with `allocation_info` in the resources.
    TaskIn {
        /// Must equal the role of the offers.
        role: Role,
        /// The agent that the framework wrote into the task.
        agent: AgentName,
        #[serde(deserialize_with = "crate::text::part")]
        spec: Arc<TaskSpec>,
    },
    /// As [`Launch::Invalid`], for a member of a task group.
    InvalidGroup {
        /// The id as sent, which may be invalid.
        task: Arc<str>,
        /// The agent as sent.
        agent: AgentName,
        /// The message of the status update.
        why: Arc<str>,
    },
    /// Denied by the ACLs. The framework receives TASK_ERROR with REASON_TASK_UNAUTHORIZED.
    Unauthorized {
        /// The id as sent.
        task: Arc<str>,
        /// The agent as sent.
        agent: AgentName,
        /// The message of the status update.
        why: Arc<str>,
    },
    /// Tasks that an executor of the framework runs.
    Hosted(Box<Hosted>),
}

impl Launch {
    /// The number of tasks that it requests, including invalid and unauthorized ones.
    pub fn tasks(&self) -> usize {
        match self {
            Launch::Hosted(hosted) => hosted.tasks.len(),
            Launch::Task { .. }
            | Launch::TaskIn { .. }
            | Launch::Invalid { .. }
            | Launch::InvalidGroup { .. }
            | Launch::Unauthorized { .. } => 1,
        }
    }
}

/// A task to reconcile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileTask {
    /// The id as sent.
    pub task: Arc<str>,
    /// The agent that the framework last knew of.
    pub agent: Option<AgentName>,
}

/// One call of a subscribed framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Removes the framework and kills its tasks.
    Teardown,
    /// Launches tasks on offers. Without launches, it is a decline.
    Accept {
        /// In the order sent. A malformed id is an `Err`.
        offers: Vec<Result<OfferId, Arc<str>>>,
        /// All LAUNCH operations, in order.
        launches: Vec<Launch>,
        /// Apply to the unused resources.
        filters: Filters,
    },
    /// Returns offers unused.
    Decline {
        /// Unknown ones are ignored.
        offers: Vec<OfferId>,
        /// Apply to the declined resources.
        filters: Filters,
    },
    /// Clear filters and suppression of these roles; empty is all.
    Revive(BTreeSet<Role>),
    /// No more offers for these roles; empty is all.
    Suppress(BTreeSet<Role>),
    /// Kills a task.
    Kill {
        /// The id as sent.
        task: Arc<str>,
        /// If it is not the task's agent, the call is dropped.
        agent: Option<AgentName>,
        /// Overrides the task's grace period.
        grace: Option<Duration>,
    },
    /// A status update was received.
    Acknowledge {
        /// As sent.
        agent: AgentName,
        /// As sent.
        task: Arc<str>,
        /// The UUID of the acknowledged update.
        update: UpdateId,
    },
    /// Requests the current state of these tasks, or of all if the list is empty.
    Reconcile(Vec<ReconcileTask>),
    /// An ACCEPT with offer operations, which may also launch tasks.
    Operate {
        /// In the order sent. A malformed id is an `Err`.
        offers: Vec<Result<OfferId, Arc<str>>>,
        /// In order.
        steps: Vec<Step>,
        /// Apply to the unused resources.
        filters: Filters,
    },
    /// The status of an operation was received.
    AcknowledgeOperation {
        /// As sent.
        operation: Arc<str>,
        /// The UUID of the acknowledged update.
        update: UpdateId,
    },
    /// Requests the current state of these operations, or of all if the list is empty.
    ReconcileOperations(Vec<ReconcileOperation>),
    /// UPDATE_FRAMEWORK.
    Update(Box<FrameworkUpdate>),
    /// Accepts or declines inverse offers.
    AnswerInverse {
        /// Unknown ones are ignored.
        offers: Vec<OfferId>,
        answer: InverseAnswer,
        /// How long further inverse offers are withheld.
        filters: Filters,
    },
    /// MESSAGE: sends data to an executor, with best-effort delivery.
    Words(AgentId, Said),
    /// Shuts down an executor and kills its tasks.
    Shutdown {
        /// The executor's agent.
        agent: AgentId,
        executor: ExecutorId,
    },
}

/// A framework's response to an inverse offer. It is only advisory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InverseAnswer {
    /// The framework will vacate the agent in time.
    Accept,
    /// The framework cannot or will not vacate the agent.
    Decline,
}

/// Replaces a framework's settings. Omitted ones are reset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkUpdate {
    /// Includes its id and its suppressed roles.
    pub info: FrameworkInfo,
    /// Select the agents that it receives offers from.
    pub constraints: OfferConstraints,
}

/// A call with its sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkCall {
    pub framework: FrameworkId,
    /// The subscription that the caller holds.
    pub stream: StreamId,
    pub call: Call,
}

/// The SUBSCRIBE call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscribe {
    pub info: FrameworkInfo,
    /// Generated by the master that will hold the stream.
    pub stream: StreamId,
}
