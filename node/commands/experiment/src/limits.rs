//! The limits of this crate.

use std::time::Duration;

/// Bytes in the file of an experiment. More: it is refused. Ours.
pub const FILE_BYTES: u64 = 1024 * 1024;
/// Steps in an experiment. More: it is refused. Ours.
pub const STEPS: usize = 1_000;
/// Probes of the steady state, and abort conditions, each. More: the experiment is refused. Ours.
pub const PROBES: usize = 32;
/// The default time between two samples of a probe. Ours.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// The default time limit of a sample. Longer: an HTTP or Prometheus probe fails, and the others try the next master. Ours.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The default time limit of a probe's command. Longer: the probe fails. Ours.
pub const PROBE_COMMAND: Duration = Duration::from_secs(10);
/// Bytes that an HTTP probe reads to look for `contains`. More: the probe fails. Ours.
pub const PROBE_BODY_BYTES: usize = 4 * 1024 * 1024;
/// The default of `max_lateness`. Ours.
pub const JOB_LATENESS: Duration = Duration::from_secs(30);
/// The time limit of a step's or a rollback's command. Longer: it is killed. Ours.
pub const STEP_COMMAND: Duration = Duration::from_secs(600);
/// How long an experiment waits for the steady state before its first step. Longer: it does not start. Ours.
pub const SETTLE: Duration = Duration::from_secs(30);
/// The default of `recover_within`. Ours.
pub const RECOVER_WITHIN: Duration = Duration::from_secs(120);
/// How long an experiment repeats a fault that exceeds the blast-radius limit, or whose targets are down or lag. Ours: what
/// the last fault killed counts for 3 seconds.
pub const REFUSAL_WAIT: Duration = Duration::from_secs(5);
/// How often an experiment checks that a fault is still active. Ours.
pub const FAULT_POLL: Duration = Duration::from_millis(250);
/// How long after its time limit a fault counts as ended if no master says so. Ours.
pub const FAULT_END: Duration = Duration::from_secs(3);
/// How long the CLI waits for the response to an injection. Ours: more than a master waits for its nodes.
pub const INJECT_RESPONSE: Duration = Duration::from_secs(40);
/// How long the CLI waits for a master's response to a halt. Ours: more than the master waits for its nodes.
pub const HALT_RESPONSE: Duration = Duration::from_secs(4);
/// Events in a report's timeline. More: later changes of probes are left out. Ours.
pub const TIMELINE_EVENTS: usize = 300;
/// Characters in a name or a message of a report. More: the rest is dropped. Ours.
pub const MESSAGE_CHARACTERS: usize = 300;
