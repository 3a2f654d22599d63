//! The requests and responses of the job routes. States are strings, so that a newer master can add some.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;

/// The body of `POST /shoal/v1/jobs/{job}/run`. At most one of `arguments` and `argv` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunJob {
    /// Text that is appended to the command. A shell interprets it, if the job has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// Arguments that reach the command unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
    /// Values of the job's parameters, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, String>,
}

/// The body of `POST /shoal/v1/jobs/{job}/rerun`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RerunJob {
    /// The scheduled time to repeat. The default is the last unsuccessful one.
    pub due: Option<f64>,
}

/// The body of `POST /shoal/v1/jobs/{job}/backfill`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackfillJob {
    /// The start of the range.
    pub from: f64,
    /// The end of the range, inclusive.
    pub to: f64,
    /// Whether to include the times that have a successful or unfinished run.
    #[serde(default)]
    pub all: bool,
}

/// The response of the routes that change one job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Ordered {
    /// The due times of the runs that were queued, in seconds since 1970.
    pub times: Vec<f64>,
    /// The number of the run that `run` queued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    /// The side effects of a removal, a rerun or a backfill.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// A page of jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobList {
    /// Ordered by name.
    pub jobs: Vec<ListedJob>,
    /// Whether all jobs are paused.
    pub paused: bool,
    /// The number of matching jobs.
    #[serde(default)]
    pub total: usize,
    /// The master's clock, which is the middle of each timeline. Present with `window`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<f64>,
}

/// A job in a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListedJob {
    /// Its state and counters.
    #[serde(flatten)]
    pub job: JobInfo,
    /// Present with `window`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<JobTimeline>,
}

/// The state and the counters of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobInfo {
    /// The job name.
    pub name: String,
    /// `running`, `pending`, `failing`, `disabled`, `paused`, `scheduled` or `idle`.
    #[serde(default)]
    pub state: String,
    /// The site whose agents run it.
    pub site: Option<String>,
    /// Whether its schedule or its parents start runs.
    pub enabled: bool,
    /// Null for a job with parents.
    pub schedule: Option<JobSchedule>,
    /// The jobs after which it runs.
    pub parents: Vec<String>,
    /// Its next scheduled time, even if it is disabled.
    pub next: Option<f64>,
    /// The remaining repetitions. Null if they are unlimited.
    pub left: Option<u32>,
    /// The number of runs that are on an agent.
    pub running: usize,
    /// The number of runs that succeeded.
    pub successes: u32,
    /// The number of runs that failed in all their attempts.
    pub errors: u32,
    /// The outcome of the last run or scheduled time.
    pub last: Option<String>,
    /// Its remaining schedule, queue and result. Absent before release 0.4.0.
    pub details: Option<JobDetails>,
}

/// The remaining schedule, the queue and the result of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobDetails {
    /// Its schedule from the next time on, with the remaining repetitions. Null for a job with parents.
    pub remaining: Option<String>,
    /// Whether its `delivery` is `local`.
    pub local: bool,
    /// The number of runs that wait for resources or for an earlier run.
    pub queued: usize,
    /// `success` or `failure`, whichever was counted last, or else `fresh`.
    pub result: String,
}

/// A schedule as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobSchedule {
    /// A cron expression or an ISO 8601 interval. One that begins with `R0/` has no times: the job runs on demand.
    pub expression: String,
    /// The name of its time zone. Empty for UTC.
    pub time_zone: String,
    /// Whether a time that daylight saving skips runs after the clock change.
    pub runs_skipped_hour: bool,
    /// Whether a time that daylight saving repeats runs twice.
    pub repeats_hour: bool,
}

/// The past and coming runs of a job within a window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobTimeline {
    /// At most 50 finished runs of the retained history, oldest first, then at most 50 unfinished ones.
    pub runs: Vec<JobRunSpan>,
    /// At most 50 scheduled times. Empty while the job is disabled or all jobs are paused.
    pub upcoming: Vec<f64>,
    /// Whether the window has more scheduled times than those.
    pub has_more: bool,
}

/// A run on a timeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobRunSpan {
    /// Its number in the history.
    pub number: u64,
    /// `pending`, `queued`, `retrying` or `running`, or how it ended, such as `succeeded`.
    pub status: String,
    /// When it started, or should have started.
    pub start: f64,
    /// Null until it has finished.
    pub end: Option<f64>,
}

