//! The calls and events of Mesos' executor API, without their wire format.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::executor::ExecutorUpdate;
use shoal_api::task::Assignment;
use shoal_api::{ExecutorId, FrameworkId, TaskId, UpdateId};

/// Identifies an executor's request. The shell assigns it, and never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNumber(pub u64);

/// A request of an executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorRequest {
    /// For a subscription, it also identifies the event stream.
    pub number: RequestNumber,
    /// As claimed by the caller.
    pub framework: FrameworkId,
    pub executor: ExecutorId,
    pub call: ExecutorCall,
}

/// Source: Mesos, `executor::Call`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecutorCall {
    /// Opens the event stream.
    Subscribe {
        /// The tasks that it has received, and for which no update was acknowledged.
        tasks: BTreeSet<TaskId>,
        /// Updates that were not acknowledged, in order.
        updates: Vec<ExecutorUpdate>,
    },
    /// Reports a task's status.
    Update(ExecutorUpdate),
    /// A message for its framework.
    Message(Bytes),
    Heartbeat,
}

/// The answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutorAnswer {
    Accepted,
    /// The stream is open: [`crate::Output::ToExecutor`] follows.
    Subscribed,
    /// The agent is still recovering, or too many updates wait for its disk. The executor should retry.
    Recovering,
    /// The agent runs nothing of that framework.
    UnknownFramework,
    /// The framework has no such executor here.
    UnknownExecutor,
    /// The call requires a subscription.
    NotSubscribed,
}

/// Source: Mesos, `executor::Event`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecutorEvent {
    /// Carries the executor's own assignment.
    Subscribed(Arc<Assignment>),
    Launch(Arc<Assignment>),
    /// Starts a task group.
    LaunchGroup {
        /// The executor's own assignment.
        own: Arc<Assignment>,
        tasks: Vec<Arc<Assignment>>,
    },
    Kill {
        task: TaskId,
        /// Overrides the task's own.
        grace: Option<Duration>,
    },
    /// An update is on disk.
    Acknowledged {
        task: TaskId,
        update: UpdateId,
    },
    /// A message from its framework.
    Message(Bytes),
    /// The executor must kill its tasks and exit.
    Shutdown,
}
