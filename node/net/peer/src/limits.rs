//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::{ACCEPT_PAUSE, TCP_UNREAD};

/// Connections in their handshake or enrolling, and at most a quarter of the file descriptors. Full: the oldest one
/// of the address that has the most is closed and counted.
pub const PEER_HANDSHAKES: usize = 1024;
/// How long such a connection is safe from being closed for a newer one. The accept loop waits meanwhile.
pub const PEER_HANDSHAKE_GRACE: Duration = Duration::from_millis(500);
/// How long a machine without a certificate may stay connected to enroll. Longer: closed.
pub const PEER_ENROLL: Duration = Duration::from_secs(30);
/// How long the trust connection of an evicted node stays open, so that the master can report the eviction.
pub const PEER_EVICTION_NOTICE: Duration = Duration::from_secs(2);
/// Bytes in one frame from a peer without a valid certificate, which enrolls or renews. More: the connection is closed.
pub const PEER_UNVERIFIED_FRAME_BYTES: usize = 32 * 1024;
/// Bytes that a TLS connection between masters reads from the kernel at once.
pub const PEER_TLS_READ_BYTES: usize = 64 * 1024;
/// Open incoming connections. More: refused and counted. Ours: the last surviving master of a large cluster can hold
/// the session, trust and routes connections of every agent.
pub const PEER_CONNECTIONS: usize = 32_000;
/// How long a handshake may take; a remote site and a TLS listener allow 15 s. Longer: closed and counted.
pub const PEER_HANDSHAKE: Duration = Duration::from_secs(5);
/// Bytes in a handshake. More: closed and counted.
pub const PEER_HANDSHAKE_BYTES: usize = 4 * 1024;
/// Bytes in one frame. More: the connection is closed. Ours: a session's largest message fits.
pub const PEER_FRAME_BYTES: usize = 17 * 1024 * 1024;
/// Bytes in one read from a connection.
pub const PEER_READ_BYTES: usize = 256 * 1024;

/// Payloads queued for one connection to another master. Full: dropped and counted.
pub const PEER_QUEUE: usize = 8 * 1024;

/// Messages from masters that wait for an agent's feed client. Full: the connections wait.
pub const FEED_EVENTS: usize = 4;

/// Payloads in one write.
pub const PEER_BATCH: usize = 256;
/// The first pause before reconnecting to a master.
pub const PEER_RETRY_MIN: Duration = Duration::from_millis(20);
/// The longest pause before reconnecting to a master.
pub const PEER_RETRY_MAX: Duration = Duration::from_millis(500);
/// How long data sent to a peer may stay unread. Longer: the kernel closes the connection.
pub const PEER_UNREAD: Duration = Duration::from_secs(15);
/// How long the session or trust connection of a remote site is idle before TCP probes it. Ours: above their heartbeats.
pub const PEER_REMOTE_KEEPALIVE: Duration = Duration::from_secs(60);

/// How long a remote site tries one path to a master before it also tries the next. Ours.
pub const RELAY_STAGGER: Duration = Duration::from_secs(1);
/// The same for the path that worked last. Ours: a relayed handshake takes five round trips, of 600 ms by satellite.
pub const RELAY_HEAD_START: Duration = Duration::from_secs(3);
/// How long a remote site prefers a relay that worked. Then it tries the direct path first again. Ours.
pub const RELAY_MEMORY: Duration = Duration::from_secs(600);
/// How long a remote site asks for no relay to a master after a refusal, because each request costs a handshake. Ours.
pub const RELAY_PAUSE: Duration = Duration::from_secs(60);
/// Masters whose path a remote site remembers. More: it forgets all.
pub const RELAY_PATHS: usize = 64;
/// The relay's receive buffer for the other master. Ours: a slow uplink must drain it before that master gives up.
pub const RELAY_BUFFER_BYTES: usize = 64 * 1024;

const _: () = assert!(PEER_FRAME_BYTES > shoal_api::limits::SESSION_MESSAGE_BYTES);
const _: () = assert!(PEER_FRAME_BYTES >= shoal_quorum::limits::ENTRY_BYTES + (512 << 10));
const _: () = assert!(PEER_FRAME_BYTES >= shoal_feed::limits::TABLE_BYTES + (512 << 10));
const _: () = assert!(PEER_HANDSHAKE_BYTES < PEER_FRAME_BYTES);

/// The status line and headers of a proxy's response. More: the connection fails. Ours.
pub const PROXY_RESPONSE_BYTES: usize = 8 << 10;
