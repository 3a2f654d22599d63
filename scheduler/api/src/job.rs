//! Jobs: tasks that run to their end, at times, after others, or when somebody says so.
//!
//! What lives here is what a scheduler must understand of a job. The rest of its definition is kept in the words that
//! it was written in.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::id::{IdError, TaskId};
use crate::secret::Secret;
use crate::service::{Backoff, TaskTemplate};
use crate::time::Timestamp;

/// What is said of a run that was ended for its [`JobSpec::limit`].
pub const OVERDUE: &str = "it ran for longer than its maxCompletionTime";

/// The id of the built-in framework that runs jobs.
pub const FRAMEWORK_ID: &str = "shoal-jobs";

/// A job's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Arc<str>", into = "Arc<str>")]
pub struct JobName(Arc<str>);

impl JobName {
    /// Bytes in it, so that its tasks' ids stay within their bound. Ours.
    pub const BYTES: usize = crate::limits::JOB_NAME_BYTES;

    /// Reads one. Source: Chronos, version 2; version 3 takes no spaces and no `#`.
    ///
    /// # Errors
    /// What is wrong with it, for people.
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

    /// The name.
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

/// One run of a job, one attempt of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobRunId {
    /// The job's number, which is never given twice.
    pub job: u64,
    /// From 1.
    pub number: u64,
}

impl JobRunId {
    /// The id of its task, in the form of Chronos: when it was due in milliseconds, the attempt, the job.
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

/// What a job wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// What each run is.
    pub task: TaskTemplate,
    /// When it runs.
    pub trigger: Trigger,
    /// Further attempts after a failure.
    pub retries: u32,
    /// Between them.
    pub retry_wait: Backoff,
    /// How late a run may begin; as late as the next one is due where absent.
    pub lateness: Option<Duration>,
    /// Which of the times that went by without a master are made up for.
    pub catch_up: CatchUp,
    /// What becomes of a run that is due while another one is there.
    pub overlap: Overlap,
    /// What becomes of a run that nobody hears of.
    pub delivery: Delivery,
    /// For how long a run may go on.
    pub limit: Option<Duration>,
    /// What a failure is for jobs that wait for this one.
    pub failure: Failure,
    /// Whether it comes before others.
    pub urgency: Urgency,
    /// Whether it runs at all.
    pub switch: Switch,
    /// What somebody is to be told of.
    pub news: Vec<News>,
    /// All of it, in the words that it was written in.
    pub definition: Bytes,
    /// Caches the decoded `definition`.
    #[serde(skip)]
    pub decoded: crate::memo::Memo,
    /// When a run of it is over.
    pub completion: Completion,
    /// The URIs of its task of which agents may keep what they fetch.
    pub kept_uris: Vec<Arc<str>>,
    /// What its agent knows and no master does.
    pub secrets: Vec<Secret>,
    /// What an agent does that runs it by itself and does not trust its own clock.
    pub untrusted_clock: UntrustedClock,
}

/// When a job runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// At times.
    Schedule(Schedule),
    /// Once all of these have succeeded again.
    Parents(Vec<JobName>),
}

/// Times that repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The first. A start that was written is a whole millisecond, and an empty start never is; see
    /// [`Schedule::has_empty_start`].
    pub first: Timestamp,
    /// So many in all; for ever where absent.
    pub times: Option<u32>,
    /// By whose calendar; a name of the time zone database.
    pub zone: Arc<str>,
    /// How the next follows from one.
    pub step: Step,
    /// What becomes of times that clocks skip or repeat.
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

/// What becomes of times on a clock on the wall when it is put forward or back. Periods that are exact know neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clocks {
    /// Of those in an hour that it skips.
    pub skipped: SkippedHour,
    /// Of those in an hour that it repeats.
    pub repeated: RepeatedHour,
}

/// What becomes of a time that no clock on the wall shows that day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkippedHour {
    /// It comes as much later as the clock was put forward.
    #[default]
    Run,
    /// It does not come.
    Skip,
}

/// What becomes of a time that a clock on the wall shows twice that day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepeatedHour {
    /// It comes the first time.
    #[default]
    Once,
    /// It comes both times.
    Twice,
}

