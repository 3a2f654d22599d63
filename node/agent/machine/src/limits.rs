//! Limits and timeouts of the agent state machine.
//!
//! "Ours" marks a value chosen for Shoal, and "Source" one taken from another system.

use std::time::Duration;

use shoal_api::limits::SESSION_MESSAGE_BYTES;

/// Tasks on one agent, including finished tasks that it still tracks; a further launch fails with
/// `TASK_DROPPED`. Ours.
pub const TASKS: usize = 20_000;
/// Status updates per task that the ledger has not recorded yet; at the limit, intermediate non-terminal
/// updates are dropped. Ours.
pub const UPDATES_PER_TASK: usize = 16;
/// Reports per local job that the ledger has not recorded yet; at the limit, the oldest is dropped. Ours:
/// more than two days at one run per minute.
pub const REPORTS_PER_JOB: usize = 4_096;
/// Replies about unknown tasks that the ledger has not recorded yet; at the limit, the oldest is dropped, and
/// the master repeats its command in the next session. Ours.
pub const TOMBSTONES: usize = 1_024;
/// Completed tasks that the agent retains for display; at the limit, the oldest is evicted. Ours.
pub const COMPLETED_TASKS: usize = 256;
/// Concurrent reads of file chunks; further reads are refused. Ours.
pub const READS: usize = 64;
/// Bytes in one frame of the checkpoint log; further records go into another frame. Ours.
pub const FRAME_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of the frameworks' original messages in one agent hello; the rest is omitted, because the ledger has
/// a copy. Ours.
pub const HELLO_RAW_BYTES: usize = SESSION_MESSAGE_BYTES / 2;

