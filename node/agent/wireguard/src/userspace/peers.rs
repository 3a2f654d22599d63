//! The peers of a user-space device: sessions, endpoints and allowed IPs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Packet, Tunn, TunnResult};
use boringtun::x25519::{PublicKey, StaticSecret};

use super::relay::Predecessor;
use super::transport::{Path, Transport};
use crate::backend::{Observed, Settings};
use crate::config::Subnet;
use crate::key::Key;
use crate::limits;

/// Holds any encrypted packet.
pub const BUFFER_BYTES: usize = limits::MTU_MAX as usize + 32;
/// The first byte of a data message.
const DATA: u8 = 4;
/// boringtun's session ids consist of a peer's index and this many bits of a counter.
const COUNTER_BITS: u32 = 8;
const INDEXES: u32 = 1 << (32 - COUNTER_BITS);
const MIN_PACKET_BYTES: usize = 20;
const KEEPALIVE: Duration = Duration::from_secs(limits::KEEPALIVE_SECONDS as u64);

/// The state that the forwarder shares with the reconciler.
pub struct Peers {
    /// Holds the sessions from before a handover.
    pub predecessor: Option<Predecessor>,
    private: StaticSecret,
    public: PublicKey,
    transport: Arc<Transport>,
    limiter: RateLimiter,
    /// For the tunnels, whose packets have already passed `limiter`.
    unlimited: Arc<RateLimiter>,
    indexes: BTreeMap<Key, u32>,
    tunnels: BTreeMap<u32, Tunnel>,
    allowed: AllowedIps,
    scratch: Vec<u8>,
}

struct Tunnel {
    noise: Box<Tunn>,
    path: Option<Path>,
    recovered: Option<Instant>,
    /// When the next keepalive is due. boringtun cannot turn its own off.
    keepalive: Option<Instant>,
    /// When to repeat the handshake that packets wait for.
    retry: Option<Instant>,
    /// The packets that wait for the next session. `Some` while the current one is about to expire.
    held: Option<Vec<Vec<u8>>>,
    /// The bytes of all packets that had to wait, which boringtun counts only after a handshake.
    delayed_bytes: u64,
}

/// Maps an address to the index of the peer with the longest matching prefix.
#[derive(Default)]
struct AllowedIps {
    owners: BTreeMap<Subnet, u32>,
    prefixes: BTreeSet<u8>,
}

impl Peers {
    pub fn new(key: Key, transport: Arc<Transport>) -> Self {
        let private = StaticSecret::from(key);
        let public = PublicKey::from(&private);
        Self {
            predecessor: None,
            private,
            public,
            transport,
            limiter: RateLimiter::new(&public, limits::HANDSHAKES_PER_SECOND),
            unlimited: Arc::new(RateLimiter::new(&public, u64::MAX)),
            indexes: BTreeMap::new(),
            tunnels: BTreeMap::new(),
            allowed: AllowedIps::default(),
            scratch: vec![0; BUFFER_BYTES],
        }
    }

    pub fn set(&mut self, key: &Key, settings: Settings<'_>) {
        let index = *self.indexes.entry(*key).or_insert_with(|| {
            // The next process derives the same index, which `Tunnel::recover` relies on.
            let preferred = u32::from_le_bytes([key[0], key[1], key[2], 0]);
            let mut candidates = (preferred..INDEXES).chain(0..preferred);
            candidates
                .find(|it| !self.tunnels.contains_key(it))
                .expect("peers are limited")
        });
        self.allowed.set(index, settings.allowed);
        let tunnel = self.tunnels.entry(index).or_insert_with(|| {
            let (private, limiter) = (self.private.clone(), Some(self.unlimited.clone()));
            let noise = Tunn::new(private, (*key).into(), None, None, index, limiter);
            Tunnel {
                noise: Box::new(noise),
                path: None,
                recovered: None,
                keepalive: Some(Instant::now() + KEEPALIVE),
                retry: None,
                held: None,
                delayed_bytes: 0,
            }
        });
        let due = tunnel.keepalive.unwrap_or_else(Instant::now);
        tunnel.keepalive = settings.has_keepalives.then_some(due);
        if let Some(remote) = settings.endpoint {
            tunnel.path = Some(Path {
                remote,
                local: None,
            });
            let handshake = tunnel
                .noise
                .format_handshake_initiation(&mut self.scratch, true);
            send(&self.transport, tunnel.path, handshake);
        }
    }

    pub fn remove(&mut self, key: &Key) {
        if let Some(index) = self.indexes.remove(key) {
            self.tunnels.remove(&index);
            self.allowed.set(index, &[]);
        }
    }

