//! Jobs that agents run by themselves, whether or not a master can be reached.
//!
//! An agent has such a job by a task, its *pin*. A pin has no process: it holds what one run needs, and ends only
//! when it is told to, or when the job has no more times. So the ledger counts what the job takes also while nobody
//! hears of the agent, and what keeps a task from being launched twice or lost keeps a pin from it. The runs are
//! known to their agent alone, which tells what became of each by an update of the pin.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::TaskKey;
use crate::job::{Completion, JobName, JobRunId, JobSpec, Overlap, Trigger};
use crate::task::{Demand, Exit, TaskSpec};
use crate::time::Timestamp;

/// What an agent knows of a job that it runs by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalJob {
    /// Its name.
    pub name: JobName,
    /// The pin, among the runs of the job.
    pub pin: JobRunId,
    /// When the definition was written, by which definitions are told apart.
    pub written: Timestamp,
    /// The definition, without the words that it was written in. What a run is the pin's own task says.
    pub spec: JobSpec,
    /// From where the agent goes on.
    pub progress: Progress,
}

impl TaskSpec {
    /// The job that its agent runs by itself, if it is the pin of one.
    pub fn local_job(&self) -> Option<&Arc<LocalJob>> {
        self.demands.iter().find_map(|demand| {
            let Demand::Pin(job) = demand else {
                return None;
            };
            Some(job)
        })
    }

    /// Which run of such a job it is, if it is one.
    pub fn local_run(&self) -> Option<&Arc<LocalRun>> {
        self.demands.iter().find_map(|demand| {
            let Demand::Run(run) = demand else {
                return None;
            };
            Some(run)
        })
    }
}

/// How far an agent is with a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Progress {
    /// Times up to this one are over: each had its run, or was left out. Absent before the first.
    pub taken: Option<Timestamp>,
    /// How many are left; for ever where absent.
    pub left: Option<u32>,
    /// What is tried again.
    pub again: Option<Again>,
}

impl Progress {
    /// So many further times are over, and this is the last of them.
    pub fn take(&mut self, times: &Times) {
        self.taken = Some(times.last);
        self.left = self.left.map(|left| left.saturating_sub(times.count));
    }
}

/// A further attempt after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Again {
    /// For which time.
    pub due: Timestamp,
    /// From 1.
    pub attempt: u32,
    /// Not before then.
    pub at: Timestamp,
}

/// One attempt for one time of such a job, as its agent keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRun {
    /// By which the agent has the job.
    pub pin: TaskKey,
    /// When it was due.
    pub due: Timestamp,
    /// From 0.
    pub attempt: u32,
    /// How far the agent is with the job once this has begun.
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

/// What became of one attempt, or of times that share a fate.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LocalReport {
    /// When the definition was written that the agent had.
    pub written: Timestamp,
    /// The run that is over; absent where there was none.
    pub run: Option<TaskKey>,
    /// When it was due.
    pub times: Times,
    /// From 0.
    pub attempt: u32,
    /// When its process began.
    pub started: Option<Timestamp>,
    /// How that ended.
    pub exit: Option<Exit>,
    /// What became of it.
    pub result: LocalResult,
    /// For people.
    pub message: Arc<str>,
    /// How far the agent is with the job after this.
    pub progress: Progress,
}

/// How an agent ends with a time of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LocalResult {
    /// The run succeeded.
    Succeeded,
    /// It failed.
    Failed,
    /// Somebody ended it.
    Killed,
    /// It should have begun, and could not.
    Missed,
    /// It was left out, as the job says.
    Skipped,
}

/// Times of a job that follow each other; at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Times {
    /// The first.
    pub first: Timestamp,
    /// The last.
    pub last: Timestamp,
    /// How many.
    pub count: u32,
}

impl Times {
    /// One time.
    pub fn of(at: Timestamp) -> Times {
        Times {
            first: at,
            last: at,
            count: 1,
        }
    }
}

/// What the calendar says of a job: what has come since an agent looked last, and what comes next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coming {
    /// Times that can or shall not begin any more, in order, and which of both.
    pub over: Vec<(Times, LocalResult)>,
    /// The one that may begin.
    pub at: Option<Timestamp>,
    /// The one after these; absent if that is all.
    pub next: Option<Timestamp>,
}

/// How an agent asks the calendar, which needs time zone data. The answer depends on the arguments alone; whatever is
/// due brings it on.
pub type Calendar = fn(&LocalJob, &Progress, Timestamp) -> Coming;

/// Looks whether agents can run a job by themselves.
///
/// # Errors
/// Why not, for people.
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
