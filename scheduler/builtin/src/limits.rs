//! Bounds of the built-in schedulers. "Ours" marks a value that is Shoal's own choice, not another system's.

use std::time::Duration;

/// Finished runs retained; at the limit, the oldest is evicted. Ours.
pub const ENDED_RUNS: usize = 1_000;
/// Tasks retained across all finished runs; at the limit, the oldest run is evicted. Ours.
pub const ENDED_SLOTS: u64 = 200_000;
/// Tasks placed by one plan; the rest wait for the next offers. Ours.
pub const PLACEMENTS_PER_PLAN: usize = 4_096;
/// Tasks of services that a plan may place for each of its offers, if that is more. Instances spread over the agents, so a
/// plan of fixed size would send fewer tasks to each agent of a larger cluster. Ours.
pub const PLACEMENTS_PER_OFFER: usize = 64;
/// The planning work of one task or one definition, where examining one offer counts as 1. Ours.
pub const PLACEMENT_WORK: usize = 16;
/// Further agents that a service with GROUP_BY compares after it has found a good one; the rest are not ranked. Ours.
pub const RANK_LOOKAHEAD: usize = 64;

/// Services in the cluster; more are refused. Ours.
pub const SERVICES: usize = 100_000;
/// Instances across all services; more are refused. Ours.
pub const SERVICE_INSTANCES: u64 = 1_000_000;
/// Versions retained per service. Source: Marathon, `zk_max_versions`.
pub const SERVICE_VERSIONS: usize = 50;
/// Agents whose failures one service remembers. More: the agent with the oldest failure is forgotten. Ours.
pub const FAILING_AGENTS: usize = 32;
/// How long after the last failure on an agent a service forgets them. Ours.
pub const FAILURE_MEMORY: Duration = Duration::from_secs(3_600);
/// How long a dependency outside the deployment may take to pass its check. Later, the failures of its dependents count. Ours.
pub const DEPENDENCY_START: Duration = Duration::from_secs(600);
/// The failure of an instance that ran for this long counts as the first on its agent. Ours.
pub const FAILURE_STABLE: Duration = Duration::from_secs(600);
/// How long a replacement waits for an offer from the GROUP_BY group that the old instance leaves empty.
pub const BALANCE_WAIT: Duration = Duration::from_secs(10);
/// Definitions whose writable layers are remembered for one index. More: the second oldest is forgotten.
pub const LAYERS_PER_INDEX: usize = 3;
/// Failures of a new version that make a crash loop.
pub const CRASH_LOOP_FAILURES: u32 = 3;
/// How long after its deployment began a crash loop marks a version as failed.
pub const CRASH_LOOP_WINDOW: Duration = Duration::from_secs(300);
/// How long all instances of a failed version must be healthy before it counts as recovered.
pub const STABLE_UPTIME: Duration = Duration::from_secs(30);
/// How long the instances of a new service must be healthy before `--wait` succeeds.
pub const CREATION_WATCH: Duration = Duration::from_secs(2);
/// Service groups in the cluster; more are refused. Ours.
pub const GROUPS: usize = 100_000;
/// Versions of the root group retained for group rollbacks. Source: Marathon, `zk_max_versions`.
pub const ROOT_VERSIONS: usize = 50;
/// How long services wait for the known agents after a restore or a forced recovery. Ours.
pub const RECOVERY_HOLD: Duration = Duration::from_secs(60);
/// How long new volumes then wait for the agents that the backup lacks. Ours: twice an agent's longest reconnect delay.
pub const RECOVERY_GRACE: Duration = Duration::from_secs(20);
/// Jobs in the cluster; more are refused. Ours.
pub const JOBS: usize = 200_000;
/// Runs retained per job. The same number of abandoned runs is retained in addition. Ours.
pub const JOB_HISTORY: usize = 20;
/// How long job runs are retained; the latest run of a job is always kept. Ours: a little over three months.
pub const JOB_HISTORY_AGE: Duration = Duration::from_secs(100 * 86_400);
/// Bytes retained from the end of each log file of a job run. Ours.
pub const JOB_OUTPUT_BYTES: usize = 1_024;
/// Runs across all jobs whose log tails are retained; at the limit, the oldest is evicted. Ours: 20 MiB at
/// most.
pub const JOB_OUTPUTS: usize = 10_000;
/// Finished runs whose log tails have not been collected yet; at the limit, the oldest is skipped. Ours.
pub const JOB_UNREAD: usize = 10_000;
/// Runs per job used for duration statistics. Ours.
pub const JOB_TIMES: usize = 100;
/// How long an asynchronous run waits for its completion callback after its task has finished; then the run
/// counts as lost. Ours.
pub const JOB_CALL: Duration = Duration::from_secs(86_400);
/// Runs retained per local job across all agents. [`JOB_HISTORY`] applies to each agent. Ours.
pub const LOCAL_HISTORY: usize = 1_000;
/// How long an active run of a local job may continue after the job is unassigned from the agent. Ours.
pub const PIN_GRACE: Duration = Duration::from_secs(86_400);
/// Delay before a local job is assigned again after the agent refused or lost it. Ours.
pub const PIN_AGAIN: Duration = Duration::from_secs(30);
/// How far in the future a scheduled time reported by an agent may be. Beyond this, the agent's clock counts
/// as wrong and its schedule is reset to the present. Ours.
pub const CLOCK_AHEAD: Duration = Duration::from_secs(86_400);
/// Delay before a local job is assigned again to an agent whose clock exceeded [`CLOCK_AHEAD`]. Ours.
pub const CLOCK_AGAIN: Duration = Duration::from_secs(600);
/// Agents to which a local job is assigned, or from which it is removed, in one ledger entry; the rest follow
/// in later entries. Ours.
pub const PINS_AT_ONCE: usize = 1_000;
/// Active and queued runs per job; further scheduled times are skipped. Ours.
pub const JOB_RUNS: usize = 1_000;
/// Times a run is rescheduled after its agent lost it; then the run fails. Ours.
pub const RUN_MOVES: u32 = 10;
/// How long a run waits for its unreachable agent before the run is abandoned. Ours.
pub const RUN_AWAY: Duration = Duration::from_secs(600);
/// Scheduled times for which a dependent job tracks that one parent has succeeded while another has not; at
/// the limit, the oldest is evicted. Ours.
pub const WAVES: usize = 32;
/// Queued job notifications; at the limit, the oldest is dropped. Ours.
pub const LETTERS: usize = 10_000;
/// How late a job run may start before a notification is sent. Ours.
pub const LATE: Duration = Duration::from_secs(60);
/// Concurrent deployments; more are refused. Source: Marathon, `max_running_deployments`.
pub const DEPLOYMENTS: usize = 100;
/// How a refusal names [`DEPLOYMENTS`]. Ours.
pub const RUNNING_DEPLOYMENTS: &str = "running deployments";
/// Finished deployments retained with their results; at the limit, the oldest is evicted. Ours.
pub const ENDED_DEPLOYMENTS: usize = 100;
/// Minimum time for which a deployment is listed. Ours: clients look it up right after they create it.
pub const DEPLOYMENT_SHOWN: Duration = Duration::from_secs(1);
/// How long an instance waits for placement before it preempts other tasks. Ours: free resources are offered
/// within this time.
pub const PREEMPTION_WAIT: Duration = Duration::from_secs(10);
/// How long resources freed by a preemption are withheld from services of lower priority. Ours: longer than
/// tasks take to stop.
pub const PREEMPTION_HOLD: Duration = Duration::from_secs(120);
/// Services evaluated in one preemption pass, which runs every second. Ours.
pub const PREEMPTION_LOOKS: usize = 20;
/// How long an orphan may keep its service's first new instance pending. Agents with free room can reconnect meanwhile.
pub const BLOCKING_ORPHAN_WAIT: Duration = Duration::from_secs(30);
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

