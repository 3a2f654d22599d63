//! The row types of the jobs module.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::job::{JobName, JobRunId, JobSpec, Switch, Trigger};
use shoal_api::task::Exit;
use shoal_api::{AgentId, LaunchIndex, TaskState, Timestamp};
use shoal_ledger::Row;

use crate::limits::{JOB_TIMES, WAVES};

/// A job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    /// Never reused. Run ids contain it.
    pub number: u64,
    pub spec: Arc<JobSpec>,
    /// When the definition was written. Earlier times never count as missed.
    pub written: Timestamp,
    /// `None` if the schedule is exhausted, and for a dependent job.
    pub next: Option<Timestamp>,
    /// The remaining repetitions. `None` is unlimited.
    pub left: Option<u32>,
    /// Runs that succeeded.
    pub successes: u32,
    /// Runs that failed on their last attempt.
    pub errors: u32,
    /// Failures since the last success.
    pub errors_since: u32,
    pub last_success: Option<Timestamp>,
    pub last_error: Option<Timestamp>,
    /// The latest scheduled time that was run or skipped.
    pub taken: Option<Timestamp>,
    /// Where agents start the schedule of a local job.
    pub beginning: Beginning,
}

impl JobRow {
    /// The jobs that it depends on.
    pub fn parents(&self) -> &[JobName] {
        match &self.spec.trigger {
            Trigger::Parents(parents) => parents,
            Trigger::Schedule(_) => &[],
        }
    }

    pub(super) fn set_switch(&mut self, switch: Switch) {
        let spec = JobSpec::clone(&self.spec);
        self.spec = Arc::new(JobSpec { switch, ..spec });
    }

    pub(super) fn past(&self) -> Past {
        Past {
            successes: self.successes,
            errors: self.errors,
            errors_since: self.errors_since,
            last_success: self.last_success,
            last_error: self.last_error,
        }
    }
}

/// The counters that a definition carries, for example from a Chronos export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// Runs that succeeded.
    pub successes: u32,
    /// Runs that failed.
    pub errors: u32,
    /// Failures since the last success.
    pub errors_since: u32,
    pub last_success: Option<Timestamp>,
    pub last_error: Option<Timestamp>,
}

/// What triggered a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The schedule.
    Time,
    /// The success of the job's parents.
    Parents,
    /// A manual start.
    Hand,
    /// A backfill of a past time.
    Backfill,
}

impl Cause {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Time => "schedule",
            Cause::Parents => "parents",
            Cause::Hand => "hand",
            Cause::Backfill => "backfill",
        }
    }
}

/// A run that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRow {
    /// The scheduled time, which all attempts of a run share.
    pub due: Timestamp,
    /// From 0.
    pub attempt: u32,
    /// How often it was rescheduled after its agent lost it.
    pub moves: u32,
    pub cause: Cause,
    /// The start deadline.
    pub until: Option<Timestamp>,
    /// Appended to the command.
    pub arguments: Option<Arc<str>>,
    pub stage: Stage,
    /// The number of elements that it has reported as processed.
    pub elements: u64,
    /// Present if the row is the pin of a local job, and not a run.
    pub pin: Option<Pin>,
}

impl RunRow {
    /// A first attempt that waits for an offer.
    pub(super) fn new(due: Timestamp, cause: Cause) -> RunRow {
        RunRow {
            due,
            attempt: 0,
            moves: 0,
            cause,
            until: None,
            arguments: None,
            stage: Stage::Waiting,
            elements: 0,
            pin: None,
        }
    }

    pub fn place(&self) -> Option<Place> {
        match &self.stage {
            Stage::Placed {
                agent,
                host,
                staged,
                started,
                ..
            } => Some(Place {
                agent: *agent,
                host: Arc::clone(host),
                staged: *staged,
                started: *started,
            }),
            Stage::Paused | Stage::Behind | Stage::Waiting => None,
        }
    }

    pub(super) fn is_placed(&self) -> bool {
        matches!(self.stage, Stage::Placed { .. })
    }

    /// The state of its task, if it is placed.
    pub(super) fn task_state(&self) -> Option<TaskState> {
        match self.stage {
            Stage::Placed { state, .. } => Some(state),
            Stage::Paused | Stage::Behind | Stage::Waiting => None,
        }
    }

    /// Whether it blocks other runs of its job. An unreachable run does not.
    pub fn is_blocking(&self) -> bool {
        self.stage != Stage::Behind && self.task_state() != Some(TaskState::Unreachable)
    }

    /// Its nominal start: the due time, or the launch time for dependent and backfill runs, whose due time is only a
    /// label.
    pub fn since(&self) -> Timestamp {
        match (self.cause, &self.stage) {
            (Cause::Parents | Cause::Backfill, Stage::Placed { staged, .. }) => *staged,
            (Cause::Parents | Cause::Backfill, Stage::Paused | Stage::Behind | Stage::Waiting)
            | (Cause::Time | Cause::Hand, _) => self.due,
        }
    }
}

