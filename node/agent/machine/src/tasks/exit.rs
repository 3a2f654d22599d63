//! Maps the exit of a process to a terminal status update.

use shoal_api::task::Exit;
use shoal_api::{Reason, Source, TaskState, Timestamp};

use crate::checkpoint::Standing;
use crate::io::End;
use crate::status::{Minted, exit_message};
use crate::tasks::Runtime;

impl Runtime {
    /// The terminal update for an exit. The agent's own reason for a kill takes precedence over the exit status.
    pub fn exit_status(&self, standing: &Standing, end: &End, at: Timestamp) -> Minted {
        let killed = standing.is_killed() || self.kill.is_some();
        let by_agent = |state, reason, message: &str| {
            let minted = Minted::of(state, Source::Agent, at).because(reason);
            match end {
                End::Exit(exit) | End::OutOfProcesses { exit, .. } => minted.exiting(*exit),
                End::OutOfMemory { .. } | End::Unknown => minted,
            }
            .saying(message)
        };
        let exited = |state, exit| {
            let minted = Minted::of(state, Source::Executor, at).exiting(exit);
            minted.saying(&exit_message::describe(exit))
        };
        if standing.preempted {
            let why = "the agent reclaimed the task's revocable resources";
            return by_agent(TaskState::Gone, Reason::ContainerPreempted, why);
        }
        if let Some((excess, why)) = &standing.exceeded {
            return by_agent(TaskState::Failed, excess.reason(), why);
        }
        match *end {
            End::Exit(exit) | End::OutOfProcesses { exit, .. } if standing.overdue => {
                exited(TaskState::Failed, exit).because(Reason::MaxCompletionTimeReached)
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
                        failed.saying(&format!("{}; {advice}", exit_message::describe(exit)))
                    }
                    (Exit::Code(_) | Exit::Signal(_), _) => failed,
                }
            }
            End::OutOfProcesses { limit, exit } => {
                exited(TaskState::Failed, exit).saying(&exit_message::out_of_processes(limit, exit))
            }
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
