//! The limits of task networks.

use std::time::Duration;

/// How long a CNI plugin or another network tool may run. Ours: a plugin may request an address from a remote service.
pub const TOOL_TIME: Duration = Duration::from_secs(60);
/// How often the agent checks for cancellation while a network tool runs. Ours.
pub const TOOL_LOOK: Duration = Duration::from_millis(500);
/// Bytes of a network tool's output that are read. The rest is ignored. Ours.
pub const TOOL_BYTES: u64 = 1024 * 1024;
/// The prefix length of the subnet that an agent takes from the address pool for its bridge. Ours: enough for 2045
/// tasks.
pub const BRIDGE_PREFIX: u8 = 21;
/// Agent bridges on one machine. Ours.
pub const BRIDGES: u32 = 256;
/// How often the agent checks the firewall rules of its bridge, and restores missing ones. Ours.
pub const FIREWALL_CHECK: Duration = Duration::from_secs(2);
/// UDP queries of bridge tasks that the DNS forwarder relays at once. More: dropped, and the client retries. Ours.
pub const FORWARDED_QUERIES: usize = 256;
/// TCP connections to the DNS forwarder. More: they wait. Ours.
pub const FORWARDED_CONNECTIONS: usize = 64;
/// How long such a connection may be idle. Longer: closed. Ours.
pub const FORWARDED_IDLE: Duration = Duration::from_secs(10);
/// How long the DNS forwarder waits for a name server before it asks the next. Ours: libc retries after 5 seconds.
pub const FORWARDED_WAIT: Duration = Duration::from_secs(2);
/// How long it waits for the last name server. Longer: SERVFAIL. Ours.
pub const FORWARDED_LAST_WAIT: Duration = Duration::from_secs(10);
