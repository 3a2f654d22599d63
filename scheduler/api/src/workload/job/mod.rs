//! Jobs: tasks that run to completion, on a schedule, after other jobs or on request.
//!
//! These types hold what the scheduler needs. The rest of a definition is stored in its original format.

pub mod local;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::base::id::{IdError, TaskId};
use crate::base::time::Timestamp;
use crate::workload::service::{Backoff, TaskTemplate};
use crate::workload::task::secret::Secret;

/// The status message of a run that exceeded its [`JobSpec::limit`].
pub const OVERDUE: &str = "it ran for longer than its maxCompletionTime";

/// The id of the built-in framework that runs jobs.
pub const FRAMEWORK_ID: &str = "shoal-jobs";

/// A job's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Arc<str>", into = "Arc<str>")]
pub struct JobName(Arc<str>);

impl JobName {
    /// The maximum length, which keeps task ids within their limit. Ours.
    pub const BYTES: usize = crate::limits::JOB_NAME_BYTES;

    /// Validates a name. Source: Chronos 2; version 3 rejects spaces and `#`.
    ///
    /// # Errors
    /// A message for the user.
    pub fn new(name: &str) -> Result<JobName, String> {
        let plain = |c: char| c.is_alphanumeric() || " .#_-".contains(c);
        if name.is_empty() || name.len() > JobName::BYTES || !name.chars().all(plain) {
            let most = JobName::BYTES;
            return Err(format!(
                "the job's name is invalid. Allowed names: '[\\w\\s\\.#_-]+', at most {most} bytes"
            ));
        }
        Ok(JobName(Arc::from(name)))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<Arc<str>> for JobName {
    type Error = String;

    fn try_from(name: Arc<str>) -> Result<JobName, String> {
        JobName::new(&name)
    }
}

impl From<JobName> for Arc<str> {
    fn from(name: JobName) -> Arc<str> {
        name.0
    }
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies one attempt of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobRunId {
    /// The job's number, which is never reused.
    pub job: u64,
    /// From 1.
    pub number: u64,
}

impl JobRunId {
    /// Its task id, in Chronos' format: `ct:DUE_MILLIS:ATTEMPT:NAME:JOB.RUN`.
    ///
    /// # Errors
    /// [`IdError`] if the name is too long.
    pub fn task_id(self, job: &JobName, due: Timestamp, attempt: u32) -> Result<TaskId, IdError> {
        let millis = due.as_nanos().div_euclid(1_000_000);
        let JobRunId { job: of, number } = self;
        TaskId::new(&format!("ct:{millis}:{attempt}:{job}:{of}.{number}"))
    }

    /// The run that an id made by [`JobRunId::task_id`] names.
    pub fn parse(task: &str) -> Option<JobRunId> {
        let (_, last) = task.strip_prefix("ct:")?.rsplit_once(':')?;
        let (job, number) = last.split_once('.')?;
        Some(JobRunId {
            job: job.parse().ok()?,
            number: number.parse().ok()?,
        })
    }
}

/// The compiled definition of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    pub task: TaskTemplate,
    pub trigger: Trigger,
    /// Further attempts after a failure.
    pub retries: u32,
    /// The backoff between attempts.
    pub retry_wait: Backoff,
    /// How late a run may start. By default, until the next one is due.
    pub lateness: Option<Duration>,
    pub catch_up: CatchUp,
    pub overlap: Overlap,
    pub delivery: Delivery,
    /// The time limit of a run.
    pub limit: Option<Duration>,
    pub failure: Failure,
    pub urgency: Urgency,
    pub switch: Switch,
    /// The events that send a notification.
    pub news: Vec<News>,
    /// The whole definition, in its original format.
    pub definition: Bytes,
    /// Caches the decoded `definition`.
    #[serde(skip)]
    pub decoded: crate::memo::Memo,
    pub completion: Completion,
    /// The URIs that agents may keep in their fetcher cache.
    pub kept_uris: Vec<Arc<str>>,
    /// References only. The agent resolves their values.
    pub secrets: Vec<Secret>,
    pub untrusted_clock: UntrustedClock,
}

/// When a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// At scheduled times.
    Schedule(Schedule),
    /// After all of these jobs have succeeded.
    Parents(Vec<JobName>),
}

/// A recurrence rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The start. An explicit start is a whole millisecond, and an empty start never is; see
    /// [`Schedule::has_empty_start`].
    pub first: Timestamp,
    /// The number of repetitions. `None` is unlimited.
    pub times: Option<u32>,
    /// A name from the time zone database.
    pub zone: Arc<str>,
    pub step: Step,
    pub clocks: Clocks,
}

