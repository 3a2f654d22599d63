//! What executors of frameworks say to the agent machine, and what they are told.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::executor::ExecutorUpdate;
use shoal_api::task::Assignment;
use shoal_api::{ExecutorId, FrameworkId, TaskId, UpdateId};

/// One request of an executor, numbered by the driver; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestNumber(pub u64);

/// A request of an executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorRequest {
    /// Its number; of a subscription it stands for the stream, too.
    pub number: RequestNumber,
    /// Whose executor it says to be.
    pub framework: FrameworkId,
    /// Which.
    pub executor: ExecutorId,
    /// What it wants.
    pub call: ExecutorCall,
}

/// What an executor wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecutorCall {
    /// To be told of its tasks from here on.
    Subscribe {
        /// Those that it knows, and of which no update was acknowledged.
        tasks: BTreeSet<TaskId>,
        /// Updates that were not acknowledged, in order.
        updates: Vec<ExecutorUpdate>,
    },
    /// That a task's state is told.
    Update(ExecutorUpdate),
    /// That its framework is told this.
    Say(Bytes),
    /// To be known to live.
    Heartbeat,
}

/// The answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutorAnswer {
    /// It is taken in.
    Accepted,
    /// The stream is open: [`crate::Output::ToExecutor`] follows.
    Subscribed,
    /// The agent does not know so far what it runs, or too much waits for its disk. It will soon be ready.
    Recovering,
    /// The agent runs nothing of that framework.
    UnknownFramework,
    /// The framework has no such executor here.
    UnknownExecutor,
    /// Only who is subscribed may say so.
    NotSubscribed,
}

/// What an executor is told on its stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecutorEvent {
    /// It is subscribed. With itself, as the agent was told to start it.
    Subscribed(Arc<Assignment>),
    /// Run this.
    Launch(Arc<Assignment>),
    /// Run these, which were launched as one.
    LaunchGroup {
        /// The executor itself, as the agent was told to start it.
        own: Arc<Assignment>,
        /// What to run.
        tasks: Vec<Arc<Assignment>>,
    },
    /// End this.
    Kill {
        /// Which.
        task: TaskId,
        /// Overrides the task's own.
        grace: Option<Duration>,
    },
    /// An update is on disk.
    Acknowledged {
        /// Of which task.
        task: TaskId,
        /// Which.
        update: UpdateId,
    },
    /// Its framework says something.
    Words(Bytes),
    /// End, with all that runs.
    Shutdown,
}
