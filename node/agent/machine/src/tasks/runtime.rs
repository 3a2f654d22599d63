//! One task's process as the agent knows it, and what that adds to its status updates.

use std::sync::Arc;

use shoal_api::check::Findings;
use shoal_api::network::{Attached, Joined};
use shoal_api::usage::{Measured, Used};
use shoal_api::{Source, TaskKey, TaskState, Timestamp};

use crate::checkpoint::{StoredTask, Ticket};
use crate::io::Io;
use crate::status::Draft;
use crate::store::Store;
use crate::tasks::{Held, Kill, Retries, Tasks};

/// The state of a task that is not checkpointed.
#[derive(Debug, Default)]
pub(crate) struct Runtime {
    pub stage: Stage,
    /// The record that must be on disk before the task starts.
    pub launched: Ticket,
    pub kill: Option<Kill>,
    pub post_start: Option<PostStart>,
    /// See [`StoredTask::is_hosted`].
    pub hosted: bool,
    /// The container networks that it has joined.
    pub networks: Vec<Joined>,
    /// See [`crate::Input::Advice`].
    pub advice: Option<Arc<str>>,
    /// The total usage of its last process, if that has exited and was measured.
    pub used: Option<Box<Used>>,
    pub held: Option<Box<Held>>,
    /// Set by the first exit that leads to a restart.
    pub retries: Option<Box<Retries>>,
    /// It is a standby that becomes idle when its process has stopped.
    pub is_standing_down: bool,
}

/// The state of a task's process. A hosted task is `Requested` until it is delivered to its executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Its launch is not on disk.
    #[default]
    Writing,
    /// It was recovered from the log, and the keeper has not reported it yet.
    Recovered,
    /// The keeper was asked to start it.
    Requested,
    Running,
    /// The task is held without a process, and may get another.
    Down,
    /// It is a standby without a process.
    Dormant,
    /// It does not run and never will.
    Ended,
}

/// The hooks of a process, until they have succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PostStart {
    /// They run in the process that started at this time.
    Running(Timestamp),
    /// The process is being stopped for this reason.
    Failed(Arc<str>),
}

impl Runtime {
    pub fn recovered(stored: &StoredTask) -> Runtime {
        let stage = match stored.is_ended() {
            true => Stage::Ended,
            false => Stage::Recovered,
        };
        Runtime {
            hosted: stored.is_hosted(),
            stage,
            ..Runtime::default()
        }
    }

    /// Its container networks. Only the latest update has them if it joined before the agent restarted.
    pub fn addresses<'a>(&'a self, stored: &'a StoredTask) -> &'a [Joined] {
        match stored.latest() {
            Some(latest) if self.networks.is_empty() => latest.source.networks(),
            Some(_) | None => &self.networks,
        }
    }
}

impl Tasks {
    /// Adds the check results and the addresses, which every update repeats once they are known.
    pub fn with_findings(&self, store: &Store, task: &TaskKey, source: Source) -> Source {
        let findings = match source {
            Source::Executor => store[task].findings(),
            Source::Checked(findings) => findings,
            Source::Master
            | Source::Agent
            | Source::Told(_)
            | Source::Attached(_)
            | Source::Ran(_)
            | Source::Measured(_)
            | Source::Process(_) => return source,
        };
        let networks = self[task].addresses(&store[task]);
        if !networks.is_empty() {
            let networks = networks.to_vec();
            return Source::Attached(Arc::new(Attached { findings, networks }));
        }
        match findings == Findings::default() {
            true => source,
            false => Source::Checked(findings),
        }
    }

    /// Adds the total usage to the source of a terminal update.
    pub fn with_usage(&self, task: &TaskKey, source: Source) -> Source {
        let Some(&used) = self[task].used.as_deref() else {
            return source;
        };
        let executor = match &source {
            Source::Agent => None,
            Source::Executor | Source::Checked(_) | Source::Attached(_) => Some(Attached {
                findings: source.findings(),
                networks: source.networks().to_vec(),
            }),
            Source::Master
            | Source::Told(_)
            | Source::Ran(_)
            | Source::Measured(_)
            | Source::Process(_) => {
                return source;
            }
        };
        Source::Measured(Arc::new(Measured { executor, used }))
    }

    /// The process has exited. Returns the task's end if a hook has caused that.
    pub fn end_post_start(
        &mut self,
        store: &Store,
        io: &mut Io,
        task: &TaskKey,
        at: Timestamp,
    ) -> Option<Draft> {
        match self[task].post_start.take()? {
            PostStart::Running(_) => {
                io.cancel(task);
                None
            }
            PostStart::Failed(_) if store[task].is_killed() => None,
            PostStart::Failed(why) => {
                Some(Draft::new(TaskState::Failed, Source::Executor, at).with_message(&why))
            }
        }
    }
}

impl Stage {
    pub fn may_have_process(self) -> bool {
        match self {
            Stage::Recovered | Stage::Requested | Stage::Running => true,
            Stage::Writing | Stage::Down | Stage::Dormant | Stage::Ended => false,
        }
    }
}
