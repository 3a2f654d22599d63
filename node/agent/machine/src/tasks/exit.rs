//! Maps the exit of a process to a terminal status update.

use shoal_api::task::Exit;
use shoal_api::{Reason, Source, TaskState, Timestamp};

use crate::checkpoint::StoredTask;
use crate::io::End;
use crate::status::{Draft, exit_message};
use crate::tasks::Runtime;

impl Runtime {
    /// The terminal update for an exit. The agent's own reason for a kill takes precedence over the exit status.
    pub fn exit_status(&self, stored: &StoredTask, end: &End, at: Timestamp) -> Draft {
        let killed = stored.is_killed() || self.kill.is_some();
        let by_agent = |state, reason, message: &str| {
            let draft = Draft::new(state, Source::Agent, at).with_reason(reason);
            match end {
                End::Exit(exit) | End::OutOfProcesses { exit, .. } => draft.with_exit(*exit),
                End::OutOfMemory { .. } | End::Unknown => draft,
            }
            .with_message(message)
        };
        let exited = |state, exit| {
            let draft = Draft::new(state, Source::Executor, at).with_exit(exit);
            draft.with_message(&exit_message::describe(exit))
        };
        if stored.preempted {
            let why = "the agent reclaimed the task's revocable resources";
            return by_agent(TaskState::Gone, Reason::ContainerPreempted, why);
        }
        if let Some((excess, why)) = &stored.exceeded {
            return by_agent(TaskState::Failed, excess.reason(), why);
        }
        match *end {
            End::Exit(exit) | End::OutOfProcesses { exit, .. } if stored.overdue => {
                exited(TaskState::Failed, exit).with_reason(Reason::MaxCompletionTimeReached)
            }
            // A task with a pending kill ends as KILLED, whatever stopped its process.
            End::Exit(exit) | End::OutOfProcesses { exit, .. } if killed => {
                exited(TaskState::Killed, exit)
            }
            End::OutOfMemory { .. } if killed => exited(TaskState::Killed, Exit::Signal(9)),
            End::Exit(exit @ Exit::Code(0)) => exited(TaskState::Finished, exit),
            End::Exit(exit) => {
                let failed = exited(TaskState::Failed, exit);
                match (exit, &self.advice) {
                    (Exit::Code(_), Some(advice)) => {
                        failed.with_message(&format!("{}; {advice}", exit_message::describe(exit)))
                    }
                    (Exit::Code(_) | Exit::Signal(_), _) => failed,
                }
            }
            End::OutOfProcesses { limit, exit } => exited(TaskState::Failed, exit)
                .with_message(&exit_message::out_of_processes(limit, exit)),
            End::OutOfMemory { limit, used } => by_agent(
                TaskState::Failed,
                Reason::ContainerLimitationMemory(exit_message::megabytes(used)),
                &exit_message::out_of_memory(limit, used),
            ),
            End::Unknown => by_agent(
                lost_state(killed),
                Reason::ExecutorTerminated,
                "the keeper that started the task's process is gone: its exit status is unknown",
            ),
        }
    }
}

/// The terminal state of a task whose exit status is unknown or does not count.
pub(crate) fn lost_state(is_killed: bool) -> TaskState {
    match is_killed {
        true => TaskState::Killed,
        false => TaskState::Failed,
    }
}