    pub fn observe(&self) -> BTreeMap<Key, Observed> {
        let peers = self.indexes.iter().map(|(key, index)| {
            let tunnel = &self.tunnels[index];
            let (session_age, sent, received, ..) = tunnel.noise.stats();
            let observed = Observed {
                endpoint: tunnel.path.map(|it| it.remote),
                session_age,
                received_bytes: received as u64,
                sent_bytes: sent as u64 + tunnel.delayed_bytes,
            };
            (*key, observed)
        });
        peers.collect()
    }

    /// Sends the keepalives and the handshakes that are due.
    pub fn tick(&mut self, now: Instant) {
        self.limiter.reset_count();
        self.predecessor.take_if(|it| it.has_expired());
        let (transport, buffer) = (&*self.transport, &mut self.scratch[..]);
        for (index, tunnel) in &mut self.tunnels {
            send(transport, tunnel.path, tunnel.noise.update_timers(buffer));
            let age = tunnel.noise.time_since_last_handshake();
            let jitter = Duration::from_secs(u64::from(*index) % limits::DOWN.as_secs());
            tunnel.keep_alive(transport, buffer, age > Some(limits::RENEW + jitter), now);
            if age >= Some(limits::EXPIRING) {
                tunnel.held.get_or_insert_default();
            } else {
                tunnel.release(transport, buffer);
            }
            let is_waiting = age.is_none() || tunnel.held.is_some();
            if tunnel.retry.take_if(|due| now >= *due).is_some() && is_waiting {
                let handshake = tunnel.noise.format_handshake_initiation(buffer, true);
                send(transport, tunnel.path, handshake);
            }
        }
    }

    /// Encrypts the segments of one packet, and returns the arguments of [`Transport::send_all`].
    /// Without a session, boringtun queues up to 256 segments.
    pub fn encrypt<'a, 'b>(
        &mut self,
        segments: impl Iterator<Item = &'a [u8]>,
        output: &'b mut [u8],
    ) -> Option<(Path, &'b [u8], usize)> {
        let mut segments = segments.peekable();
        let IpAddr::V4(destination) = Tunn::dst_address(segments.peek()?)? else {
            return None;
        };
        let Some(index) = self.allowed.owner(destination) else {
            self.transport.count_drop();
            return None;
        };
        let tunnel = self.tunnels.get_mut(&index)?;
        let (mut length, mut stride) = (0, None);
        for segment in segments {
            let result = match &mut tunnel.held {
                None => tunnel.noise.encapsulate(segment, &mut output[length..]),
                Some(held) if held.len() < limits::HELD_PACKETS => {
                    held.push(segment.to_vec());
                    (tunnel.noise).format_handshake_initiation(&mut self.scratch, false)
                }
                Some(_) => {
                    self.transport.count_drop();
                    continue;
                }
            };
            match result {
                TunnResult::WriteToNetwork(datagram) if datagram[0] == DATA => {
                    length += datagram.len();
                    stride.get_or_insert(datagram.len());
                }
                handshake => {
                    if matches!(handshake, TunnResult::WriteToNetwork(_)) {
                        tunnel.retry = Some(Instant::now() + limits::FIRST_RETRY);
                    }
                    tunnel.delayed_bytes += segment.len() as u64;
                    send(&self.transport, tunnel.path, handshake);
                }
            }
        }
        Some((tunnel.path?, &output[..length], stride?))
    }

    /// Handles a datagram, and returns the length of the packet in `output`: 0 for a handshake, a
    /// keepalive or a relayed datagram, and `None` if it is refused. `output` is as long as `datagram`.
    pub fn decrypt(&mut self, path: Path, datagram: &[u8], output: &mut [u8]) -> Option<usize> {
        let sender = Some(path.remote.ip());
        let packet = self
            .limiter
            .verify_packet(sender, datagram, &mut self.scratch);
        let packet = packet
            .map_err(|cookie| send(&self.transport, Some(path), cookie))
            .ok()?;
        let index = self.index_of(&packet)?;
        let tunnel = self.tunnels.get_mut(&index)?;
        let length = match tunnel.noise.decapsulate(sender, datagram, output) {
            TunnResult::Err(_) if matches!(packet, Packet::PacketData(_)) => {
                let is_relayed = self
                    .predecessor
                    .as_ref()
                    .is_some_and(|it| it.relay(datagram));
                if is_relayed && tunnel.path.is_some_and(|it| it.remote == path.remote) {
                    // A handshake is under way, and a second one would replace its session.
                    tunnel.recovered.get_or_insert_with(Instant::now);
                }
                send(
                    &self.transport,
                    Some(path),
                    tunnel.recover(&mut self.scratch),
                );
                return is_relayed.then_some(0);
            }
            TunnResult::Err(_) => return None,
            // A cookie does not authenticate its sender.
            TunnResult::Done if matches!(packet, Packet::PacketCookieReply(_)) => return Some(0),
            TunnResult::Done => Some(0),
            TunnResult::WriteToNetwork(reply) => {
                self.transport.send(path, reply);
                Some(0)
            }
            TunnResult::WriteToTunnelV4(plain, source) => {
                let is_allowed = self.allowed.owner(source) == Some(index);
                (is_allowed && plain.len() >= MIN_PACKET_BYTES).then_some(plain.len())
            }
            TunnResult::WriteToTunnelV6(..) => None,
        };
        tunnel.path = Some(path);
        if matches!(packet, Packet::HandshakeResponse(_)) {
            tunnel.release(&self.transport, &mut self.scratch);
        }
        // A responder may send its queued packets only after the initiator has used the session.
        if !matches!(packet, Packet::HandshakeInit(_)) {
            while let TunnResult::WriteToNetwork(queued) =
                tunnel.noise.decapsulate(None, &[], &mut self.scratch)
            {
                self.transport.send(path, queued);
            }
        }
        length
    }