/// Default time between SIGTERM and SIGKILL, if neither the kill request nor the task sets one. Source:
/// Mesos, command executor.
pub const KILL_GRACE: Duration = shoal_api::limits::KILL_GRACE;
/// The longest kill grace period; a longer one is reduced to this. Ours.
pub const KILL_GRACE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// Interval at which SIGKILL is repeated while the task is still running. Ours.
pub const KILL_RETRY: Duration = Duration::from_secs(5);
/// The shortest interval between two checks of a task; a shorter one is raised to this. Ours.
pub const CHECK_WAIT_MIN: Duration = Duration::from_millis(100);
/// A check that the agent could not run is retried after this time, or after its interval if that is shorter. Ours.
pub const CHECK_RETRY: Duration = Duration::from_secs(5);
/// How often a healthy container with Docker's rules is checked again before a failure counts. With the first failure,
/// this gives Docker's default of three.
pub const HEALTH_RECHECKS: u32 = 2;
/// The longest wait before each of the `HEALTH_RECHECKS`. Ours: a broken instance must not get traffic for
/// several intervals.
pub const HEALTH_RECHECK_WAIT: Duration = Duration::from_secs(1);
/// The longest check delay, check grace period or task run time limit; a longer one is reduced to this. Ours.
pub const CHECK_WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// Window over which a task's peak usage is measured for oversubscription. Its unused resources are offered
/// only after one full window. Ours: with a shorter one, every brief idle period would cause an offer and
/// then a preemption.
pub const USAGE_WINDOW: Duration = Duration::from_secs(30);
/// Minimum time before an agent raises its estimate of revocable resources. Source: Mesos,
/// oversubscribed_resources_interval.
pub const REVOCABLE_INTERVAL: Duration = Duration::from_secs(15);
/// Granularity of revocable CPU, in thousandths of a CPU, so that small changes in usage are not reported.
/// Ours.
pub const REVOCABLE_CPU_STEP: i64 = 100;
/// Granularity of revocable memory, in thousandths of a MB. Ours.
pub const REVOCABLE_MEM_STEP: i64 = 32_000;
/// The longest time between SIGTERM and SIGKILL when a task on revocable resources is preempted. Ours; Mesos
/// kills immediately.
pub const PREEMPT_GRACE: Duration = Duration::from_secs(3);
/// How long a new executor may take to subscribe, excluding the time to fetch its files. Source: Mesos,
/// executor_registration_timeout.
pub const EXECUTOR_SUBSCRIBE: Duration = Duration::from_secs(60);
/// How long an executor may take to resubscribe after an agent restart. Ours: Mesos waits 2 s, but some
/// executors retry only after 15 s.
pub const EXECUTOR_RESUBSCRIBE: Duration = Duration::from_secs(30);
/// Default time between the SHUTDOWN event and SIGKILL, if the executor sets none. Source: Mesos,
/// executor_shutdown_grace_period.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// Executor status updates remembered per task for deduplication; at the limit, the oldest is evicted. Ours.
pub const DEDUPLICATED_UPDATES: usize = 64;
/// Executor status updates that are waiting for a disk write before they are acknowledged; further ones are
/// refused, and the executor must resend them. Ours.
pub const PENDING_ACKNOWLEDGEMENTS: usize = 4096;
/// Initial delay before an unacknowledged status update is resent; it doubles with each retry. Source: Mesos.
pub const RESEND_FIRST: Duration = Duration::from_secs(10);
/// The longest delay between retries of a status update. Source: Mesos.
pub const RESEND_MAX: Duration = Duration::from_secs(600);
/// How long TASK_STARTING of a service or a run waits for TASK_RUNNING; it is then sent alone. Ours: a burst of launches
/// takes about this long, and a master pings an agent that does not answer a launch within a second.
pub const START_HOLD: Duration = Duration::from_millis(250);
/// Timeout for connecting to a master. Ours.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a master's response to the agent's hello. Ours.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a master may be silent before the agent closes the session. A master pings after 5 s. Ours.
pub const SILENCE: Duration = Duration::from_secs(15);
/// Initial reconnect delay after all known masters have failed in a row; it doubles with each round. Ours: an
/// agent has 5 s to reconnect before it counts as disconnected.
pub const REDIAL_FIRST: Duration = Duration::from_millis(100);
/// The longest reconnect delay. Ours.
pub const REDIAL_MAX: Duration = Duration::from_secs(3);
/// The longest reconnect delay in a remote site. Ours: a site's agents return within one `SITE_RECOVERY`.
pub const REMOTE_REDIAL_MAX: Duration = Duration::from_secs(10);
/// The longest grace period that an agent may request for a planned restart. Ours.
pub const RESTART_MAX: Duration = Duration::from_secs(60);
/// How late a job run may start and still count as on time. Ours.
pub const ON_TIME: Duration = Duration::from_secs(5);
/// The smallest jump of the wall clock that makes the agent recompute its job schedules. Ours.
pub const CLOCK_JUMP: Duration = Duration::from_secs(1);
/// Interval at which a waiting job rereads the wall clock to detect a jump. Ours.
pub const CLOCK_POLL: Duration = Duration::from_secs(10);
/// The largest difference at which the clocks of two nodes count as agreeing. Ours: far above the error of
/// NTP, and below the one-minute resolution of schedules.
pub const CLOCK_SKEW: Duration = Duration::from_secs(30);
/// Clock samples from other members that the agent keeps, one per member; at the limit, the oldest is
/// evicted. Ours.
pub const WITNESSES: usize = 5;
/// How long a clock sample from another member stays valid. Ours.
pub const WITNESS_AGE: Duration = Duration::from_secs(60);
/// If an agent starts with its clock this far past its last recorded time, it waits for a clock sample from
/// another member before it starts job runs. Ours.
pub const CLOCK_LEAP: Duration = Duration::from_secs(3_600);
/// The longest wait for a clock sample. An agent that has had a master but no sample for this long assumes
/// that it is the only node. Ours: two probes of the slowest gossip profile.
pub const WITNESS_WAIT: Duration = Duration::from_secs(10);
/// Interval at which an agent with local jobs records the current time on disk. Ours: less than 1 MB per day.
pub const TIME_CHECKPOINT: Duration = Duration::from_secs(900);
/// How far the last known run of a site job may be ahead of both the clock and a new assignment of that job. More: the agent
/// attributes that run to a wrong clock, and follows the assignment. Ours.
pub const JOB_MARK_AHEAD: Duration = Duration::from_secs(300);
/// Minimum time that an agent waits for the ledger to record a task's exit before it restarts the task
/// locally. Ours: the time that it has to find another master.
pub const RESTART_HOLD: Duration = Duration::from_secs(5);
/// Schedule evaluations for one job in one batch, when the job has missed many scheduled times. Ours.
pub const SCHEDULE_BATCH: u32 = 100;
/// Pause between batches of [`SCHEDULE_BATCH`], which lets other work run. Ours.
pub const SCHEDULE_PAUSE: Duration = Duration::from_millis(1);
/// How long a run must last before it counts as hung. Ours: as in `shoal status`.
pub const HUNG_RUN: Duration = Duration::from_secs(3_600);
/// How long a holder's window for claiming a time of a site job stays open. Ours: half of the delay between ranks.
pub const JOB_WINDOW: Duration = Duration::from_secs(5);
/// Interval at which a holder of a site job looks at a due time that it cannot claim yet. Ours.
pub const JOB_POLL: Duration = Duration::from_millis(250);
/// How long a holder of a site job listens for the others' marks after it starts or was suspended. Ours: five notes.
pub const JOB_LISTEN: Duration = Duration::from_secs(10);
/// A holder of a site job whose timer fires this late counts as having been suspended. Ours.
pub const JOB_STALL: Duration = Duration::from_secs(3);
/// How long after the timeout of a pre-stop hook the agent stops waiting for its result.
pub const HOOK_SLACK: Duration = Duration::from_secs(1);
/// How long the agent delays its machine's shutdown. Longer: the init system kills the tasks. Source: systemd forces a
/// reboot after 30 minutes.
pub const MACHINE_SHUTDOWN: Duration = Duration::from_secs(25 * 60);
/// How long a shutdown waits for a process after its last deadline. Longer: it continues. Ours.
pub const SHUTDOWN_SLACK: Duration = Duration::from_secs(15);
/// How long dependents may delay a service whose own stop could take all of [`MACHINE_SHUTDOWN`]. Ours.
pub const SHUTDOWN_HEAD_START: Duration = Duration::from_secs(60);
/// How long a service waits for a dependency after a reboot. Longer: it starts without it. Ours.
pub const BOOT_DEPENDENCY: Duration = Duration::from_secs(300);
/// As [`BOOT_DEPENDENCY`], if the dependency has no task on the agent or in its site. Ours: time for its launch.
pub const BOOT_ABSENT_DEPENDENCY: Duration = Duration::from_secs(10);
/// How long a shutdown waits for masters to confirm the last updates. Longer: they follow after the boot. Ours.
pub const SHUTDOWN_REPORT: Duration = Duration::from_secs(3);
/// Layers in one image; an image with more is refused. Source: Docker, which builds at most 127.
pub const IMAGE_LAYERS: usize = 128;

