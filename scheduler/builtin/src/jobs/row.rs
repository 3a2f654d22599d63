//! Rows of the ledger about jobs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::job::{JobName, JobSpec};
use shoal_api::task::Exit;
use shoal_api::{AgentId, TaskState, Timestamp};
use shoal_ledger::Row;

use super::local::{Beginning, Local, Pin};
use crate::limits::{JOB_TIMES, WAVES};

/// A job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    /// Never given twice; its runs are known by it.
    pub number: u64,
    /// What it is.
    pub spec: Arc<JobSpec>,
    /// When it was written: no time before that is anybody's fault.
    pub written: Timestamp,
    /// When it is due next; absent once all its times are over, and for jobs that wait for others.
    pub next: Option<Timestamp>,
    /// How many times are left; for ever where absent.
    pub left: Option<u32>,
    /// Runs that succeeded.
    pub successes: u32,
    /// Runs that failed, with all their attempts.
    pub errors: u32,
    /// The same, since the last that succeeded.
    pub errors_since: u32,
    /// When one succeeded last.
    pub last_success: Option<Timestamp>,
    /// When one failed last.
    pub last_error: Option<Timestamp>,
    /// The last of its times that is over: it had its run, or was left out.
    pub taken: Option<Timestamp>,
    /// From where agents begin, if they run it by themselves.
    pub beginning: Beginning,
}

/// What a job did before it was written, elsewhere perhaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// Runs that succeeded.
    pub successes: u32,
    /// Runs that failed.
    pub errors: u32,
    /// The same, since the last that succeeded.
    pub errors_since: u32,
    /// When one succeeded last.
    pub last_success: Option<Timestamp>,
    /// When one failed last.
    pub last_error: Option<Timestamp>,
}

/// Why there is a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// Its time had come.
    Time,
    /// The jobs that it waits for had succeeded.
    Parents,
    /// Somebody said so.
    Hand,
    /// Somebody had a time that was over made up for.
    Backfill,
}

impl Cause {
    /// For people.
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
    /// When it was due: the identity of a run, together with its job.
    pub due: Timestamp,
    /// From 0.
    pub attempt: u32,
    /// How often it was begun elsewhere because its agent lost it.
    pub moves: u32,
    /// Why there is it.
    pub cause: Cause,
    /// From then on it is too late to begin.
    pub until: Option<Timestamp>,
    /// Appended to the command.
    pub arguments: Option<Arc<str>>,
    /// Where it stands.
    pub stage: Stage,
    /// What it says that it has worked off.
    pub elements: u64,
    /// It is no run, but that by which an agent has the job.
    pub pin: Option<Pin>,
}

impl RunRow {
    /// Whether another run of its job has to wait for it. One that nobody hears of holds up none.
    pub fn is_in_the_way(&self) -> bool {
        let Stage::Placed { state, .. } = &self.stage else {
            return self.stage != Stage::Behind;
        };
        *state != TaskState::Unreachable
    }

    /// From when on it was to run: when it was due, or was sent to its agent if that time only says what it is for.
    pub fn since(&self) -> Timestamp {
        match (self.cause, &self.stage) {
            (Cause::Parents | Cause::Backfill, Stage::Placed { staged, .. }) => *staged,
            (Cause::Parents | Cause::Backfill, Stage::Paused | Stage::Behind | Stage::Waiting)
            | (Cause::Time | Cause::Hand, _) => self.due,
        }
    }
}

/// Where a run stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The next attempt is not due.
    Paused,
    /// The run before it has not ended.
    Behind,
    /// It has no task so far.
    Waiting,
    /// It has one.
    Placed {
        /// Where.
        agent: AgentId,
        /// The same, for people.
        host: Arc<str>,
        /// When.
        staged: Timestamp,
        /// When its agent saw it begin.
        started: Option<Timestamp>,
        /// What the agent says.
        state: TaskState,
    },
}

/// What became of one time, or of one attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRow {
    /// When it was due.
    pub due: Timestamp,
    /// Times after it to which the same happened, and the last of them.
    pub more: Option<(u32, Timestamp)>,
    /// From 0.
    pub attempt: u32,
    /// Why there was it.
    pub cause: Cause,
    /// Where it ran; absent if it did not.
    pub place: Option<Place>,
    /// When this became known.
    pub ended: Timestamp,
    /// How its process ended.
    pub exit: Option<Exit>,
    /// How.
    pub fate: Fate,
    /// For people.
    pub message: Arc<str>,
    /// What it said that it had worked off.
    pub elements: u64,
    /// Of what an agent began or left out by itself.
    pub local: Option<Local>,
}

impl EndedRow {
    /// From when on it was to run: when it was due, or was sent to its agent if that time only says what it was for.
    pub fn since(&self) -> Timestamp {
        match (self.cause, &self.place) {
            (Cause::Parents | Cause::Backfill, Some(place)) => place.staged,
            (Cause::Time | Cause::Hand, _) | (Cause::Parents | Cause::Backfill, None) => self.due,
        }
    }
}

/// Where a run was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// On which agent.
    pub agent: AgentId,
    /// The same, for people.
    pub host: Arc<str>,
    /// When it was sent there.
    pub staged: Timestamp,
    /// When it began.
    pub started: Option<Timestamp>,
}

/// What became of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// It succeeded.
    Succeeded,
    /// It failed.
    Failed,
    /// Somebody ended it.
    Killed,
    /// It should have begun, and could not.
    Missed,
    /// It was left out, as the job says.
    Skipped,
    /// Its agent was not heard of: it was begun elsewhere.
    Moved,
    /// Its agent was not heard of, and nobody knows how it ended.
    Lost,
}

impl Fate {
    /// For people.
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

/// The end of what a run wrote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputRow {
    /// To standard output.
    pub stdout: Tail,
    /// To standard error.
    pub stderr: Tail,
}

/// The end of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// Bytes that the whole file has.
    pub size: u64,
    /// The last of them, as text.
    pub text: Arc<str>,
}

/// How long runs of a job took that succeeded, since it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TookRow {
    /// How many there were.
    pub count: u64,
    /// The last of them, in milliseconds, newest last.
    pub millis: Vec<u32>,
}

impl TookRow {
    /// One more run succeeded.
    pub fn add(&mut self, millis: u32) {
        self.count = self.count.saturating_add(1);
        if self.millis.len() >= JOB_TIMES {
            self.millis.remove(0);
        }
        self.millis.push(millis);
    }
}

/// Which job has a number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named(pub JobName);

/// A row that says all by being there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark;

/// A counter's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count(pub u64);

/// Waves in which a parent succeeded and the job that waits for it has not run, newest last. A wave is a time of the job
/// with which it began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waves(pub Vec<Timestamp>);

impl Waves {
    /// The parent succeeded in one.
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