    /// Decrypts a data message without sending anything, and returns the length of its packet.
    pub fn decrypt_relayed(&mut self, datagram: &[u8], output: &mut [u8]) -> Option<usize> {
        let index = self.index_of(&Tunn::parse_incoming_packet(datagram).ok()?)?;
        let noise = &mut self.tunnels.get_mut(&index)?.noise;
        let TunnResult::WriteToTunnelV4(plain, source) = noise.decapsulate(None, datagram, output)
        else {
            return None;
        };
        (self.allowed.owner(source) == Some(index)).then_some(plain.len())
    }

    fn index_of(&self, packet: &Packet<'_>) -> Option<u32> {
        let session = match packet {
            Packet::HandshakeInit(initiation) => {
                let sender = parse_handshake_anon(&self.private, &self.public, initiation).ok()?;
                return self.indexes.get(&sender.peer_static_public).copied();
            }
            Packet::HandshakeResponse(it) => it.receiver_idx,
            Packet::PacketCookieReply(it) => it.receiver_idx,
            Packet::PacketData(it) => it.receiver_idx,
        };
        Some(session >> COUNTER_BITS)
    }
}

impl Tunnel {
    /// boringtun lets a session expire that carries only keepalives, so an old one is renewed here.
    fn keep_alive(&mut self, transport: &Transport, buffer: &mut [u8], is_old: bool, now: Instant) {
        let Some(due) = &mut self.keepalive else {
            return;
        };
        if now >= *due {
            *due = now + KEEPALIVE;
            send(transport, self.path, self.noise.encapsulate(&[], buffer));
        }
        if is_old {
            let handshake = self.noise.format_handshake_initiation(buffer, false);
            send(transport, self.path, handshake);
        }
    }

    /// Sends the held packets. Without a session, boringtun queues them.
    fn release(&mut self, transport: &Transport, buffer: &mut [u8]) {
        for packet in self.held.take().into_iter().flatten() {
            send(
                transport,
                self.path,
                self.noise.encapsulate(&packet, buffer),
            );
        }
    }

    /// Answers a packet of a previous process's session with a handshake. This finds a peer behind
    /// NAT again. The endpoint changes only when an authentic response arrives.
    fn recover<'a>(&mut self, buffer: &'a mut [u8]) -> TunnResult<'a> {
        let is_due = self
            .recovered
            .is_none_or(|it| it.elapsed() >= limits::RECOVERY);
        if !is_due || self.noise.time_since_last_handshake().is_some() {
            return TunnResult::Done;
        }
        self.recovered = Some(Instant::now());
        self.noise.format_handshake_initiation(buffer, true)
    }
}

impl AllowedIps {
    fn set(&mut self, index: u32, subnets: &[Subnet]) {
        self.owners.retain(|_, owner| *owner != index);
        self.owners.extend(subnets.iter().map(|it| (*it, index)));
        self.prefixes
            .extend(subnets.iter().map(|it| it.prefix as u8));
    }

    fn owner(&self, address: Ipv4Addr) -> Option<u32> {
        let mut prefixes = self.prefixes.iter().rev();
        prefixes.find_map(|it| self.owners.get(&Subnet::new(address, *it)).copied())
    }
}

