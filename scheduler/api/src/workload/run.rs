//! One-off runs (`shoal run`): their definitions and the states of their tasks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::base::id::{AgentId, IdError, TaskId};
use crate::base::time::Timestamp;
use crate::resource::Resources;
use crate::workload::container::image::Image;
use crate::workload::task::{Command, Exit, TaskState};

/// A run's number, assigned by the ledger, from 1.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct RunId(pub u64);

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Identifies one task of a run. All tasks of a run have the same command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    pub run: RunId,
    /// From 0 to the run's count.
    pub number: u32,
}

impl Slot {
    /// The id of the slot's task: `NAME.RUN.SLOT`.
    ///
    /// # Errors
    /// [`IdError`] if the name makes no valid id.
    pub fn task_id(self, name: &str) -> Result<TaskId, IdError> {
        TaskId::new(&format!("{name}.{}.{}", self.run, self.number))
    }

    /// The slot that an id made by [`Slot::task_id`] names.
    pub fn of_task(task: &TaskId) -> Option<Slot> {
        let (rest, number) = task.as_str().rsplit_once('.')?;
        let (_, run) = rest.rsplit_once('.')?;
        Some(Slot {
            run: RunId(run.parse().ok()?),
            number: number.parse().ok()?,
        })
    }
}

/// The definition of a one-off run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSpec {
    /// A display name, and the prefix of its task ids.
    pub name: Arc<str>,
    pub command: Command,
    /// The last value of a name wins.
    pub environment: Vec<(Arc<str>, Arc<str>)>,
    /// What each task uses; never empty.
    pub resources: Resources,
    /// The default is the agent's user.
    pub user: Option<Arc<str>>,
    /// Between TERM and KILL.
    pub kill_grace: Option<Duration>,
    /// How many tasks, 1 to [`RunSpec::COUNT_MAX`].
    pub count: u32,
    /// Without an image, tasks use the host's file system.
    pub image: Option<Image>,
    /// Services with a higher priority may preempt its tasks, which are not restarted. With `None`, they are never
    /// preempted.
    pub priority: Option<i16>,
}

/// Why a run is not created. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum RunRefusal {
    /// The name makes no valid task id.
    #[error("run name '{0}' makes no valid task id")]
    BadName(Arc<str>),
    /// The count is out of range.
    #[error("run count {0} is out of range 1 to {max}", max = RunSpec::COUNT_MAX)]
    BadCount(u32),
    /// No resources are asked for.
    #[error("a run needs at least some cpus or memory")]
    NoResources,
    /// Too many runs are unfinished.
    #[error("this run plus the {0} unfinished tasks of other runs would exceed the limit of {max} tasks", max = RunSpec::ACTIVE_MAX)]
    TooMany(u64),
    #[error("run {0} does not exist")]
    NotFound(RunId),
}

impl RunSpec {
    /// The most tasks in one run. Ours.
    pub const COUNT_MAX: u32 = crate::limits::TASKS_PER_RUN;
    /// The most unfinished tasks of all runs together. Ours.
    pub const ACTIVE_MAX: u64 = crate::limits::ACTIVE_RUN_TASKS;
    /// The maximum length of a name, which keeps task ids within their limit. Ours.
    pub const NAME_BYTES: usize = crate::limits::RUN_NAME_BYTES;

    /// Validates the definition.
    ///
    /// # Errors
    /// The first problem found.
    pub fn check(&self) -> Result<(), RunRefusal> {
        if self.name.len() > RunSpec::NAME_BYTES
            || (Slot {
                run: RunId(1),
                number: 0,
            })
            .task_id(&self.name)
            .is_err()
        {
            return Err(RunRefusal::BadName(Arc::clone(&self.name)));
        }
        if self.count == 0 || self.count > RunSpec::COUNT_MAX {
            return Err(RunRefusal::BadCount(self.count));
        }
        if self.resources.is_empty() {
            return Err(RunRefusal::NoResources);
        }
        Ok(())
    }
}

/// The state of one task of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlotState {
    /// No offer was accepted for it yet.
    Waiting,
    /// The ledger has a task for it.
    Placed {
        agent: AgentId,
        /// Its latest state.
        state: TaskState,
    },
    /// It has ended.
    Ended {
        /// Where it ran, if it ran.
        agent: Option<AgentId>,
        state: TaskState,
        /// How its process ended, if it had one.
        exit: Option<Exit>,
        /// Human-readable. May be empty.
        message: Arc<str>,
        /// By the leader's wall clock.
        at: Timestamp,
    },
}
