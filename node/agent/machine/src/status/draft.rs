//! Builds status updates.

use std::sync::Arc;

use shoal_api::task::Exit;
use shoal_api::{
    Reason, Source, StatusUpdate, TaskKey, TaskState, Timestamp, UpdateId, limits as words,
};

use crate::status::exit_message;

/// A status update that has no sequence number yet.
#[derive(Clone, Debug)]
pub(crate) struct Minted {
    state: TaskState,
    pub source: Source,
    at: Timestamp,
    reason: Option<Reason>,
    message: String,
    exit: Option<Exit>,
    id: Option<UpdateId>,
}

impl Minted {
    pub fn of(state: TaskState, source: Source, at: Timestamp) -> Minted {
        Minted {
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
    pub fn of_executor(&self, fault: Option<Reason>, at: Timestamp) -> Minted {
        let minted = |state, reason| Minted::of(state, Source::Agent, at).because(reason);
        match (fault, self.reason) {
            (Some(fault @ Reason::ExecutorReregistrationTimeout), _) => {
                minted(TaskState::Gone, fault)
                    .saying("Executor did not subscribe again after the agent had restarted")
            }
            (Some(fault), _) => {
                minted(TaskState::Failed, fault).saying("Executor did not subscribe in time")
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
            ) => minted(self.state, reason).saying(&self.message),
            (None, _) => {
                let how = self.exit.map(exit_message::describe).unwrap_or_default();
                let how = match how.as_str() {
                    "" => "Executor terminated".to_owned(),
                    how => format!("Executor terminated: {how}"),
                };
                minted(TaskState::Failed, Reason::ExecutorTerminated).saying(&how)
            }
        }
    }

    /// Keeps the id that the task's executor chose.
    pub fn known_as(mut self, id: UpdateId) -> Minted {
        self.id = Some(id);
        self
    }

    pub fn state(&self) -> TaskState {
        self.state
    }

    /// Whether a shutdown or a reboot caused it.
    pub fn is_interruption(&self) -> bool {
        self.reason == Some(Reason::AgentRestarted)
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn killed(mut self) -> Minted {
        self.state = TaskState::Killed;
        self
    }

    pub fn because(mut self, reason: Reason) -> Minted {
        self.reason = Some(reason);
        self
    }

    pub fn saying(mut self, message: &str) -> Minted {
        let end = message.floor_char_boundary(words::STATUS_MESSAGE_BYTES);
        self.message = message[..end].to_owned();
        self
    }

    pub fn exiting(mut self, exit: Exit) -> Minted {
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
