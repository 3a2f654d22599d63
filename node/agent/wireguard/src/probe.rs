//! Tests tunnels with UDP packets of the full MTU, which each peer sends back.
//!
//! Handshakes and pings are small, so they succeed on a path that loses large packets.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{Domain, Socket, Type};

use crate::limits;
use crate::namespace::Namespace;
use crate::status::{PeerStatus, Status};
use crate::worker::{Worker, lock};

/// The UDP port that answers probes. It is reachable only through a tunnel.
pub const PROBE_PORT: u16 = 7949;
/// The first byte of a packet. Replies differ from requests, so that two responders cannot loop.
pub const REQUEST: u8 = b'?';
const REPLY: u8 = b'!';
/// Precedes a [`Token`] in both directions. No WireGuard message starts with it.
pub const MAGIC: [u8; 4] = *b"SHDB";
/// The IPv4 and UDP headers.
const HEADER_BYTES: u32 = 28;
/// The packet sizes to try after the full size has failed.
const SMALLER: [u32; 7] = [1420, 1380, 1340, 1280, 1200, 1000, limits::MTU_MIN];

/// The result for one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The peer's state before the probe.
    pub peer: PeerStatus,
    /// The size of the largest IP packet that came back. In a healthy tunnel, it is the MTU.
    pub largest: Option<u32>,
}

/// Probes all peers of a device at once. It takes 3 s if a peer does not answer.
///
/// # Errors
/// The device or its address does not exist, or the process may not enter its namespace.
pub fn probe(status: &Status) -> io::Result<Vec<Probe>> {
    let namespace = Namespace::open(&status.namespace)?;
    let socket = namespace.enter(|| bind(&status.interface, status.address.into(), 0))?;
    let mtu = status.mtu.clamp(limits::MTU_MIN, limits::MTU_MAX);
    let target = |peer: &PeerStatus| SocketAddr::from((Ipv4Addr::from(peer.address), PROBE_PORT));
    let mut largest: BTreeMap<_, _> = status.peers.iter().map(|it| (target(it), None)).collect();
    let request = vec![REQUEST; mtu as usize];
    for round in 0..limits::PROBE_ROUNDS {
        for target in status.peers.iter().map(target) {
            let smaller = SMALLER.into_iter().filter(|size| round > 0 && *size < mtu);
            for size in smaller
                .chain([mtu])
                .filter(|size| Some(*size) > largest[&target])
            {
                let _lost = socket.send_to(&request[..(size - HEADER_BYTES) as usize], target);
            }
            collect(&socket, &mut largest);
        }
        let deadline = Instant::now() + limits::PROBE_WAIT;
        while largest.values().any(|size| *size < Some(mtu))
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let left = Timespec::try_from(left).expect("the wait is short");
            let _interrupted = poll(&mut [PollFd::new(&socket, PollFlags::IN)], Some(&left));
            collect(&socket, &mut largest);
        }
    }
    let result = |peer: &PeerStatus| Probe {
        peer: peer.clone(),
        largest: largest[&target(peer)],
    };
    Ok(status.peers.iter().map(result).collect())
}

fn collect(socket: &UdpSocket, largest: &mut BTreeMap<SocketAddr, Option<u32>>) {
    let mut reply = [0; limits::MTU_MAX as usize];
    while let Ok((length, source)) = socket.recv_from(&mut reply) {
        if let Some(size) = largest.get_mut(&source) {
            *size = Some(length as u32 + HEADER_BYTES).max(*size);
        }
    }
}

/// What a peer asks to get back outside the tunnel.
pub type Token = [u8; 32];

/// The tokens that peers have sent, by their address in the tunnel.
#[derive(Clone, Default)]
pub struct Requests(Arc<Mutex<BTreeMap<u32, Token>>>);

impl Requests {
    pub fn take(&self) -> BTreeMap<u32, Token> {
        std::mem::take(&mut *lock(&self.0))
    }

    /// Keeps the token of a probe that has one.
    fn note(&self, source: SocketAddr, probe: &[u8]) {
        let token = probe.strip_prefix(&MAGIC).and_then(|it| it.try_into().ok());
        let mut all = lock(&self.0);
        if let (SocketAddr::V4(source), Some(token)) = (source, token)
            && all.len() < limits::PEERS
        {
            all.insert(source.ip().to_bits(), token);
        }
    }
}

/// Answers probes until the result is dropped.
pub fn respond(interface: &str, address: Ipv4Addr, requests: Requests) -> io::Result<Worker> {
    let socket = bind(interface, address, PROBE_PORT)?;
    Worker::spawn("wg-probes", move |stop| {
        let mut packet = [0; limits::MTU_MAX as usize];
        while stop.wait([socket.as_fd()], None).is_some() {
            if let Ok((length @ 1.., source)) = socket.recv_from(&mut packet)
                && packet[0] == REQUEST
            {
                requests.note(source, &packet[1..length]);
                packet[0] = REPLY;
                let _lost = socket.send_to(&packet[..length], source);
            }
        }
    })
}

/// A nonblocking socket that sends through the device.
pub fn bind(interface: &str, address: Ipv4Addr, port: u16) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM.nonblocking(), None)?;
    socket.bind_device(Some(interface.as_bytes()))?;
    socket.bind(&SocketAddr::from((address, port)).into())?;
    Ok(socket.into())
}
