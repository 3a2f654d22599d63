//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::{DEV_RESTART, NODE_END};
pub(crate) use shoal_http::limits::HTTP_CONNECTIONS;
pub(crate) use shoal_peer::limits::PEER_HANDSHAKES;

/// Room on the disk below which `shoal doctor` complains. Ours: a log and its snapshots, twice.
pub const DOCTOR_ROOM_BYTES: u64 = 256 * 1024 * 1024;
/// A sync that `shoal doctor` calls slow. Ours: a commit takes a millisecond on a good disk.
pub const DOCTOR_SYNC_SLOW: Duration = Duration::from_millis(10);
/// A sync that is too slow for a master: as long as the quorum's heartbeat.
pub const DOCTOR_SYNC_BAD: Duration = Duration::from_millis(100);
/// Files that a node may have to open: `HTTP_CONNECTIONS` and as much again for all else.
pub const DOCTOR_FILES: u64 = 2 * HTTP_CONNECTIONS as u64;
/// Fewer are too few for any node. Ours.
pub const DOCTOR_FILES_MIN: u64 = 1024;
/// Processes that an agent with its tasks may have to start. Ours.
pub const DOCTOR_PROCESSES: u64 = 4096;
/// How long `shoal doctor` waits for a node's answer.
pub const DOCTOR_ANSWER: Duration = Duration::from_secs(3);
/// Members whose clocks `shoal doctor` asks for. More: those with the lowest ids.
pub const DOCTOR_CLOCKS: usize = 32;
/// How far clocks may be apart. Ours: schedules and records are of seconds.
pub const DOCTOR_CLOCK_SECONDS: f64 = 1.0;

/// How long a node, and then its keeper and tasks, may take to end before they are ended.
pub const DEV_END: Duration = Duration::from_secs(8);
/// How often `shoal dev` says what it waits for.
pub const DEV_WORD: Duration = Duration::from_secs(15);
/// How often `shoal dev --demo` checks whether its service is healthy.
pub const DEMO_POLL: Duration = Duration::from_millis(100);

/// How long another living node may have this node's name before this one gives up: longer than
/// the gossip needs to see that the holder has failed.
pub const NAME_PATIENCE: Duration = Duration::from_secs(30);
/// How often a node says so that goes on all the same.
pub const NAME_REMINDER: Duration = Duration::from_secs(600);

/// How long a node with data of a cluster looks for members of it before it starts without.
pub const STRANGERS: Duration = Duration::from_secs(1);
/// How long shell completion waits for the names of services and jobs. Longer: it offers none. Ours.
pub const NAME_COMPLETION: Duration = Duration::from_secs(1);
