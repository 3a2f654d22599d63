//! The limits of this crate. Those of the election are in `shoal_site::limits`.

use std::time::Duration;

/// Agents that take part in the election for one address. More: the live ones with the lowest node ids do.
pub const FLOATING_CANDIDATES: usize = 32;
/// How often an agent examines its interface.
pub const FLOATING_INSPECT: Duration = Duration::from_secs(1);
/// How long the agent's main loop may take to answer. Longer: the address moves to another agent.
pub const FLOATING_STALL: Duration = Duration::from_secs(10);
/// How long an agent stays out of the election after the kernel has refused the address.
pub const FLOATING_RETRY: Duration = Duration::from_secs(10);
/// How long an unknown machine may use the address, as a holder does that gossip has not found yet. Longer: the agent
/// reports a problem.
pub const FLOATING_CONFLICT: Duration = Duration::from_secs(5);
