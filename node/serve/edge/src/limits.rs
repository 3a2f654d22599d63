//! The limits of this crate.

use std::time::Duration;

/// How long a batch waits for the first agent to announce its lane. Longer: it is refused. Ours.
pub const LANE_ANNOUNCED: Duration = Duration::from_secs(5);
/// How long a master waits for its quorum before it lists the lanes that it has applied. Ours.
pub const LANE_READ: Duration = Duration::from_secs(2);
/// Agents that a listing of lanes asks at a time. Ours.
pub const LANE_USAGE_CALLS: usize = 64;
/// Agents that a client is given for the time when the masters are down. Ours.
pub const LANE_FALLBACKS: usize = 5;
/// Lines of a batch that wait for the connection. Full: results wait in the placer. Ours.
pub const LANE_LINES: usize = 64;
/// How long the response to a batch is silent before it gets a heartbeat. Ours.
pub const LANE_HEARTBEAT: Duration = Duration::from_secs(5);