const NANOS_PER_MILLI: i64 = 1_000_000;

impl Schedule {
    /// The value of `first` for a start that was written.
    pub fn written_start(at: Timestamp) -> Timestamp {
        Timestamp::from_nanos(at.as_nanos() - at.as_nanos() % NANOS_PER_MILLI)
    }

    /// The value of `first` for an empty start, which means now.
    pub fn empty_start(now: Timestamp) -> Timestamp {
        Timestamp::from_nanos(now.as_nanos() + i64::from(Schedule::written_start(now) == now))
    }

    /// Whether the schedule was written without a start, as in `R//P1D`.
    ///
    /// The precision of `first` records this, because release 0.1 stored nothing but the clock's nanoseconds.
    pub fn has_empty_start(&self) -> bool {
        self.first != Schedule::written_start(self.first)
    }
}

/// How a schedule handles daylight saving transitions. Exact periods are unaffected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clocks {
    pub skipped: SkippedHour,
    pub repeated: RepeatedHour,
}

/// The policy for a local time that a transition skips.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkippedHour {
    /// The run is shifted by the length of the gap.
    #[default]
    Run,
    /// There is no run.
    Skip,
}

/// The policy for a local time that a transition repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepeatedHour {
    /// Runs at the first occurrence.
    #[default]
    Once,
    /// Runs at both occurrences.
    Twice,
}

/// How a schedule advances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Months and days are added in local time, so a daily job keeps its hour across daylight saving transitions.
    Period {
        /// Calendar months. A year counts as twelve.
        months: u32,
        /// Calendar days.
        days: u32,
        /// The hours, minutes and seconds of the period, as a fixed duration.
        nanos: u64,
    },
    /// A cron expression.
    Cron(Arc<str>),
    /// A period of days or months whose configured start falls in a daylight saving gap. Later times return to the
    /// configured hour. From format level 2.
    PeriodFromGap {
        /// Calendar months.
        months: u32,
        /// Calendar days.
        days: u32,
        /// The hours, minutes and seconds of the period, as a fixed duration.
        nanos: u64,
        /// How far the local time of `first` is after the configured start.
        gap_seconds: u32,
    },
}

/// The concurrency policy for a run that is due while another run of its job is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    /// The new run is skipped.
    Skip,
    /// The new run starts after the active one has ended.
    Queue,
    /// The active run is killed, then the new one starts.
    Replace,
    /// Both run concurrently.
    Allow,
}

/// Which times run after a period without a leader, among those still within their start deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// Late times are skipped.
    None,
    /// Only the latest time runs.
    Last,
    /// Every time runs.
    All,
}

/// The policy for a run whose agent is unreachable, and which may or may not still be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// If the start was not confirmed, the run is rescheduled and its first task is killed. Otherwise the scheduler
    /// waits for the agent.
    Once,
    /// The run is never rescheduled.
    AtMostOnce,
    /// The run is always rescheduled.
    AtLeastOnce,
    /// Every matching agent schedules the job itself, even without a master ([`crate::local`]). Manual runs follow
    /// `Once`.
    Local,
}

/// What an agent does with a local job while its clock is before the last time that it recorded, or far from other
/// members' clocks. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UntrustedClock {
    /// Continues with its best estimate: the other members' time, or the last recorded time plus the time elapsed
    /// since.
    #[default]
    Run,
    /// Starts no runs.
    Hold,
}