/// How the next time follows from one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// By a period: its parts are added in the calendar of the zone, so that a day is a day when clocks change.
    Period {
        /// Of the calendar; a year has twelve.
        months: u32,
        /// Of the calendar.
        days: u32,
        /// The rest, exactly.
        nanos: u64,
    },
    /// By an expression of cron.
    Cron(Arc<str>),
    /// A period of days or months whose start was written in an hour that clocks skip. Later times return to the
    /// hour that was written. From format level 2.
    PeriodFromGap {
        /// Calendar months.
        months: u32,
        /// Calendar days.
        days: u32,
        /// The exact remainder of the period.
        nanos: u64,
        /// How far the local time of `first` is after the written one.
        gap_seconds: u32,
    },
}

/// What becomes of a run that is due while another one of its job is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    /// It is left out.
    Skip,
    /// It begins once the other has ended.
    Queue,
    /// The other is ended, then it begins.
    Replace,
    /// It runs beside the other.
    Allow,
}

/// Which of the times that went by without a master are made up for, of those that may still begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// None: what was not begun in time is left out.
    None,
    /// The last.
    Last,
    /// All.
    All,
}

/// What becomes of a run whose agent is not heard of. Nobody can know whether it goes on there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// One that was not seen to begin is begun elsewhere, and ended where it was, should it have begun; one that was
    /// seen to begin is waited for.
    Once,
    /// It is waited for, whatever that costs.
    AtMostOnce,
    /// It is begun elsewhere.
    AtLeastOnce,
    /// Each agent that its constraints allow runs it by itself, also while it reaches no master
    /// ([`crate::local`]). What is ordered by hand is run as by `Once`.
    Local,
}

/// What an agent does with a job of its own while its clock is before the last time that it knows of, or far from
/// those of other members. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UntrustedClock {
    /// It goes on by the best time that it has: that of the others, or the last that it knew and what has passed since.
    #[default]
    Run,
    /// It begins no run.
    Hold,
}

/// When a run is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Completion {
    /// When its task is.
    Task,
    /// When somebody says so, unless its task fails before.
    Call,
}

/// What a failure is for jobs that wait for this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// They do not run.
    Hard,
    /// They run all the same.
    Soft,
}

/// Whether a job comes before others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Urgency {
    /// It does.
    High,
    /// It does not.
    Normal,
}

/// Whether a job runs at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Switch {
    /// It does.
    On,
    /// It is kept, and does not.
    Off,
}

/// What somebody may want to be told of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum News {
    /// A run failed, with all its attempts, or was lost.
    Failure,
    /// A run succeeded.
    Completion,
    /// A run could not begin in time, or began more than a minute late.
    Lateness,
    /// A run succeeded after others had failed.
    Recovery,
    /// The job has had all its times.
    Disabled,
    /// The job was removed.
    Removed,
}

impl News {
    /// All of them.
    pub const ALL: [News; 6] = [
        News::Failure,
        News::Completion,
        News::Lateness,
        News::Recovery,
        News::Disabled,
        News::Removed,
    ];

    /// What is told of a job that does not say. Source: Chronos, facts 7.
    pub const USUAL: [News; 3] = [News::Failure, News::Disabled, News::Removed];

    /// Its name.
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

/// Why jobs are not changed. Nothing was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum JobRefusal {
    /// There is no such job.
    #[error("job '{0}' does not exist")]
    NotFound(JobName),
    /// It waits for jobs that are not there.
    #[error("job '{job}' does not have all parents defined: '{parent}' is missing")]
    NoParent {
        /// Which.
        job: JobName,
        /// For which.
        parent: JobName,
    },
    /// Jobs wait for each other: each of these runs after the one before it, and the last is the first.
    #[error("job '{}' would depend on itself: {}", .0[0], chain(.0))]
    Cycle(Vec<JobName>),
    /// There are too many.
    #[error("there are {0} jobs already, which is the limit")]
    TooMany(u64),
    /// So many runs of one job cannot wait.
    #[error("at most {most} runs of job '{job}' can be queued; backfill a shorter period")]
    TooManyRuns {
        /// Which.
        job: JobName,
        /// How many can.
        most: u64,
    },
    /// A run that is meant has ended, or never was.
    #[error("job '{0}' has no active run with that id")]
    NoRun(JobName),
    /// Nobody but its task says when a run is over.
    #[error("job '{0}' is not async: a run completes when its task exits")]
    NotCalled(JobName),
    /// A job that agents run by themselves has no one run that others could wait for.
    #[error("job '{child}' cannot depend on '{parent}', whose delivery is 'local'")]
    LocalParent {
        /// For which.
        parent: JobName,
        /// Which.
        child: JobName,
    },
}

fn chain(jobs: &[JobName]) -> String {
    let names: Vec<&str> = jobs.iter().map(JobName::as_str).collect();
    names.join(" -> ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_known_by_its_task() {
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
