//! Keys and peers of the kernel's WireGuard devices. *Source*: `linux/wireguard.h`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use netlink_bindings::wireguard::{IterableWgpeer, OpSetDeviceDo, Request, WgpeerFlags};

use crate::socket::Socket;

/// A device of type `wireguard`.
#[derive(Debug)]
pub struct Device {
    socket: Socket,
    name: String,
}

/// What the kernel knows about a peer.
#[derive(Debug)]
pub struct Peer {
    /// The public key.
    pub key: [u8; 32],
    /// Where packets are sent.
    pub endpoint: Option<SocketAddr>,
    /// The Unix time of the last handshake, or 0.
    pub handshake_seconds: u64,
    /// Since the peer was added.
    pub received_bytes: u64,
    /// Since the peer was added.
    pub sent_bytes: u64,
}

impl Device {
    /// Refers to a device in the namespace of the calling thread.
    pub fn open(name: &str) -> io::Result<Self> {
        Ok(Self {
            socket: Socket::open(libc::NETLINK_GENERIC)?,
            name: name.into(),
        })
    }

    /// Sets the private key and the UDP port.
    pub fn listen(&self, key: &[u8; 32], port: u16) -> io::Result<()> {
        let mut request = self.change();
        request
            .encode()
            .push_private_key(key)
            .push_listen_port(port);
        self.socket.send(&request)
    }

    /// Lists the peers.
    pub fn peers(&self) -> io::Result<Vec<Peer>> {
        let mut request = Request::new().op_get_device_dump();
        request.encode().push_ifname_bytes(self.name.as_bytes());
        let parts = self.socket.query(&request, |it| {
            Some(Vec::from_iter(it.get_peers().ok()?.filter_map(decode_peer)))
        })?;
        Ok(parts.into_iter().flatten().collect())
    }

    /// Adds or updates a peer, and replaces its allowed subnets. Without `endpoint`, the current one remains.
    pub fn set_peer(
        &self,
        key: &[u8; 32],
        endpoint: Option<SocketAddr>,
        keepalive_seconds: u16,
        allowed: impl Iterator<Item = (Ipv4Addr, u8)>,
    ) -> io::Result<()> {
        let mut request = self.change();
        let mut peer = request
            .encode()
            .array_peers()
            .entry_nested()
            .push_public_key(key)
            .push_flags(WgpeerFlags::ReplaceAllowedips as u32)
            .push_persistent_keepalive_interval(keepalive_seconds);
        if let Some(endpoint) = endpoint {
            peer = peer.push_endpoint(endpoint);
        }
        allowed.fold(peer.array_allowedips(), |list, (address, prefix)| {
            list.entry_nested()
                .push_family(libc::AF_INET as u16)
                .push_ipaddr(address.into())
                .push_cidr_mask(prefix)
                .end_nested()
        });
        self.socket.send(&request)
    }

    /// Removes a peer, if it exists.
    pub fn remove_peer(&self, key: &[u8; 32]) -> io::Result<()> {
        let mut request = self.change();
        request
            .encode()
            .array_peers()
            .entry_nested()
            .push_public_key(key)
            .push_flags(WgpeerFlags::RemoveMe as u32);
        self.socket.send(&request)
    }

    fn change(&self) -> OpSetDeviceDo<'static> {
        let mut request = Request::new().op_set_device_do();
        request.encode().push_ifname_bytes(self.name.as_bytes());
        request
    }
}

/// Returns `None` for an entry that only continues the subnets of the previous one.
fn decode_peer(peer: IterableWgpeer<'_>) -> Option<Peer> {
    Some(Peer {
        key: peer.get_public_key().ok()?.try_into().ok()?,
        endpoint: peer.get_endpoint().ok(),
        handshake_seconds: peer.get_last_handshake_time().ok()?.sec,
        received_bytes: peer.get_rx_bytes().ok()?,
        sent_bytes: peer.get_tx_bytes().ok()?,
    })
}
