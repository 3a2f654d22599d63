//! The inputs and outputs of a worker.

use std::sync::Arc;

use shoal_api::TaskKey;
use shoal_api::task::Assignment;

use crate::StreamId;
use crate::message::{Reply, Request};

/// An event on a worker's streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A placer opened a stream, and the shell has authorized its caller.
    Opened {
        /// The shell's number for it.
        stream: StreamId,
        /// The pin that the caller is authorized for. The worker closes the stream when another pin replaces it.
        pin: Arc<Assignment>,
        /// The caller's name. Only the same caller can query or cancel a task.
        caller: Arc<str>,
    },
    /// A message arrived.
    Message {
        /// Its stream.
        stream: StreamId,
        /// The message.
        message: Request,
    },
    /// A stream ended. Its reservations are dropped, and its tasks continue.
    Closed {
        /// The stream.
        stream: StreamId,
    },
}

/// An action for the worker's shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Sends a message. If it cannot be sent, the stream is broken.
    Send {
        /// The stream.
        stream: StreamId,
        /// The message.
        message: Reply,
        /// The task whose output the shell adds to a [`Reply::Finished`].
        output_of: Option<TaskKey>,
    },
    /// Closes a stream after the earlier messages. No [`Input::Closed`] is expected.
    Close {
        /// The stream.
        stream: StreamId,
    },
}

/// An action for the agent that contains the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Writes the task to disk, and then starts it.
    Launch(Arc<Assignment>),
    /// Kills the task.
    Kill(TaskKey),
    /// Removes a task that has ended.
    Forget(TaskKey),
    /// Ends a retired pin, which has no task left.
    Release(TaskKey),
}

/// The state of one pin of a lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneView {
    /// The lane's name.
    pub lane: Arc<str>,
    /// The pin, with the role and user of the lane's tasks.
    pub pin: Arc<Assignment>,
    /// Whether the pin is being killed. It then takes no new tasks, and the agent should not announce it.
    pub is_retired: bool,
    /// The number of slots.
    pub slots: u32,
    /// The slots that have a task.
    pub busy: u32,
    /// The batches that wait for a slot.
    pub queued: usize,
    /// Whether the queue has not moved for [`crate::limits::STUCK`].
    pub is_stuck: bool,
    /// The tasks accepted since the agent started.
    pub accepted: u64,
    /// The tasks that exited with code 0 since the agent started.
    pub succeeded: u64,
    /// The tasks with any other result since the agent started.
    pub failed: u64,
}
