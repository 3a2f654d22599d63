//! The UDP socket, with segmentation offload (GSO) and receive offload (GRO).

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery};
use socket2::{Domain, Socket, Type};

use crate::limits;

/// The largest payload of one send call.
const PAYLOAD_BYTES: usize = 65_507;

/// A non-blocking socket for IPv4 and, if the host has it, IPv6.
pub struct Transport {
    pub socket: Socket,
    state: UdpSocketState,
    dropped: AtomicU64,
}

/// The addresses of the packets to a peer.
#[derive(Clone, Copy)]
pub struct Path {
    pub remote: SocketAddr,
    /// The address that the peer sent to. Its NAT gateway accepts replies only from there.
    pub local: Option<IpAddr>,
}

impl Transport {
    pub fn bind(port: u16) -> io::Result<Self> {
        let open = |domain| Socket::new(domain, Type::DGRAM, None);
        let (socket, any) = match open(Domain::IPV6) {
            Ok(socket) => {
                socket.set_only_v6(false)?;
                (socket, IpAddr::from(Ipv6Addr::UNSPECIFIED))
            }
            Err(_) => (open(Domain::IPV4)?, Ipv4Addr::UNSPECIFIED.into()),
        };
        socket.bind(&SocketAddr::new(any, port).into())?;
        Self::adopt(socket)
    }

    /// Uses a socket that is already bound.
    pub fn adopt(socket: Socket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        // As with the kernel's WireGuard, routers may fragment the encrypted packets.
        sockopt::set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::DONT)?;
        // In a user namespace, the host's limits apply.
        sockopt::set_socket_recv_buffer_size_force(&socket, limits::SOCKET_BYTES)
            .or_else(|_| socket.set_recv_buffer_size(limits::SOCKET_BYTES))?;
        sockopt::set_socket_send_buffer_size_force(&socket, limits::SOCKET_BYTES)
            .or_else(|_| socket.set_send_buffer_size(limits::SOCKET_BYTES))?;
        Ok(Self {
            socket,
            state,
            dropped: AtomicU64::new(0),
        })
    }

    /// Reads the waiting datagrams of one sender, with the time that they have spent in the socket.
    pub fn receive<'a>(
        &self,
        buffer: &'a mut [u8],
    ) -> Option<(Path, Duration, std::slice::Chunks<'a, u8>)> {
        let mut meta = [RecvMeta::default()];
        let socket = (&self.socket).into();
        self.state
            .recv(socket, &mut [IoSliceMut::new(buffer)], &mut meta)
            .ok()?;
        let [
            RecvMeta {
                mut addr,
                len,
                stride,
                dst_ip,
                timestamp,
                ..
            },
        ] = meta;
        addr.set_ip(addr.ip().to_canonical());
        let path = Path {
            remote: addr,
            local: dst_ip.map(|it| it.to_canonical()),
        };
        let delay = timestamp.and_then(|it| (UNIX_EPOCH + it).elapsed().ok());
        Some((
            path,
            delay.unwrap_or_default(),
            buffer[..len].chunks(stride.max(1)),
        ))
    }

    /// Sends consecutive datagrams of `stride` bytes. The last one may be shorter.
    pub fn send_all(&self, path: Path, datagrams: &[u8], stride: usize) {
        let count = self.state.max_gso_segments().min(PAYLOAD_BYTES / stride);
        for batch in datagrams.chunks(count * stride) {
            // GSO fails with some drivers, and for datagrams that need fragmentation.
            if batch.len() <= stride || !self.transmit(path, batch, Some(stride)) {
                batch.chunks(stride).for_each(|it| self.send(path, it));
            }
        }
    }

    pub fn send(&self, path: Path, datagram: &[u8]) {
        // The host may have lost the local address.
        let fallback = Path {
            local: None,
            ..path
        };
        if !self.transmit(path, datagram, None) && !self.transmit(fallback, datagram, None) {
            self.count_drop();
        }
    }

    fn transmit(&self, path: Path, contents: &[u8], segment_size: Option<usize>) -> bool {
        let transmit = Transmit {
            destination: path.remote,
            ecn: None,
            contents,
            segment_size,
            src_ip: path.local,
        };
        self.state
            .try_send((&self.socket).into(), &transmit)
            .is_ok()
    }

    pub fn count_drop(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}
