//! The inputs and outputs of a placer.

use std::time::Duration;

use shoal_api::NodeId;

use crate::message::{Attempt, BatchId, Outcome, Reply, Request, Work};
use crate::{StreamId, limits};

/// Tasks that run the same command, and differ in `SHOAL_TASK_INDEX`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Must be random, and is never used again.
    pub id: BatchId,
    /// The number of tasks, from 1 to [`limits::BATCH_TASKS`].
    pub count: u32,
    /// What they run.
    pub work: Work,
    /// Batches with the same key prefer the same agents.
    pub key: Option<String>,
    /// How many more attempts a task gets if it does not succeed. This includes an unknown result.
    pub retries: u32,
    /// How long the batch may wait while none of its tasks runs. The remaining tasks are then not started.
    pub wait: Duration,
}

impl Batch {
    /// Checks the batch against the limits.
    ///
    /// # Errors
    /// Describes the problem.
    pub fn validate(&self) -> Result<(), String> {
        if !(1..=limits::BATCH_TASKS).contains(&self.count) {
            return Err(format!(
                "count must be between 1 and {}",
                limits::BATCH_TASKS
            ));
        }
        if self.retries > limits::RETRIES {
            return Err(format!("retries must be at most {}", limits::RETRIES));
        }
        self.work.validate()
    }
}

/// An event for a placer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The deadline has passed.
    Wake,
    /// The live agents that announce the lane. Replaces the previous list; tasks on other agents continue.
    Workers(Vec<NodeId>),
    /// Places a batch. [`Output::Refused`] follows, or one [`Output::Result`] per task and then [`Output::Done`].
    Submit(Batch),
    /// Drops the waiting tasks of a batch and kills the running ones. Their results still follow.
    Cancel(BatchId),
    /// A message arrived.
    Message {
        /// Its stream.
        stream: StreamId,
        /// The message.
        message: Reply,
    },
    /// A stream could not be opened, or it broke. The placer dials again if it needs the agent.
    Closed {
        /// The stream.
        stream: StreamId,
        /// The cause, for results.
        why: String,
    },
    /// The agent did not authenticate or authorize the caller. A batch that every agent rejects fails at once.
    Rejected {
        /// The stream, which is closed.
        stream: StreamId,
        /// The cause, for results.
        why: String,
    },
}

/// An action for the placer's shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Opens a stream. Messages follow at once: the shell queues them until the stream is open.
    Dial {
        /// Its number.
        stream: StreamId,
        /// The agent. It may have left [`Input::Workers`] while it still has tasks, so keep its last address.
        to: NodeId,
    },
    /// Sends a message. If it cannot be sent, the stream is broken.
    Send {
        /// The stream.
        stream: StreamId,
        /// The message.
        message: Request,
    },
    /// Closes a stream. No [`Input::Closed`] is expected.
    Close {
        /// The stream.
        stream: StreamId,
    },
    /// The batch was not accepted. Nothing else follows for it.
    Refused {
        /// The batch.
        batch: BatchId,
        /// The cause.
        refusal: Refusal,
    },
    /// The process of an attempt is running. A short task's result may arrive without this.
    Started {
        /// The attempt.
        attempt: Attempt,
        /// Its agent.
        node: NodeId,
    },
    /// An attempt failed, and the task gets another one.
    Retrying(TaskResult),
    /// The final result of a task.
    Result(TaskResult),
    /// Every task of the batch has its result.
    Done(BatchId),
}

/// Why a placer refuses a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// It fails [`Batch::validate`], or its id is in use.
    Invalid(String),
    /// The placer has [`limits::BATCHES`] unfinished batches.
    Full,
}

/// The result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskResult {
    /// The attempt.
    pub attempt: Attempt,
    /// The agent that it was bound to.
    pub node: Option<NodeId>,
    /// The time from the batch's submission until the attempt was bound or given up.
    pub waited: Duration,
    /// What happened.
    pub outcome: Outcome,
}