const _: () = assert!(REDIAL_FIRST.as_nanos() < REDIAL_MAX.as_nanos());
const _: () = assert!(RESEND_FIRST.as_nanos() < RESEND_MAX.as_nanos());
const _: () = assert!(UPDATES_PER_TASK >= 4);
const _: () = assert!(KILL_GRACE.as_nanos() < KILL_GRACE_MAX.as_nanos());

/// The shortest time between a sidecar's exit and its restart, whatever its backoff. Ours.
pub const SIDECAR_RESTART: Duration = Duration::from_secs(1);
/// The pause between two processes of a task that follows a local override. The shell cleans up meanwhile. Ours.
pub const PARKED: Duration = Duration::from_secs(1);
/// The pause before a site task tries again to download a release. Ours.
pub const PREFETCH_RETRY: Duration = Duration::from_secs(30);
/// Local commands that wait for the disk; further ones are refused. Ours.
pub const OVERRIDE_COMMANDS: usize = 64;

/// The failure of a health check, counted from the start, whose cause is reported during the grace period. The first
/// one is normal. Ours.
pub const REPORTED_EARLY_FAILURE: u32 = 2;

/// The first wait before the downloads of a site job are tried again. It then doubles. Ours.
pub const JOB_DOWNLOAD_RETRY_MIN: Duration = Duration::from_secs(2);
/// The longest wait before the downloads of a site job are tried again. Ours.
pub const JOB_DOWNLOAD_RETRY_MAX: Duration = Duration::from_secs(60);
/// A site process that is not ready after this long, and after the grace period of its health checks, is failing. Ours.
pub const READY_WITHIN: Duration = Duration::from_secs(60);
/// How long an agent has had no master before it starts an interim task, and the pause after one has ended. Ours: it
/// outlasts an election.
pub const INTERIM_AFTER: Duration = Duration::from_secs(10);

/// How long the source of a completed move waits for a task on the target before it proposes to undo the move.
pub const MOVE_STALLED: Duration = Duration::from_secs(45);
/// How often the agent asks masters to renew a lease, within its duration.
pub const LEASE_RENEWALS: u32 = 15;
/// The agent changes its master when such requests have had no answer for this fraction of the duration.
pub const LEASE_PATIENCE_DIVISOR: u32 = 4;
