//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

pub(crate) use shoal_host::limits::ACCEPT_PAUSE;

/// Open connections to all published ports of one agent, and at most a quarter of its file descriptors. More: closed
/// and counted.
pub const PROXY_CONNECTIONS: usize = 16_384;
/// Connections that the kernel queues for one published port. More: the client's handshake is delayed.
pub const PROXY_BACKLOG: u32 = 4096;
/// Threads that forward connections, and at most one per CPU. They start with the first published port.
pub const PROXY_THREADS: usize = 4;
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
/// How often an agent tries again to listen on a published port that is taken.
pub const PROXY_REBIND: Duration = Duration::from_secs(1);

/// The shortest time between two computations of the routes on a master.
pub const ROUTES_INTERVAL: Duration = Duration::from_millis(50);
/// How long a master may be without a leader, or wait for a read. Longer: its agents follow another master.
pub const ROUTES_LEADERLESS: Duration = Duration::from_secs(2);
/// Agents that wait for their first routes from a master. More: closed, and the agent dials again.
pub const ROUTES_ARRIVALS: usize = 1024;
/// An agent's first pause before it dials a master for routes again. It doubles after each failure.
pub const ROUTES_REDIAL_MIN: Duration = Duration::from_millis(100);
/// The longest such pause.
pub const ROUTES_REDIAL_MAX: Duration = Duration::from_secs(2);
/// Bytes in the routes of all published ports. More: logged, and agents keep their last routes.
pub const ROUTES_BYTES: usize = 16 * 1024 * 1024;
/// Ports that one agent reports as taken. More: omitted.
pub const ROUTES_FAILURES: usize = 1024;
/// Characters in the reason that an agent gives for such a port. More: cut off.
pub const ROUTES_FAILURE_CHARS: usize = 300;

const _: () = assert!(ROUTES_BYTES < shoal_peer::limits::PEER_FRAME_BYTES);