// Every retained root version must find its version of each service.
const _: () = assert!(ROOT_VERSIONS <= SERVICE_VERSIONS);
const _: () = assert!(JOB_HISTORY <= LOCAL_HISTORY);
const _: () = assert!(PLACEMENTS_PER_PLAN <= shoal_api::limits::TASKS_PER_ACCEPT);
/// Bytes in the name of a site; a longer one is refused. Source: a DNS label.
pub const SITE_NAME_BYTES: usize = 63;
/// Standbys of one site service; more are refused. Ours.
pub const SITE_STANDBYS: u32 = 16;
/// The default of `takeover_after`. Ours.
pub const TAKEOVER_AFTER: Duration = Duration::from_secs(30);
/// The shortest `takeover_after`; a shorter one is refused. Ours: three notes of a neighbour.
pub const TAKEOVER_MIN: Duration = Duration::from_secs(15);
/// The longest `takeover_after`; a longer one is refused. Ours.
pub const TAKEOVER_MAX: Duration = Duration::from_secs(86_400);
/// The shortest time before masters replace an unreachable instance of a site service. Ours.
pub const SITE_REPLACE_AFTER: Duration = Duration::from_secs(60);
/// The shortest time before masters give up such an instance. Ours.
pub const SITE_GIVE_UP_AFTER: Duration = Duration::from_secs(3_600);
/// Services of one site; more are refused. Ours: each member reports all of them in every note.
pub const SITE_SERVICES: usize = 100;
/// Jobs of one site; more are refused. Ours, for the same reason.
pub const SITE_JOBS: usize = 100;
/// Agents that hold one site job. Ours: the job survives the loss of two.
pub const SITE_JOB_HOLDERS: usize = 3;
/// How far the leader's clock must move to count as a jump. After a smaller correction, schedules wait for the clock. Ours.
pub const CLOCK_JUMP: std::time::Duration = std::time::Duration::from_secs(600);
/// Periods without a run that are remembered for each job, to recognize a corrected clock. More: the oldest is dropped. Ours.
pub const JOB_GAPS: usize = 8;
/// Agents that prefetch for an update because a replacement would fit there. Others download when one starts. Ours.
pub const PREFETCH_SPARE_AGENTS: usize = 32;
/// Earlier versions of a secret that a rotating service can return to. A further one replaces the newest. Ours.
pub const SECRET_FALLBACKS: usize = 8;

