//! Finds the peers that can reach this host at any time, so that their tunnels need no keepalives.
//!
//! Behind NAT or a stateful firewall, only keepalives hold the path open. To rule both out, the host sends a random
//! token through the tunnel. The peer returns it outside the tunnel, from a new port, to the host's configured endpoint.
//! Any failure leaves the keepalives on, as does a peer that does not know this exchange.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use crate::backend::Observed;
use crate::config::Peer;
use crate::key::{Key, generate_key};
use crate::limits;
use crate::probe::{MAGIC, PROBE_PORT, REQUEST, Requests, Token};

const UDP_HEADER_BYTES: u32 = 8;

/// Both sides of the exchange, for all peers of a device.
#[derive(Default)]
pub struct DialBacks {
    pub requests: Requests,
    /// This host's endpoint, for which the results hold.
    endpoint: String,
    results: BTreeMap<Key, Outcome>,
    round: Option<Round>,
}

struct Outcome {
    has_arrived: bool,
    since: Instant,
    /// The time until the next request.
    pause: Duration,
}

/// The requests that await their tokens.
struct Round {
    since: Instant,
    tokens: BTreeMap<Token, Key>,
    listeners: Vec<Socket>,
    /// The socket that sent the requests. It stays open to absorb the peers' probe replies.
    _sender: UdpSocket,
}

impl DialBacks {
    /// Whether the peer's last token has arrived.
    pub fn has_arrived(&self, key: &Key) -> bool {
        self.results.get(key).is_some_and(|it| it.has_arrived)
    }

    pub fn forget(&mut self, key: &Key) {
        self.results.remove(key);
        if let Some(round) = &mut self.round {
            round.tokens.retain(|_, peer| peer != key);
        }
    }

    pub fn set_endpoint(&mut self, endpoint: &str) {
        if self.endpoint != endpoint {
            endpoint.clone_into(&mut self.endpoint);
            (self.results, self.round) = Default::default();
        }
    }

    /// Reads the tokens that have arrived, and ends a round that is complete or late.
    pub fn collect(&mut self, now: Instant) {
        let Some(mut round) = self.round.take() else {
            return;
        };
        let mut packet = [0; 128];
        for mut listener in &round.listeners {
            let packets = std::iter::from_fn(|| {
                let length = listener.read(&mut packet).ok()?;
                Some(packet[..length].last_chunk::<32>().copied())
            });
            let tokens = packets.take(2 * limits::DIAL_BACKS).flatten();
            for key in tokens.filter_map(|it| round.tokens.remove(&it)) {
                self.record(key, true, now);
            }
        }
        if now - round.since >= limits::DIAL_BACK {
            (round.tokens.into_values()).for_each(|key| self.record(key, false, now));
        } else if !round.tokens.is_empty() {
            self.round = Some(round);
        }
    }

    pub fn record(&mut self, key: Key, has_arrived: bool, since: Instant) {
        let pause = match self.results.get(&key).filter(|it| !it.has_arrived) {
            _ if has_arrived => limits::DIAL_BACK_VALID,
            Some(failure) => limits::DIAL_BACK_RETRY.min(failure.pause * 2),
            None => limits::RECONCILE,
        };
        let outcome = Outcome {
            has_arrived,
            since,
            pause,
        };
        self.results.insert(key, outcome);
    }

    /// Sends each peer's token back outside the tunnel. Skips a peer whose packets come from
    /// another endpoint than its configured one, because that peer is behind NAT.
    pub fn answer(&self, peers: &BTreeMap<Key, Peer>, observed: &BTreeMap<Key, Observed>) {
        let requests = self.requests.take();
        for (key, peer) in peers {
            if let Some(token) = requests.get(&peer.address)
                && let Some(endpoint) = observed.get(key).and_then(|it| it.endpoint)
                && peer.socket_address() == Some(endpoint)
            {
                let _lost = Socket::new(Domain::for_address(endpoint), Type::DGRAM, None)
                    .and_then(|it| it.send_to(&[&MAGIC[..], token].concat(), &endpoint.into()));
            }
        }
    }

    /// Starts a round with the peers that are due. It wakes no idle tunnel. `open` gives a socket in the tunnel.
    pub fn request(
        &mut self,
        (peers, observed): (&BTreeMap<Key, Peer>, &BTreeMap<Key, Observed>),
        open: impl FnOnce() -> io::Result<UdpSocket>,
        now: Instant,
    ) -> io::Result<()> {
        let due = peers.iter().filter(|(key, _)| {
            observed
                .get(*key)
                .is_some_and(|it| it.session_age.is_some())
                && (self.results.get(*key)).is_none_or(|it| now - it.since >= it.pause)
        });
        let due = Vec::from_iter(due.take(limits::DIAL_BACKS));
        if self.round.is_some() || due.is_empty() {
            return Ok(());
        }
        let listeners = [Domain::IPV4, Domain::IPV6].into_iter().flat_map(listen);
        let (listeners, sender, mut tokens) = (listeners.collect(), open()?, BTreeMap::new());
        for (key, peer) in due {
            let token = generate_key()?;
            let request = [&[REQUEST], &MAGIC[..], &token].concat();
            let _lost = sender.send_to(&request, (Ipv4Addr::from(peer.address), PROBE_PORT));
            tokens.insert(token, *key);
        }
        self.round = Some(Round {
            since: now,
            tokens,
            listeners,
            _sender: sender,
        });
        Ok(())
    }
}

/// A raw socket sees the datagrams that the firewall has accepted, also those for the kernel's WireGuard.
fn listen(domain: Domain) -> io::Result<Socket> {
    use libc::{
        BPF_B, BPF_IMM, BPF_IND, BPF_JEQ, BPF_JMP, BPF_LD, BPF_LDX, BPF_MSH, BPF_RET, BPF_W,
    };
    let step =
        |code: u32, skip_if_false, value| SockFilter::new(code as u16, 0, skip_if_false, value);
    // Only the packets of IPv4 start with their IP header.
    let header_length = match domain == Domain::IPV4 {
        true => BPF_B | BPF_MSH,
        false => BPF_IMM,
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(Protocol::UDP))?;
    socket.attach_filter(&[
        step(BPF_LDX | header_length, 0, 0),
        step(BPF_LD | BPF_W | BPF_IND, 0, UDP_HEADER_BYTES),
        step(BPF_JMP | BPF_JEQ, 1, u32::from_be_bytes(MAGIC)),
        step(BPF_RET, 0, u32::MAX),
        step(BPF_RET, 0, 0),
    ])?;
    Ok(socket)
}
