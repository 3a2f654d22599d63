//! The bounds of the agent machine, and the times it waits.

use std::time::Duration;

use shoal_api::limits::SESSION_MESSAGE_BYTES;

/// Tasks that one agent holds, ended ones that are not forgotten included; a launch beyond it is
/// DROPPED. Ours.
pub const TASKS: usize = 20_000;
/// Status updates that wait for the ledger, per task; beyond it the middle ones that are not
/// terminal are left out. Ours.
pub const UPDATES_PER_TASK: usize = 16;
/// What waits for the ledger of each job that the agent runs by itself; beyond it the oldest is left out.
/// Ours: of a run a minute, more than two days.
pub const TOLD_PER_JOB: usize = 4_096;
/// Answers about unknown tasks that wait for the ledger; beyond it the oldest is left out, as the
/// master repeats its command with the next session. Ours.
pub const TOMBSTONES: usize = 1_024;
/// Forgotten tasks that are remembered for people; beyond it the oldest makes room. Ours.
pub const FORGOTTEN: usize = 256;
/// File pieces that are being read at one time; beyond it a read is refused. Ours.
pub const READS: usize = 64;
/// Bytes of one frame of the checkpoint log; more records make more frames. Ours.
pub const FRAME_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of the frameworks' own encodings in one hello; beyond it they are left out, as the ledger
/// has them. Ours.
pub const HELLO_RAW_BYTES: usize = SESSION_MESSAGE_BYTES / 2;

/// Between TERM and KILL where neither the call nor the task says. Source: Mesos, command executor.
pub const KILL_GRACE: Duration = shoal_api::limits::KILL_GRACE;
/// A longer grace is cut to this. Ours.
pub const KILL_GRACE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// A KILL that did not end its task is sent again after this. Ours.
pub const KILL_AGAIN: Duration = Duration::from_secs(5);
/// A shorter pause between two checks of a task is made as long as this. Ours.
pub const CHECK_WAIT_MIN: Duration = Duration::from_millis(100);
/// A check that the agent could not run is retried after this time, or after its interval if that is shorter. Ours.
pub const CHECK_RETRY: Duration = Duration::from_secs(5);
/// A longer wait for a check or for the end of a task's time is cut to this. Ours.
pub const CHECK_WAIT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// A task is measured for at least so long until something of what it holds is lent; what counts is the most
/// that it used in this time. Ours: shorter, and every pause of a task would be lent and wanted back.
pub const LEND_WINDOW: Duration = Duration::from_secs(30);
/// How long an agent waits until it lends more than it said. Source: Mesos, oversubscribed_resources_interval.
pub const LEND_MORE: Duration = Duration::from_secs(15);
/// Processors are lent in steps of so many thousandths, so that not every breath of a task is told. Ours.
pub const LEND_CPUS: i64 = 100;
/// So is memory, in thousandths of a MB. Ours.
pub const LEND_MEM: i64 = 32_000;
/// Between TERM and KILL at most, of a task that has to give back what it borrowed. Ours; Mesos kills at once.
pub const PREEMPT_GRACE: Duration = Duration::from_secs(3);
/// How long a new executor may take to subscribe. Source: Mesos, executor_registration_timeout; files are fetched
/// before that here.
pub const EXECUTOR_THERE: Duration = Duration::from_secs(60);
/// How long an executor may take to subscribe again after the agent restarted. Ours: Mesos waits 2 s, and there
/// are executors that try again only after 15 s.
pub const EXECUTOR_BACK: Duration = Duration::from_secs(30);
/// Between SHUTDOWN and KILL where the executor does not say. Source: Mesos, executor_shutdown_grace_period.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// Updates of an executor that are known again if it repeats them, per task; of more the oldest are not. Ours.
pub const HEARD: usize = 64;
/// Updates of executors that were not acknowledged, as the disk takes nothing. More: refused, and for the executor to
/// tell again. Ours.
pub const RECEIPTS: usize = 4096;
/// An update without an answer is sent again after this, doubling. Source: Mesos.
pub const RESEND_FIRST: Duration = Duration::from_secs(10);
/// The doubling ends here. Source: Mesos.
pub const RESEND_MAX: Duration = Duration::from_secs(600);
/// A connection that is not there by then is given up. Ours.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A hello without an answer by then is given up. Ours.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);
/// A master that says nothing in a session for this long is given up; it pings after 5 s. Ours.
pub const SILENCE: Duration = Duration::from_secs(15);
/// After all known masters failed in a row, the first wait; doubling. Ours: an agent has 5 s to come
/// back before it counts as disconnected.
pub const REDIAL_FIRST: Duration = Duration::from_millis(100);
/// The doubling ends here. Ours.
pub const REDIAL_MAX: Duration = Duration::from_secs(3);
/// A planned restart may ask for at most so much patience. Source: design section 5, rule 6.
pub const RESTART_MAX: Duration = Duration::from_secs(60);
/// How late a run may begin that counts as begun in time. Ours.
pub const ON_TIME: Duration = Duration::from_secs(5);
/// A clock that is off by so much was set. Ours.
pub const CLOCK_SET: Duration = Duration::from_secs(1);
/// How long a job waits for its next time until the clock is read again, which may have been set. Ours.
pub const CLOCK_LOOK: Duration = Duration::from_secs(10);
/// Clocks that are further apart do not agree. Ours: far more than any that is kept by NTP is off, and less than the
/// minute that schedules count in.
pub const CLOCK_APART: Duration = Duration::from_secs(30);
/// Other members whose clocks are remembered; the one that was heard longest ago makes room. Ours.
pub const WITNESSES: usize = 5;
/// How long each of them counts. Ours.
pub const WITNESS_AGE: Duration = Duration::from_secs(60);
/// An agent that starts with its clock so far after the last time that it knew waits for a witness before it begins
/// runs. Ours.
pub const CLOCK_LEAP: Duration = Duration::from_secs(3_600);
/// For so long at most; an agent that has a master for so long and no witness is the only node. Ours: two probes of
/// the slowest profile.
pub const WITNESS_WAIT: Duration = Duration::from_secs(10);
/// How often an agent with jobs of its own writes down what time it is. Ours: less than a megabyte a day.
pub const TIME_NOTED: Duration = Duration::from_secs(900);
/// How long an agent waits at least for the ledger to hear of a task's end before it starts that again by itself.
/// Ours: as long as it has to find another master.
pub const HELD: Duration = Duration::from_secs(5);
/// How often the calendar is asked for one job in a row, where very many of its times are over. Ours.
pub const TIMES_AT_ONCE: u32 = 100;
/// The pause after that, in which others have their turn. Ours.
pub const TIMES_AGAIN: Duration = Duration::from_millis(1);
/// How long after the timeout of a pre-stop hook the agent stops waiting for its result.
pub const HOOK_SLACK: Duration = Duration::from_secs(1);
/// Layers of one image; one with more is refused. Source: Docker, which makes one fewer.
pub const IMAGE_LAYERS: usize = 128;

const _: () = assert!(REDIAL_FIRST.as_nanos() < REDIAL_MAX.as_nanos());
const _: () = assert!(RESEND_FIRST.as_nanos() < RESEND_MAX.as_nanos());
const _: () = assert!(UPDATES_PER_TASK >= 4);
const _: () = assert!(KILL_GRACE.as_nanos() < KILL_GRACE_MAX.as_nanos());
