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
/// How long it waits for a name server that missed its last query, before it also asks the next. Ours.
pub const SILENT_SERVER_WAIT: Duration = Duration::from_millis(50);
/// How often one query gives such a server the full time, so that a distant one can recover. Ours.
pub const SILENT_SERVER_RETRY: Duration = Duration::from_secs(60);
/// Silent name servers that the DNS forwarder remembers. More: it forgets all. Ours.
pub const SILENT_SERVERS: usize = 1024;
/// How often the agent checks the rules and links of its private networks, and restores them. Ours.
pub const ROUTER_CHECK: Duration = Duration::from_secs(3);
/// How often an agent without private networks checks which default ranges its host uses. Ours.
pub const RANGE_CHECK: Duration = Duration::from_secs(30);
/// How long a task on a private network waits for the agent's subnet. Longer: it fails. Ours.
pub const SUBNET_WAIT: Duration = Duration::from_secs(60);
/// How long a starting task waits for a name table that is as new as its launch. Longer: it starts
/// with the known names. Ours.
pub const TABLE_WAIT: Duration = Duration::from_secs(5);
/// How long a starting task waits for the data plane's DNS server. Longer: it fails. Ours.
pub const DATA_PLANE_WAIT: Duration = Duration::from_secs(30);
/// How long a starting task waits for the first handshakes of new tunnels. Longer: it starts
/// anyway. Ours.
pub const HANDSHAKE_WAIT: Duration = Duration::from_secs(2);
/// How often a waiting task checks those conditions. Ours.
pub const ATTACH_POLL: Duration = Duration::from_millis(10);
/// How often the agent looks up the host names of its WireGuard peers. Ours.
pub const PEER_LOOKUP: Duration = Duration::from_secs(30);
/// How long a task may be absent from the table of private networks. Longer: its connections are reset. Ours.
pub const DEPARTURE_GRACE: Duration = Duration::from_secs(5);
/// How long a TCP connection on a private network may be idle. Longer: reset at its next segment. Linux allows no
/// more whole days.
pub const FLOW_IDLE: Duration = Duration::from_secs(24 * 24 * 3600);
/// The same for a half-closed connection. Ours.
pub const FLOW_HALF_CLOSED: Duration = Duration::from_secs(6 * 3600);
/// The TTL of names on private networks, in seconds. Ours.
pub const PRIVATE_DNS_SECONDS: u32 = 5;
/// Bytes of a DNS query on a private network, and of a response over UDP. More: dropped, or truncated. Source: DNS
/// Flag Day 2020.
pub const PRIVATE_DNS_BYTES: u16 = 1232;
/// Addresses that a task finds under its own service's name. More: left out; `tasks.NAME` has all. Ours: they fit into
/// a response of 512 bytes.
pub const OWN_NAME_ADDRESSES: usize = 24;
/// UDP queries of one task that are relayed to its own name servers at once. More: dropped, and the client retries.
/// Ours: a silent server or a loop must leave slots for other tasks.
pub const OWN_SERVER_QUERIES: usize = FORWARDED_QUERIES / 4;
/// How long an instance may take to accept the probe of an update. Longer: the probe fails.
pub const PROBE_CONNECT: Duration = Duration::from_secs(2);
/// Checks of the router in which a tunnel has sent data and received none, before it is probed.
pub const SILENT_CHECKS: u32 = 5;
/// Tunnels with unanswered data that one check probes. More: they are reported when their sessions
/// have expired. Ours.
pub const SILENT_PROBES: usize = 128;
/// Checks of the router from the probe of one idle tunnel to that of the next. Ours.
pub const IDLE_TUNNEL_CHECKS: u64 = 3;
/// Consecutive checks in which a peer answers no probe and sends nothing. Then its tasks count as
/// unreachable. Ours.
pub const PEER_MISSES: u32 = 4;
/// Checks from one listing of the router's open flows to the next. Ours: a listing takes milliseconds of CPU time.
pub const FLOW_CHECKS: u64 = 2;
/// The time between two such listings while the router forwards no packet.
pub const IDLE_FLOWS: Duration = Duration::from_secs(60);
/// Checks between two probes of a lost peer that gossip and the masters have given up too. Ours.
pub const ABSENT_PEER_CHECKS: u64 = 10;
/// Peers that one check probes. More: they take turns. Ours.
pub const PEER_PROBES: usize = 128;
/// How long the router remembers that a port was tried, and that it accepted. Ours.
pub const HANDSHAKE_MEMORY: Duration = Duration::from_secs(30);
/// Ports of an agent's tasks that the router remembers in this way. More: their connections are not
/// evaluated. Ours.
pub const HANDSHAKE_PORTS: usize = 4096;
/// How far two readings of one handshake's time can differ. Ours.
pub const HANDSHAKE_SLACK: Duration = Duration::from_millis(500);
/// Checks of the router that find a new failed connection to a port, before it is reported. Ours.
pub const REFUSED_COUNT: u32 = 3;
/// The least time from the first of the [`REFUSED_COUNT`] failures to the latest. Ours.
pub const REFUSED_AFTER: Duration = Duration::from_secs(10);
/// How long a ready instance may take to open a port. Ours: without a health check, it is ready before it listens.
pub const LISTEN_GRACE: Duration = Duration::from_secs(30);
/// Ports of one service that are known to have had a listener. More: they count as unused. Ours.
pub const LISTENED_PORTS: usize = 256;