/// What completes a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Completion {
    /// The exit of its task.
    Task,
    /// A completion callback, unless the task fails first. Chronos calls such a job `async`.
    Call,
}

/// How a failure affects dependent jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// They do not run.
    Hard,
    /// They run as after a success.
    Soft,
}

/// A job's priority in the run queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Urgency {
    High,
    Normal,
}

/// Whether a job is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Switch {
    On,
    /// The definition is kept, but not scheduled.
    Off,
}

/// A job event that can send a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum News {
    /// A run failed on its last attempt, or was lost.
    Failure,
    /// A run succeeded.
    Completion,
    /// A run missed its start deadline, or started more than a minute late.
    Lateness,
    /// A run succeeded after others had failed.
    Recovery,
    /// The schedule has no repetitions left.
    Disabled,
    /// The job was removed.
    Removed,
}

impl News {
    pub const ALL: [News; 6] = [
        News::Failure,
        News::Completion,
        News::Lateness,
        News::Recovery,
        News::Disabled,
        News::Removed,
    ];

    /// The default events. Source: Chronos.
    pub const USUAL: [News; 3] = [News::Failure, News::Disabled, News::Removed];

    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            News::Failure => "failure",
            News::Completion => "completion",
            News::Lateness => "lateness",
            News::Recovery => "recovery",
            News::Disabled => "disabled",
            News::Removed => "removed",
        }
    }
}

/// Why a jobs command was refused. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum JobRefusal {
    #[error("job '{0}' does not exist")]
    NotFound(JobName),
    /// A parent job does not exist.
    #[error("job '{job}' does not have all parents defined: '{parent}' is missing")]
    NoParent { job: JobName, parent: JobName },
    /// A dependency cycle. Each job depends on the one before it, and the last equals the first.
    #[error("job '{}' would depend on itself: {}", .0[0], chain(.0))]
    Cycle(Vec<JobName>),
    #[error("there are {0} jobs already, which is the limit")]
    TooMany(u64),
    /// A backfill would exceed the limit of unfinished runs.
    #[error("at most {most} runs of job '{job}' can be queued; backfill a shorter period")]
    TooManyRuns {
        job: JobName,
        /// The limit.
        most: u64,
    },
    /// The run has ended, or never existed.
    #[error("job '{0}' has no active run with that id")]
    NoRun(JobName),
    /// The job does not use [`Completion::Call`].
    #[error("job '{0}' is not async: a run completes when its task exits")]
    NotCalled(JobName),
    /// A local job runs once per agent, so it has no single result to depend on.
    #[error("job '{child}' cannot depend on '{parent}', whose delivery is 'local'")]
    LocalParent { parent: JobName, child: JobName },
}

fn chain(jobs: &[JobName]) -> String {
    let names: Vec<&str> = jobs.iter().map(JobName::as_str).collect();
    names.join(" -> ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_id_round_trips_through_its_task_id() {
        let job = JobName::new("back up #1").unwrap();
        let id = JobRunId { job: 3, number: 14 };
        let task = id
            .task_id(&job, Timestamp::from_nanos(5_000_000_000), 2)
            .unwrap();
        assert_eq!(task.as_str(), "ct:5000:2:back up #1:3.14");
        assert_eq!(JobRunId::parse(task.as_str()), Some(id));
        for bad in ["a.1.2", "ct:", "ct:1:2:x:3"] {
            assert_eq!(JobRunId::parse(bad), None, "{bad}");
        }
        let longest = JobName::new(&"a".repeat(JobName::BYTES)).unwrap();
        let most = JobRunId {
            job: u64::MAX,
            number: u64::MAX,
        };
        assert!(
            most.task_id(&longest, Timestamp::from_nanos(i64::MAX), u32::MAX)
                .is_ok()
        );
        assert!(JobName::new("a/b").is_err() && JobName::new("").is_err());
    }
}
