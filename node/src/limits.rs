//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::{DEV_RESTART, NODE_END};
pub(crate) use shoal_http::limits::HTTP_CONNECTIONS;
pub(crate) use shoal_peer::limits::PEER_HANDSHAKES;

/// The time between two listings of `secrets_dir`. Ours.
pub const SECRET_FILES_INTERVAL: Duration = Duration::from_secs(10);
/// Free disk space below which `shoal doctor` reports a problem. Ours: twice a log and its snapshots.
pub const DOCTOR_ROOM_BYTES: u64 = 256 * 1024 * 1024;
/// The `fsync` latency that `shoal doctor` reports as slow. Ours: a commit takes a millisecond on a good disk.
pub const DOCTOR_SYNC_SLOW: Duration = Duration::from_millis(10);
/// The `fsync` latency that is too slow for a master. It equals the quorum's heartbeat interval.
pub const DOCTOR_SYNC_BAD: Duration = Duration::from_millis(100);
/// The open-file limit that `shoal doctor` recommends: `HTTP_CONNECTIONS`, and the same number for everything else.
pub const DOCTOR_FILES: u64 = 2 * HTTP_CONNECTIONS as u64;
/// The open-file limit below which `shoal doctor` reports an error. Ours.
pub const DOCTOR_FILES_MIN: u64 = 1024;
/// The process limit that `shoal doctor` recommends for an agent and its tasks. Ours.
pub const DOCTOR_PROCESSES: u64 = 4096;
/// How long `shoal doctor` waits for a node's response.
pub const DOCTOR_ANSWER: Duration = Duration::from_secs(3);
/// Members whose clocks `shoal doctor` checks. More: only those with the lowest ids.
pub const DOCTOR_CLOCKS: usize = 32;
/// The clock skew that `shoal doctor` tolerates. Ours: schedules and records have a resolution of one second.
pub const DOCTOR_CLOCK_SECONDS: f64 = 1.0;

/// How long `shoal dev` waits for a node to stop, and then for its keeper and tasks. Longer: they are killed.
pub const DEV_END: Duration = Duration::from_secs(8);
/// How often `shoal dev` prints what it is waiting for.
pub const DEV_WORD: Duration = Duration::from_secs(15);
/// How often a development cluster checks for `shoal dev cut`, `heal`, `kill` and `start`.
pub const DEV_CONTROL_POLL: Duration = Duration::from_millis(100);
/// How often `shoal dev --demo` checks whether its service is healthy.
pub const DEMO_POLL: Duration = Duration::from_millis(100);

/// How long a node waits while another live node has its name, before it reports the conflict. Ours: longer than gossip
/// needs to detect that the other node has failed.
pub const NAME_PATIENCE: Duration = Duration::from_secs(30);
/// How often a node that keeps running despite a name conflict logs it again.
pub const NAME_REMINDER: Duration = Duration::from_secs(600);

/// How often a node without its address looks for one, and how long it lets a change of addresses settle. Ours.
pub const ADDRESS_POLL: Duration = Duration::from_millis(250);
/// How long a node waits for a lost address while its interface has another one. Longer: it takes the other one. Ours:
/// a DHCP client retransmits three times in that period (RFC 2131, section 4.1).
pub const ADDRESS_GRACE: Duration = Duration::from_secs(30);
/// How often a node without its address logs that again.
pub const ADDRESS_REMINDER: Duration = Duration::from_secs(60);

/// How long a node with existing cluster data looks for members of that cluster. Longer: it starts without them.
pub const STRANGERS: Duration = Duration::from_secs(1);

/// How long systemd may take to report whether the machine shuts down. Longer: tasks keep running. Ours.
pub const SYSTEM_STATE: Duration = Duration::from_secs(30);
/// How far a stopping node moves systemd's stop timeout at a time.
pub const STOP_EXTENSION: Duration = Duration::from_secs(30);
/// Ancestors of a client of the control socket that are examined. More: it is refused. Ours.
pub const PEER_ANCESTORS: usize = 256;
