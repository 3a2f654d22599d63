//! Local jobs, which agents schedule themselves, with or without a master.
//!
//! An agent holds a local job through a *pin*: a task without a process that reserves the resources of one run. It ends
//! only when it is killed or the schedule is exhausted. The ledger thus accounts for the job while the agent is
//! unreachable, and a pin, like any task, is neither lost nor launched twice. Only the agent tracks the runs. It
//! reports each result in a status update of the pin.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::TaskKey;
use crate::base::time::Timestamp;
use crate::workload::job::{Completion, JobName, JobRunId, JobSpec, Overlap, Trigger};
use crate::workload::task::demands::find_demand;
use crate::workload::task::{Demand, Exit, TaskSpec};

/// A local job, as its agent receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalJob {
    pub name: JobName,
    /// The pin's id. Pins are numbered like runs.
    pub pin: JobRunId,
    /// When the definition was written, which identifies its version.
    pub written: Timestamp,
    /// The definition without its source text. The pin's own task is the template of each run.
    pub spec: JobSpec,
    /// Where the agent resumes the schedule.
    pub progress: Progress,
}

impl TaskSpec {
    /// The local job, if this task is its pin.
    pub fn local_job(&self) -> Option<&Arc<LocalJob>> {
        find_demand!(self.demands, Pin)
    }

    /// The run, if this task belongs to a local job.
    pub fn local_run(&self) -> Option<&Arc<LocalRun>> {
        find_demand!(self.demands, Run)
    }
}

/// An agent's position in a job's schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Progress {
    /// The latest time that was run or skipped.
    pub taken: Option<Timestamp>,
    /// The remaining repetitions. `None` is unlimited.
    pub left: Option<u32>,
    /// The pending retry.
    pub again: Option<Again>,
}

impl Progress {
    /// Advances past `times`.
    pub fn take(&mut self, times: &Times) {
        self.taken = Some(times.last);
        self.left = self.left.map(|left| left.saturating_sub(times.count));
    }
}

/// A retry of a failed run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Again {
    /// The scheduled time of the run.
    pub due: Timestamp,
    /// From 1.
    pub attempt: u32,
    /// The end of the backoff.
    pub at: Timestamp,
}

/// One attempt of a local job's run, as its agent stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRun {
    /// The pin whose resources it uses.
    pub pin: TaskKey,
    /// The scheduled time of the run.
    pub due: Timestamp,
    /// From 0.
    pub attempt: u32,
    /// The agent's position after this attempt has started.
    pub progress: Progress,
}

/// The due time of a run that an operator starts at an agent: one nanosecond after a whole millisecond. The stored
/// types have no field for the cause, and retries keep this time.
pub fn manual_due(now: Timestamp) -> Timestamp {
    Timestamp::from_nanos(now.as_nanos().saturating_sub(1) / 1_000_000 * 1_000_000 + 1)
}

/// Whether a time is a [`manual_due`].
pub fn is_manual(due: Timestamp) -> bool {
    due == manual_due(due)
}

/// The result of one attempt, or of consecutive times that were missed or skipped.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LocalReport {
    /// The version of the agent's definition; see [`LocalJob::written`].
    pub written: Timestamp,
    /// The finished task, if there was one.
    pub run: Option<TaskKey>,
    /// The scheduled times that it covers.
    pub times: Times,
    /// From 0.
    pub attempt: u32,
    /// When its process started.
    pub started: Option<Timestamp>,
    pub exit: Option<Exit>,
    pub result: LocalResult,
    /// Human-readable.
    pub message: Arc<str>,
    /// The agent's position after these times.
    pub progress: Progress,
}

/// The outcome of a scheduled time on an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LocalResult {
    Succeeded,
    Failed,
    Killed,
    /// The run could not start before its deadline.
    Missed,
    /// The job's policy skipped the run.
    Skipped,
}

/// One or more consecutive times of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Times {
    pub first: Timestamp,
    pub last: Timestamp,
    pub count: u32,
}

impl Times {
    pub fn of(at: Timestamp) -> Times {
        Times {
            first: at,
            last: at,
            count: 1,
        }
    }
}

/// The times that have become due since an agent's last position, and the next one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coming {
    /// The missed and skipped times, in order.
    pub over: Vec<(Times, LocalResult)>,
    /// The time to run.
    pub at: Option<Timestamp>,
    /// `None` if the schedule is exhausted.
    pub next: Option<Timestamp>,
}

/// Evaluates a schedule. It is injected into the agent because it needs time zone data. The result depends only on the
/// arguments, and advances the schedule whenever a time is due.
pub type Calendar = fn(&LocalJob, &Progress, Timestamp) -> Coming;

/// Checks that a job can be a local job.
///
/// # Errors
/// A message for the user.
pub fn check(spec: &JobSpec) -> Result<(), &'static str> {
    if matches!(spec.trigger, Trigger::Parents(_)) {
        return Err(
            "a job whose delivery is 'local' needs a schedule: its agents cannot know when other jobs have succeeded",
        );
    }
    if spec.overlap == Overlap::Allow {
        return Err(
            "a job whose delivery is 'local' has resources for one run at a time on each agent: set overlap to \
             skip, queue or replace, and concurrent to false",
        );
    }
    match spec.completion {
        Completion::Task => Ok(()),
        Completion::Call => Err(
            "a job whose delivery is 'local' cannot be async: the completion call might not reach its agent",
        ),
    }
}