fn send(transport: &Transport, path: Option<Path>, result: TunnResult<'_>) {
    if let (Some(path), TunnResult::WriteToNetwork(datagram)) = (path, result) {
        transport.send(path, datagram);
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;
    use crate::key::public_key;

    const INITIATION: u8 = 1;
    /// An IPv4 header from 0.0.0.0 to 0.0.0.0.
    const PACKET: [u8; 20] = [
        0x45, 0, 0, 20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
    ];

    /// A device, and the other end of its only tunnel.
    struct Ends {
        peers: Peers,
        remote: Tunn,
        socket: UdpSocket,
    }

    impl Ends {
        fn new() -> Self {
            let open = || UdpSocket::bind("127.0.0.1:0").unwrap();
            let transport = Arc::new(Transport::adopt(open().into()).unwrap());
            let own = public_key(&[1; 32]).into();
            let mut ends = Self {
                peers: Peers::new([1; 32], transport),
                remote: Tunn::new([2; 32].into(), own, None, None, 1, None),
                socket: open(),
            };
            ends.set(false);
            ends.tunnel().path = Some(ends.path());
            ends
        }

        fn set(&mut self, has_keepalives: bool) {
            let settings = Settings {
                endpoint: None,
                allowed: &[Subnet::default()],
                has_keepalives,
            };
            self.peers.set(&public_key(&[2; 32]), settings);
        }

        fn path(&self) -> Path {
            Path {
                remote: self.socket.local_addr().unwrap(),
                local: None,
            }
        }

        fn tunnel(&mut self) -> &mut Tunnel {
            self.peers.tunnels.values_mut().next().unwrap()
        }

        /// Returns whether the packet has to wait.
        fn submit(&mut self) -> bool {
            let packets = [&PACKET[..]].into_iter();
            self.peers.encrypt(packets, &mut [0; 256]).is_none()
        }

        /// The datagrams since the last call.
        fn sent(&mut self) -> Vec<Vec<u8>> {
            self.peers.transport.send(self.path(), &[0]);
            let datagrams = std::iter::repeat_with(|| {
                let mut datagram = [0; 256];
                let length = self.socket.recv(&mut datagram).unwrap();
                datagram[..length].to_vec()
            });
            datagrams.take_while(|it| it != &[0]).collect()
        }

        /// Answers the last handshake, and counts the packets that arrive then.
        fn accept(&mut self) -> usize {
            let (initiation, mut buffer) = (self.sent().pop().unwrap(), [0; 256]);
            let TunnResult::WriteToNetwork(response) =
                self.remote.decapsulate(None, &initiation, &mut buffer)
            else {
                panic!("{initiation:?}");
            };
            self.peers.decrypt(self.path(), response, &mut [0; 256]);
            let packets = self.sent().into_iter().filter(|it| {
                let result = self.remote.decapsulate(None, it, &mut buffer);
                matches!(result, TunnResult::WriteToTunnelV4(..))
            });
            packets.count()
        }

        /// The types of the datagrams that the timers send in ten intervals of keepalives.
        fn idle(&mut self) -> Vec<u8> {
            let start = Instant::now();
            (0..10).for_each(|it| self.peers.tick(start + KEEPALIVE * it));
            self.sent().iter().map(|it| it[0]).collect()
        }
    }

    #[test]
    fn an_idle_tunnel_sends_only_the_keepalives_that_it_is_set_to() {
        let mut ends = Ends::new();
        assert_eq!(ends.idle(), []);
        assert!(ends.submit());
        assert_eq!((ends.accept(), ends.idle()), (1, vec![]));
        ends.set(true);
        assert_eq!(ends.idle(), [DATA; 10]);
    }

    #[test]
    fn a_lost_first_handshake_is_repeated_early_and_counts_as_traffic() {
        let mut ends = Ends::new();
        assert!(ends.submit() && ends.submit());
        assert_eq!(ends.idle(), [INITIATION; 2]);
        assert_eq!(ends.peers.observe().pop_first().unwrap().1.sent_bytes, 40);
    }

    #[test]
    fn packets_wait_for_the_successor_of_an_expiring_session() {
        let mut ends = Ends::new();
        assert!(ends.submit());
        ends.accept();
        ends.tunnel().held = Some(Vec::new());
        assert!(ends.submit() && ends.submit());
        assert_eq!(ends.accept(), 2);
        assert!(!ends.submit());
    }

    #[test]
    fn the_longest_prefix_owns_an_address() {
        let (mut allowed, address) = (AllowedIps::default(), Ipv4Addr::new(10, 1, 2, 3));
        allowed.set(1, &[Subnet::new(address, 24)]);
        allowed.set(2, &[Subnet::new(address, 16)]);
        assert_eq!(allowed.owner(address), Some(1));
        assert_eq!(allowed.owner([10, 2, 2, 3].into()), None);
        allowed.set(1, &[]);
        assert_eq!(allowed.owner(address), Some(2));
    }
}
