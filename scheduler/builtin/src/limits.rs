//! Bounds of the built-in schedulers.

use std::time::Duration;

/// Ended runs that are remembered; the oldest goes first. Ours.
pub const ENDED_RUNS: usize = 1_000;
/// Tasks of ended runs that are remembered, all together; the oldest run goes first. Ours.
pub const ENDED_SLOTS: u64 = 200_000;
/// Tasks placed by one plan; what is left waits for the next offers. Ours.
pub const PLACEMENTS_PER_PLAN: usize = 4_096;

/// Services that there may be. Ours.
pub const SERVICES: usize = 100_000;
/// Instances of all services together. Ours.
pub const SERVICE_INSTANCES: u64 = 1_000_000;
/// Versions of a service that are remembered. Source: Marathon, `zk_max_versions`.
pub const SERVICE_VERSIONS: usize = 50;
/// How long a replacement waits for an offer from the GROUP_BY group that the old instance leaves empty.
pub const BALANCE_WAIT: Duration = Duration::from_secs(10);
/// Failures of a new version that make a crash loop.
pub const CRASH_LOOP_FAILURES: u32 = 3;
/// How long after its deployment began a crash loop marks a version as failed.
pub const CRASH_LOOP_WINDOW: Duration = Duration::from_secs(300);
/// How long all instances of a failed version must serve before it counts as recovered.
pub const STABLE_UPTIME: Duration = Duration::from_secs(30);
/// How long the instances of a new service must serve before `--wait` succeeds.
pub const CREATION_WATCH: Duration = Duration::from_secs(2);
/// Groups of services that there may be. Ours.
pub const GROUPS: usize = 100_000;
/// Versions of everything that are remembered, by which groups are made what they were. Source: the same.
pub const ROOT_VERSIONS: usize = 50;
/// How long services wait for the known agents after a restore or a forced recovery. Ours.
pub const RECOVERY_HOLD: Duration = Duration::from_secs(60);
/// Jobs that there may be. Ours.
pub const JOBS: usize = 200_000;
/// Steps of one walk over a job's calendar; the next entry continues the walk. A step passes one time, or one hour
/// of a cron expression. Ours: more than the days since 1970.
pub const CALENDAR_STEPS: u32 = 200_000;
/// Runs of a job that are remembered. As many abandoned runs are remembered in addition. Ours.
pub const JOB_HISTORY: usize = 20;
/// How long they are remembered; the last of a job stays. Ours: a quarter of a year and a bit.
pub const JOB_HISTORY_AGE: Duration = Duration::from_secs(100 * 86_400);
/// Bytes of the end of each file that a run wrote which are kept. Ours.
pub const JOB_OUTPUT_BYTES: usize = 1_024;
/// Runs of all jobs together of which those are kept; the oldest go first. Ours: 20 MiB at most.
pub const JOB_OUTPUTS: usize = 10_000;
/// Runs that are over and whose files were not looked at so far; the oldest goes first, unread. Ours.
pub const JOB_UNREAD: usize = 10_000;
/// Runs of a job whose times statistics are made of. Ours.
pub const JOB_TIMES: usize = 100;
/// How long is waited for the word that a run is over whose task has ended. Ours.
pub const JOB_CALL: Duration = Duration::from_secs(86_400);
/// Runs of a job that are remembered of all agents together which run it by themselves; of each that are as many as of
/// any job. Ours.
pub const LOCAL_HISTORY: usize = 1_000;
/// How long a run that an agent began by itself may go on after the agent is to give its job up. Ours.
pub const PIN_GRACE: Duration = Duration::from_secs(86_400);
/// How long nothing is tried after an agent refused such a job, or lost it. Ours.
pub const PIN_AGAIN: Duration = Duration::from_secs(30);
/// How far ahead a time may be that an agent has taken: beyond that its clock is wrong, and what it takes for over is not.
/// Ours.
pub const CLOCK_AHEAD: Duration = Duration::from_secs(86_400);
/// How long such an agent has no jobs of its own. Ours.
pub const CLOCK_AGAIN: Duration = Duration::from_secs(600);
/// Agents that get or give up such a job with one entry; the rest follows. Ours.
pub const PINS_AT_ONCE: usize = 1_000;
/// Runs of a job that can wait for each other. Ours.
pub const JOB_RUNS: usize = 1_000;
/// How often a run may be begun elsewhere because its agent lost it. Ours.
pub const RUN_MOVES: u32 = 10;
/// How long a run is waited for whose agent cannot be reached. Ours.
pub const RUN_AWAY: Duration = Duration::from_secs(600);
/// Waves in which one parent of a job succeeded and another did not so far; the oldest goes first. Ours.
pub const WAVES: usize = 32;
/// How late a run may begin that counts as begun in time: as long as a new leader may need. Ours.
pub const ON_TIME: Duration = Duration::from_secs(5);
/// What waits to be told of jobs; the oldest goes first. Ours.
pub const LETTERS: usize = 10_000;
/// How late a run may begin before somebody is told. Ours.
pub const LATE: Duration = Duration::from_secs(60);
/// Deployments under way. Source: Marathon, `max_running_deployments`.
pub const DEPLOYMENTS: usize = 100;
/// Deployments that have ended and are remembered, with how; the oldest goes first. Ours.
pub const ENDED_DEPLOYMENTS: usize = 100;
/// A deployment is shown for that long at least. Ours: clients look for it right after they made it.
pub const DEPLOYMENT_SHOWN: Duration = Duration::from_secs(1);
/// How long an instance waits for a place before others end for it. Ours: what is free is offered within that.
pub const PREEMPTION_WAIT: Duration = Duration::from_secs(10);
/// How long what they had is kept for it from services of lower priority. Ours: longer than tasks take to end.
pub const PREEMPTION_HOLD: Duration = Duration::from_secs(120);
/// Services that room is looked for at once, which is done every second. Ours.
pub const PREEMPTION_LOOKS: usize = 20;
/// Templates of one task.
pub const TEMPLATES: usize = 32;
/// Bytes of all templates of one task, before they are rendered.
pub const TEMPLATE_BYTES: usize = 256 * 1024;
/// Init steps of one task.
pub const INIT_STEPS: usize = 32;
/// Bytes of all init steps of a task, and of its pre-stop hook. Quoted, they must fit into one argument of a shell.
pub const HOOK_BYTES: usize = 16 * 1024;
/// The longest `shutdown_delay` and the longest `pre_stop_timeout`.
pub const HOOK_WAIT: Duration = Duration::from_secs(3600);
/// The default of `pre_stop_timeout`.
pub const PRE_STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of `shutdown_delay` for a service with a published port or a host name.
pub const SHUTDOWN_DELAY: Duration = Duration::from_secs(2);
/// Parameters of one job.
pub const PARAMETERS: usize = 64;
/// Bytes of the values of all parameters of one run.
pub const PARAMETER_BYTES: usize = 64 * 1024;

// What the oldest of them needs of a service is the oldest that is remembered of it.
const _: () = assert!(ROOT_VERSIONS <= SERVICE_VERSIONS);
const _: () = assert!(JOB_HISTORY <= LOCAL_HISTORY);
const _: () = assert!(PLACEMENTS_PER_PLAN <= shoal_api::limits::TASKS_PER_ACCEPT);