/// A part of the dependency graph.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobGraph {
    /// At most 200 jobs. A parent is missing if it is outside this part or hidden from the caller.
    pub jobs: Vec<JobInfo>,
    /// The number of jobs that the graph would have without that limit.
    pub total: usize,
}

/// A job with its history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobHistory {
    /// Its state and counters.
    #[serde(flatten)]
    pub job: JobInfo,
    /// Whether all jobs are paused.
    pub paused: bool,
    /// Its next scheduled times.
    pub upcoming: Vec<f64>,
    /// The retained finished runs, oldest first, then the unfinished ones.
    pub runs: Vec<JobRun>,
    /// The durations of its last 100 successful runs.
    pub histogram: JobDurations,
    /// The agents that schedule it locally.
    pub agents: Vec<JobAgent>,
}

/// One attempt of a run, or consecutive scheduled times that did not run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobRun {
    /// Its number in the history.
    #[serde(default)]
    pub number: u64,
    /// The task id, if it has a task.
    pub task: Option<String>,
    /// The first scheduled time that it stands for.
    pub due: f64,
    /// The last such time.
    pub until: f64,
    /// The number of such times.
    pub times: u32,
    /// 0 for the first attempt.
    pub attempt: u32,
    /// `schedule`, `parents`, `hand` (manual) or `backfill`.
    pub cause: String,
    /// `succeeded`, `failed`, `killed`, `skipped`, `missed`, `moved` or `lost`. For an unfinished run, the state of its
    /// task or what it waits for.
    pub state: String,
    /// Like `state`, but `pending`, `queued`, `retrying` or `running` for an unfinished run.
    #[serde(default)]
    pub status: String,
    /// The host of its agent.
    pub host: Option<String>,
    /// When its process started.
    pub started: Option<f64>,
    /// Seconds from `due` to `started`. For the causes `parents` and `backfill`, they count from its placement.
    pub late: Option<f64>,
    /// When it finished.
    pub ended: Option<f64>,
    /// The exit code of its process.
    pub exit_code: Option<u8>,
    /// The signal that ended its process.
    pub signal: Option<u8>,
    /// Why it finished. May be empty.
    pub message: String,
    /// The number of processed elements that it reported.
    pub elements: u64,
    /// Whether another agent of the job's site ran the same time.
    #[serde(default)]
    pub duplicate: bool,
    /// For a locally scheduled run, when the definition that its agent used was written. Absent until it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<Option<f64>>,
    /// Null if it had no task. Absent until it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Option<JobRunOutput>>,
}

/// The ends of a run's logs, and where the whole logs are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobRunOutput {
    /// Null if it is not stored, or if the caller may not read sandboxes.
    pub stdout: Option<JobLogTail>,
    /// Null in the same cases.
    pub stderr: Option<JobLogTail>,
    /// The agent id.
    pub agent: String,
    /// The path of the sandbox for `/files/read`.
    pub sandbox: String,
}

/// The end of a log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobLogTail {
    /// The size of the whole log in bytes.
    pub size: u64,
    /// Its last KiB.
    pub end: String,
}

/// Durations of runs in seconds, with Chronos' field names. All are 0 without a successful run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobDurations {
    /// The number of successful runs since the job was written.
    pub count: u64,
    /// The mean.
    pub mean: f64,
    /// The median.
    pub median: f64,
    /// The 75th percentile.
    #[serde(rename = "75thPercentile")]
    pub p75: f64,
    /// The 95th percentile.
    #[serde(rename = "95thPercentile")]
    pub p95: f64,
    /// The 98th percentile.
    #[serde(rename = "98thPercentile")]
    pub p98: f64,
    /// The 99th percentile.
    #[serde(rename = "99thPercentile")]
    pub p99: f64,
}

/// An agent that schedules a job locally.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobAgent {
    /// The agent id.
    pub agent: String,
    /// Its host, if it has the job.
    pub host: Option<String>,
    /// The state of the task that holds the job, or why there is no such task.
    pub state: String,
    /// The last scheduled time that it reported.
    pub taken: Option<f64>,
    /// Its remaining repetitions. Null if they are unlimited.
    pub left: Option<u32>,
    /// Why it does not have the job.
    pub problem: Option<String>,
}