/// Named volumes in a cluster. At the limit, a task that needs a new one waits.
pub const NAMED_VOLUMES: usize = 10_000;

/// Moves and restores of volumes that run at once; another one is refused. Ours.
pub const TRANSFERS: usize = 32;
/// Ended transfers retained; at the limit, the oldest is evicted. Ours.
pub const ENDED_TRANSFERS: usize = 64;
/// Failed passes after which a transfer fails. Ours.
pub const TRANSFER_FAILURES: u32 = 10;
/// How often a move may stop its service before it fails. Ours.
pub const TRANSFER_CUTOVERS: u32 = 3;
/// Characters of an error that a transfer stores; the rest is dropped. Ours.
pub const TRANSFER_ERROR_CHARS: usize = 500;
/// Old copies of volumes that wait for their agent. At the limit, those on removed agents are forgotten, and then
/// transfers are refused. Ours.
pub const SUPERSEDED_COPIES: usize = 256;

/// The most indexes that a message names. It counts the others.
pub const INDEXES_NAMED: usize = 10;

/// Indexes whose host directories are recorded, and directories that are left behind. At the limit, only one index of
/// each service is recorded, and no further directory is reported.
pub const HOST_DIRECTORIES: usize = 100_000;
/// Removed services whose host directories are remembered. More: the one that was removed first is forgotten.
pub const REMOVED_DIRECTORY_OWNERS: usize = 10_000;
/// Stopped services whose sized volumes are kept. More: the removal of a further one is refused.
pub const STOPPED_SERVICES: usize = 10_000;