/// The state of an unfinished run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// In the backoff before a retry.
    Paused,
    /// Blocked by an earlier run.
    Behind,
    /// Queued for an offer.
    Waiting,
    /// Launched on an agent.
    Placed {
        agent: AgentId,
        /// The agent's hostname, for display.
        host: Arc<str>,
        /// The time of the launch.
        staged: Timestamp,
        /// The start time that the agent reported.
        started: Option<Timestamp>,
        /// The task's latest state.
        state: TaskState,
    },
}

/// A history row: the outcome of one attempt, or of times without a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRow {
    /// When it was due.
    pub due: Timestamp,
    /// The number of following times with the same outcome, and the last of them.
    pub more: Option<(u32, Timestamp)>,
    /// From 0.
    pub attempt: u32,
    pub cause: Cause,
    /// Where it ran; absent if it did not.
    pub place: Option<Place>,
    /// When this became known.
    pub ended: Timestamp,
    /// How its process ended.
    pub exit: Option<Exit>,
    pub fate: Fate,
    /// Human-readable.
    pub message: Arc<str>,
    /// The number of elements that it has reported as processed.
    pub elements: u64,
    /// Present if the agent of a local job reported it.
    pub local: Option<Local>,
}

/// A history row with its id.
pub(super) type Ended = (JobRunId, EndedRow);

impl EndedRow {
    /// Its nominal start: the due time, or the launch time for dependent and backfill runs, whose due time is only a
    /// label.
    pub fn since(&self) -> Timestamp {
        match (self.cause, &self.place) {
            (Cause::Parents | Cause::Backfill, Some(place)) => place.staged,
            (Cause::Time | Cause::Hand, _) | (Cause::Parents | Cause::Backfill, None) => self.due,
        }
    }
}

/// Marks a run row as the pin of a local job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    pub agent: AgentId,
    /// The version of the agent's definition; see [`JobRow::written`].
    pub written: Timestamp,
    /// Whether the pin is being killed.
    pub ends: bool,
}

/// Where agents start the schedule of a local job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beginning {
    /// When the schedule was written, which identifies its version.
    pub written: Timestamp,
    /// Agents skip the times up to this one: masters claimed them, or the job was suspended.
    pub taken: Option<Timestamp>,
}

/// The part of a history row that is specific to local jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Local {
    /// The version of the agent's definition; see [`JobRow::written`].
    pub written: Timestamp,
    /// The pin's number and the launch index of the run's task, if it had one.
    pub task: Option<(u64, LaunchIndex)>,
}

/// The placement of a finished run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub agent: AgentId,
    /// The agent's hostname, for display.
    pub host: Arc<str>,
    /// The time of the launch.
    pub staged: Timestamp,
    /// The start time that the agent reported.
    pub started: Option<Timestamp>,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    Succeeded,
    Failed,
    Killed,
    /// It could not start before its deadline.
    Missed,
    /// The job's policy skipped it.
    Skipped,
    /// It was interrupted or its agent was unreachable, so it was rescheduled.
    Moved,
    /// Its result is unknown.
    Lost,
}

impl Fate {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Fate::Succeeded => "succeeded",
            Fate::Failed => "failed",
            Fate::Killed => "killed",
            Fate::Missed => "missed",
            Fate::Skipped => "skipped",
            Fate::Moved => "moved",
            Fate::Lost => "lost",
        }
    }
}

/// The log tails of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputRow {
    pub stdout: Tail,
    pub stderr: Tail,
}

/// The end of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// The size of the whole file, in bytes.
    pub size: u64,
    /// Its last bytes.
    pub text: Arc<str>,
}

/// The durations of a job's successful runs since its definition was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TookRow {
    /// The total number of runs.
    pub count: u64,
    /// The most recent durations, newest last.
    pub millis: Vec<u32>,
}

impl TookRow {
    /// Adds a duration. At the limit, the oldest is evicted.
    pub fn add(&mut self, millis: u32) {
        self.count = self.count.saturating_add(1);
        if self.millis.len() >= JOB_TIMES {
            self.millis.remove(0);
        }
        self.millis.push(millis);
    }
}

/// A row of the index from job numbers to names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named(pub JobName);

/// The value of a table that is used as a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark;

/// A counter's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count(pub u64);

/// The waves in which a parent has succeeded and its child has not run yet, newest last. A wave is identified by the
/// due time of its root job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waves(pub Vec<Timestamp>);

impl Waves {
    /// Records a success. At the limit, the oldest wave is evicted.
    pub fn add(&mut self, wave: Timestamp) {
        if self.0.contains(&wave) {
            return;
        }
        if self.0.len() >= WAVES {
            self.0.remove(0);
        }
        self.0.push(wave);
    }
}

/// What the runs of a job ask of their agents beyond the job's spec. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Demands(pub Vec<shoal_api::task::Demand>);

impl Row for Demands {}
impl Row for JobRow {}
impl Row for RunRow {}
impl Row for EndedRow {}
impl Row for OutputRow {}
impl Row for TookRow {}
impl Row for Named {}
impl Row for Mark {}
impl Row for Count {}
impl Row for Waves {}
