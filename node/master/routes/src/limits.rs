//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

pub(crate) use shoal_proxy::limits::ROUTES_FAILURES;

/// The shortest time between two computations of the routes on a master.
pub const ROUTES_INTERVAL: Duration = Duration::from_millis(50);
/// How long a master may be without a leader, or wait for a read. Longer: its agents follow another master.
pub const ROUTES_LEADERLESS: Duration = Duration::from_secs(2);
/// Agents that wait for their first routes from a master. More: closed, and the agent dials again.
pub const ROUTES_ARRIVALS: usize = 1024;
/// Characters in the reason that an agent gives for a failure. More: cut off.
pub const ROUTES_FAILURE_CHARS: usize = 300;
/// Problems with private networks that a master keeps for one agent. It drops the others.
pub const NETWORK_PROBLEMS: usize = 8;
/// Peers that an agent may name as silent. More: its problem is reported whatever the state of those peers. Ours.
pub const SILENT_PEERS: usize = 1_000;
