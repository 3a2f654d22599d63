//! Bounds and intervals of the tunnels.

use std::time::Duration;

/// Peers of one device. Further peers are skipped and reported.
pub const PEERS: usize = 65_536;
/// Allowed subnets of one peer. They must fit into one netlink attribute.
pub const ALLOWED_IPS: usize = 1024;
/// The smallest MTU of a device.
pub const MTU_MIN: u32 = 576;
/// The largest MTU of a device.
pub const MTU_MAX: u32 = 9000;
/// The interval at which the device is compared with its configuration.
pub const RECONCILE: Duration = Duration::from_secs(5);
/// Replaces [`RECONCILE`] during the first [`FAST_RETRIES`] failures in a row.
pub const RETRY: Duration = Duration::from_millis(50);
/// Failures that are retried after [`RETRY`]: enough for a previous process to release the device
/// and the ports.
pub const FAST_RETRIES: u32 = 200;
/// The keepalive interval. Many NAT gateways forget a UDP flow after 30 s.
pub const KEEPALIVE_SECONDS: u16 = 25;
/// Peers that are asked to dial back at once. Their datagrams fit into a default socket buffer. More: they wait.
pub const DIAL_BACKS: usize = 128;
/// How long a peer may take to dial back. Longer: its tunnel gets keepalives.
pub const DIAL_BACK: Duration = Duration::from_secs(12);
/// The longest pause before such a peer is asked again.
pub const DIAL_BACK_RETRY: Duration = Duration::from_secs(600);
/// The least time before a peer that has dialled back is asked again.
pub const DIAL_BACK_VALID: Duration = Duration::from_secs(3600);
/// The lifetime of a session. *Source*: `Reject-After-Time` in the WireGuard paper.
pub const SESSION: Duration = Duration::from_secs(180);
/// From this age of a user-space session, packets wait for the next one. The peer may expire it a little earlier.
pub const EXPIRING: Duration = Duration::from_secs(175);
/// Packets of one peer that wait for the next session. More: dropped and counted.
pub const HELD_PACKETS: usize = 256;
/// When user space first repeats a handshake that packets wait for. WireGuard's own interval is 5 s.
pub const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The earliest age at which a user-space session with keepalives is renewed.
pub const RENEW: Duration = Duration::from_secs(125);
/// A peer that needs a session and has none is recreated at this interval. It is shorter than [`DOWN`], because a
/// step of the wall clock makes the kernel's sessions look expired.
pub const RECREATE: Duration = Duration::from_secs(15);
/// A peer that needs a session and has none counts as down after this time.
pub const DOWN: Duration = Duration::from_secs(30);
/// The resolution of the user-space timers.
pub const TICK: Duration = Duration::from_millis(500);
/// The least time between two handshakes that packets of a lost session trigger for one peer.
pub const RECOVERY: Duration = Duration::from_secs(1);
/// How long a replaced process decrypts its sessions. An idle peer behind NAT uses one until its next keepalive.
pub const RELAY: Duration = Duration::from_secs(30);
/// Above this rate, a sender of handshakes must prove its address with a cookie.
pub const HANDSHAKES_PER_SECOND: u64 = 1000;
/// How long a peer's handshake may wait in the socket. Longer: dropped and counted, and the peer repeats it.
pub const HANDSHAKE_DELAY: Duration = Duration::from_millis(1500);
/// Each buffer of the UDP socket. A full buffer drops packets.
pub const SOCKET_BYTES: usize = 4 << 20;
/// Packets that one read or write of the TUN device handles.
pub const BATCH: usize = 128;
/// Attempts to probe a peer.
pub const PROBE_ROUNDS: u32 = 4;
/// The wait for the replies to one round of probes.
pub const PROBE_WAIT: Duration = Duration::from_millis(750);

const _: () = assert!(RENEW.as_secs() + DOWN.as_secs() < EXPIRING.as_secs());
const _: () = assert!(2 * RECONCILE.as_secs() < DIAL_BACK.as_secs());
const _: () = assert!(RECREATE.as_secs() + RECONCILE.as_secs() < DOWN.as_secs());
