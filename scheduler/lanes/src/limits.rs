//! Limits and timeouts of lanes.

use std::time::Duration;

/// Tasks in one batch; a larger batch is refused. Ours.
pub const BATCH_TASKS: u32 = 100_000;
/// Unfinished batches of one caller in one lane on one node; further batches are refused. Ours.
pub const BATCHES: usize = 4_096;
/// Retries of one task; a batch that asks for more is refused. Ours.
pub const RETRIES: u32 = 100;
/// Encoded bytes of a task's arguments and environment variables; a larger task is refused. Ours.
pub const WORK_BYTES: usize = 64 * 1024;
/// Bytes from the end of a task's stdout, and of its stderr, that its result includes. Ours.
pub const OUTPUT_BYTES: usize = 4 * 1024;
/// Bytes in one message between a placer and a worker; a larger one closes the stream. Ours.
pub const MESSAGE_BYTES: usize = 128 * 1024;
/// Batches that wait for a lane's slots on one agent; further reservations are refused. Ours.
pub const QUEUE: usize = 1_024;
/// Slots that one batch requests from one agent at a time. Ours.
pub const RESERVED_SLOTS: u32 = 64;
/// Lane streams on one agent; further streams are closed. Ours.
pub const STREAMS: usize = 1_024;
/// Unacknowledged results on one agent; at the limit, it starts no lane tasks. Ours.
pub const RESULTS: usize = 4_096;
/// How long an agent keeps an unacknowledged result. Ours.
pub const RESULT_AGE: Duration = Duration::from_secs(600);
/// How long an agent holds a free slot for a placer's answer. A later answer needs another free slot. Ours.
pub const SLOT_HOLD: Duration = Duration::from_secs(1);
/// How long a lane may have a queue and free no slot before placers avoid the agent. Ours.
pub const STUCK: Duration = Duration::from_secs(1);
/// How long a placer avoids an agent that is stuck, unless it offers a slot earlier. Ours.
pub const STUCK_MEMORY: Duration = Duration::from_secs(10);
/// Agents that a placer probes for each waiting task. Source: Sparrow.
pub const PROBE_RATIO: usize = 2;
/// The fewest agents that a placer probes for a batch without a key. Ours.
pub const PROBES_MIN: usize = 4;
/// The most agents at which one batch has reservations. Ours.
pub const PROBES_MAX: usize = 512;
/// Interval at which a placer doubles the number of probed agents while tasks wait. Ours.
pub const WIDEN: Duration = Duration::from_millis(100);
/// Interval at which a batch that has probed every agent tries those again that refused it. Ours.
pub const PROBE_AGAIN: Duration = Duration::from_millis(500);
/// How long a batch with a key waits for its preferred agent after that agent reported no free slot. Ours.
pub const KEY_BUSY: Duration = Duration::from_millis(50);
/// How long a batch with a key waits for its preferred agent to answer at all. Ours: enough for a new connection.
pub const KEY_SILENT: Duration = Duration::from_millis(500);
/// Default time that a batch may wait while none of its tasks runs. Ours.
pub const WAIT: Duration = Duration::from_secs(30);
/// The longest such time; a longer one is reduced to this. Ours.
pub const WAIT_MAX: Duration = Duration::from_secs(24 * 3600);
/// Interval at which a placer checks its streams, and its first delay before it reconnects. Ours.
pub const STREAM_CHECK: Duration = Duration::from_millis(250);
/// The longest delay before a placer reconnects to an agent. Ours.
pub const RECONNECT_MAX: Duration = Duration::from_secs(2);
/// How long a stream with tasks or reservations may be silent before the placer pings. Ours.
pub const PING: Duration = Duration::from_secs(2);
/// How long a placer waits for the answer to a ping or a new stream before it closes the stream. Ours.
pub const PING_TIMEOUT: Duration = Duration::from_secs(8);
/// How long after a stream broke a placer reports the tasks of an unreachable agent as unknown. Ours.
pub const UNREACHABLE: Duration = Duration::from_secs(30);
/// How long a placer keeps an unused stream open. Ours.
pub const IDLE: Duration = Duration::from_secs(60);
/// How long a placer may be silent before the agent closes its stream. Ours.
pub const PLACER_SILENCE: Duration = Duration::from_secs(90);

// An agent that does not know an attempt has never started it only if its result cannot have expired.
const _: () = assert!(4 * (UNREACHABLE.as_secs() + PING_TIMEOUT.as_secs()) < RESULT_AGE.as_secs());
const _: () = assert!(IDLE.as_secs() < PLACER_SILENCE.as_secs());
const _: () = assert!(WORK_BYTES + 2 * OUTPUT_BYTES < MESSAGE_BYTES);
