//! Builds status updates.

use std::sync::Arc;

use shoal_api::task::Exit;
use shoal_api::{
    Reason, Source, StatusUpdate, TaskKey, TaskState, Timestamp, UpdateId, limits as words,
};

use crate::status::exit_message;

/// A status update that has no sequence number yet.
#[derive(Clone, Debug)]
pub(crate) struct Draft {
    state: TaskState,
    pub source: Source,
    at: Timestamp,
    reason: Option<Reason>,
    message: String,
    exit: Option<Exit>,
    id: Option<UpdateId>,
}

impl Draft {
    pub fn new(state: TaskState, source: Source, at: Timestamp) -> Draft {
        Draft {
            state,
            source,
            at,
            reason: None,
            message: String::new(),
            exit: None,
            id: None,
        }
    }

    /// The terminal update for the tasks of an executor that ended with `self`. `fault` is why the agent killed it.
    pub fn of_executor(&self, fault: Option<Reason>, at: Timestamp) -> Draft {
        let draft = |state, reason| Draft::new(state, Source::Agent, at).with_reason(reason);
        match (fault, self.reason) {
            (Some(fault @ Reason::ExecutorReregistrationTimeout), _) => {
                draft(TaskState::Gone, fault)
                    .with_message("Executor did not subscribe again after the agent had restarted")
            }
            (Some(fault), _) => {
                draft(TaskState::Failed, fault).with_message("Executor did not subscribe in time")
            }
            (
                None,
                Some(
                    reason @ (Reason::ContainerLaunchFailed
                    | Reason::ContainerLimitationMemory(_)
                    | Reason::ContainerLimitationDisk(_)
                    | Reason::ContainerLimitationPort(_)
                    | Reason::ContainerPreempted
                    | Reason::AgentRestarted),
                ),
            ) => draft(self.state, reason).with_message(&self.message),
            (None, _) => {
                let how = self.exit.map(exit_message::describe).unwrap_or_default();
                let how = match how.as_str() {
                    "" => "Executor terminated".to_owned(),
                    how => format!("Executor terminated: {how}"),
                };
                draft(TaskState::Failed, Reason::ExecutorTerminated).with_message(&how)
            }
        }
    }

    /// Keeps the id that the task's executor chose.
    pub fn with_id(mut self, id: UpdateId) -> Draft {
        self.id = Some(id);
        self
    }

    pub fn state(&self) -> TaskState {
        self.state
    }

    /// Whether a shutdown, a reboot or the end of a lease from the masters caused it.
    pub fn is_interruption(&self) -> bool {
        self.reason == Some(Reason::AgentRestarted)
    }

    /// Whether the process ended in any way but an exit with 0.
    pub fn is_process_failure(&self) -> bool {
        self.state != TaskState::Finished && self.exit != Some(Exit::Code(0))
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// Makes it a failure that is not the task's own.
    pub fn interrupted(mut self) -> Draft {
        (self.state, self.exit) = (TaskState::Failed, None);
        self.with_reason(Reason::AgentRestarted)
    }

    pub fn killed(mut self) -> Draft {
        self.state = TaskState::Killed;
        self
    }

    pub fn with_reason(mut self, reason: Reason) -> Draft {
        self.reason = Some(reason);
        self
    }

    pub fn with_message(mut self, message: &str) -> Draft {
        let end = message.floor_char_boundary(words::STATUS_MESSAGE_BYTES);
        self.message = message[..end].to_owned();
        self
    }

    pub fn with_exit(mut self, exit: Exit) -> Draft {
        self.exit = Some(exit);
        self
    }

    pub(super) fn numbered(self, task: &TaskKey, sequence: u64, id: UpdateId) -> StatusUpdate {
        StatusUpdate {
            task: task.clone(),
            sequence,
            id: self.id.unwrap_or(id),
            state: self.state,
            source: self.source,
            reason: self.reason,
            message: Arc::from(self.message),
            timestamp: self.at,
            exit: self.exit,
        }
    }
}
