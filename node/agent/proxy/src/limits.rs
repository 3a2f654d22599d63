//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// Services whose traffic one agent exports, with 21 series each. More: counted, idle ones first.
pub const TRAFFIC_SERVICES: usize = 200;
pub(crate) use shoal_host::limits::ACCEPT_PAUSE;

/// Open connections to all published ports of one agent, and at most a quarter of its file descriptors. More: closed
/// and counted.
pub const PROXY_CONNECTIONS: usize = 16_384;
/// Connections that the kernel queues for one published port. More: the client's handshake is delayed.
pub const PROXY_BACKLOG: u32 = 4096;
/// Bytes buffered in each direction of a forwarded connection. Full: the sender waits.
pub const PROXY_BUFFER_BYTES: usize = 32 * 1024;
/// How long an instance may take to accept a connection. Longer: the agent tries another one.
pub const PROXY_CONNECT: Duration = Duration::from_secs(2);
/// How long an agent keeps trying the instances of a service while all of them fail. Longer: the client is closed.
pub const PROXY_ALL_FAILING: Duration = Duration::from_secs(2);
/// The pause between those attempts.
pub const PROXY_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long all attempts for one client may take. Longer: the client is closed.
pub const PROXY_ALL_ATTEMPTS: Duration = Duration::from_secs(10);
/// How long an agent prefers other instances to one that failed to accept a connection.
pub const PROXY_SUSPENSION: Duration = Duration::from_secs(5);
/// How long a client may send nothing after the instance has closed its side. Longer: closed.
pub const PROXY_HALF_CLOSED: Duration = Duration::from_secs(60);
/// How long a forwarded connection is idle before the kernel probes both ends. No answer: closed.
pub const PROXY_KEEPALIVE: Duration = Duration::from_secs(60);
/// How long the data plane process may be absent. Longer: the agent reports all its published ports as failed.
pub const PROXY_ABSENT: Duration = Duration::from_secs(5);

/// Clients of all published UDP ports of one agent, and at most an eighth of its file descriptors. More: the port
/// forgets its least recently active clients.
pub const PROXY_FLOWS: usize = 16_384;
/// Clients of one published UDP port. More: likewise.
pub const PROXY_FLOWS_PER_PORT: usize = 4096;
/// How long a UDP client and its instance may both be silent. Longer: the client is forgotten.
pub const PROXY_FLOW_IDLE: Duration = Duration::from_secs(90);
/// How often idle clients, and those of removed or silent instances, are forgotten.
pub const PROXY_FLOW_SWEEP: Duration = Duration::from_millis(500);
/// The buffer for one datagram. UDP allows no larger one.
pub const PROXY_DATAGRAM_BYTES: usize = 64 * 1024;

/// The pause before an agent tries again to save its certificates.
pub const INGRESS_SAVE_RETRY: Duration = Duration::from_secs(2);
/// Ports that one agent reports as taken. More: omitted.
pub const ROUTES_FAILURES: usize = 1024;

/// How often an agent repeats the registration of its tunnel until its table shows it.
pub const NETWORK_REGISTER: Duration = Duration::from_secs(20);

/// Instances that one agent probes. Further ones count as reachable.
pub const PROBES: usize = 1024;
/// The time between two probes of a suspected instance that accepts connections.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(20);
/// The same for one that does not. The second failure is reported.
pub const PROBE_RETRY: Duration = Duration::from_secs(2);
/// Entries of `secrets_dir` that an agent reports. More: `shoal secret set` does not warn of them.
pub const SECRET_FILES: usize = 1_000;
/// Named volumes with database files that an agent reports. More: a second writer of the others is not refused.
pub const DATABASE_VOLUMES: usize = 1_000;
