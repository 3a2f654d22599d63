//! The desired state of a device, and its validation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use crate::key::{Key, public_key};
use crate::limits;

/// The default UDP port. Another VPN often holds WireGuard's usual port, 51820.
pub const DEFAULT_PORT: u16 = 7948;

/// The desired state of a device.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Config {
    /// The device's name, of 1 to 15 bytes.
    #[prost(string, tag = "1")]
    pub interface: String,
    /// A key from [`generate_key`](crate::generate_key).
    #[prost(bytes = "vec", tag = "2")]
    pub private_key: Vec<u8>,
    /// The UDP port, on all addresses of the host.
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// The device's MTU. With 0, it follows the routes to the peers.
    #[prost(uint32, tag = "4")]
    pub mtu: u32,
    /// The device's IPv4 address, which answers probes.
    #[prost(fixed32, tag = "5")]
    pub address: u32,
    /// The subnets that the host routes to the device.
    #[prost(message, repeated, tag = "6")]
    pub routes: Vec<Subnet>,
    /// The only hosts that the device exchanges packets with.
    #[prost(message, repeated, tag = "7")]
    pub peers: Vec<Peer>,
    /// The path of the device's network namespace, or empty for the caller's. The UDP port is always
    /// in the caller's.
    #[prost(string, tag = "8")]
    pub namespace: String,
    /// This host's [`Peer::endpoint`]. After a change, all tunnels get keepalives until their peers reach it again.
    #[prost(string, tag = "9")]
    pub endpoint: String,
}

/// The other end of a tunnel.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Peer {
    /// The node's name, for messages.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The key that identifies the peer.
    #[prost(bytes = "vec", tag = "2")]
    pub public_key: Vec<u8>,
    /// `IP:PORT`, or empty. The source of the peer's last authentic packet takes precedence.
    #[prost(string, tag = "3")]
    pub endpoint: String,
    /// The destinations that lead to the peer, and the sources that it may use.
    #[prost(message, repeated, tag = "4")]
    pub allowed_ips: Vec<Subnet>,
    /// The peer's [`Config::address`].
    #[prost(fixed32, tag = "5")]
    pub address: u32,
    /// Changes when the peer reboots. The peer is then recreated, because WireGuard ignores
    /// handshakes from a clock that went backwards.
    #[prost(string, tag = "6")]
    pub boot: String,
}

/// An IPv4 subnet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Subnet {
    /// The first address.
    #[prost(fixed32, tag = "1")]
    pub address: u32,
    /// The prefix length, from 0 to 32.
    #[prost(uint32, tag = "2")]
    pub prefix: u32,
}

impl Subnet {
    /// The subnet that contains `address`.
    pub fn new(address: Ipv4Addr, prefix: u8) -> Self {
        let host_bits = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
        Self {
            address: u32::from(address) & !host_bits,
            prefix: prefix.into(),
        }
    }

    fn check(&self) -> Result<(), String> {
        match self.prefix <= 32 && *self == Self::new(self.address.into(), self.prefix as u8) {
            true => Ok(()),
            false => Err(format!("{self} is not a subnet")),
        }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from(self.address), self.prefix)
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("interface", &self.interface)
            .field("port", &self.port)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}

/// The private key and the port of a device.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub key: Key,
    pub port: u16,
}

/// A valid configuration.
pub struct Desired {
    /// Without its peers.
    pub config: Config,
    pub identity: Identity,
    pub peers: BTreeMap<Key, Peer>,
    /// The problem of the first invalid peer. Invalid peers do not affect the others.
    pub skipped: Option<String>,
}

impl Desired {
    pub fn new(mut config: Config) -> Result<Self, String> {
        let Config {
            interface,
            port,
            mtu,
            ..
        } = &config;
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..libc::IFNAMSIZ).contains(&interface.len()) || !interface.bytes().all(is_legal) {
            return Err(format!("`{interface}` is not a valid device name"));
        }
        let Ok(key) = Key::try_from(&config.private_key[..]) else {
            return Err("the private key must have 32 bytes".into());
        };
        let Ok(port @ 1..) = u16::try_from(*port) else {
            return Err(format!("port {port} must be between 1 and 65535"));
        };
        let (min, max) = (limits::MTU_MIN, limits::MTU_MAX);
        if *mtu != 0 && !(min..=max).contains(mtu) {
            return Err(format!("MTU {mtu} must be between {min} and {max}"));
        }
        config.routes.iter().try_for_each(Subnet::check)?;
        let (mut peers, mut taken, mut skipped) = (BTreeMap::new(), BTreeSet::new(), None);
        let own = public_key(&key);
        for peer in std::mem::take(&mut config.peers) {
            let problem = match peer.check(&taken) {
                Err(problem) => problem,
                Ok(key) if key == own || peers.contains_key(&key) => {
                    "another node has its key".into()
                }
                Ok(_) if peers.len() == limits::PEERS => "there are too many peers".into(),
                Ok(key) => {
                    taken.extend(&peer.allowed_ips);
                    peers.insert(key, peer);
                    continue;
                }
            };
            skipped.get_or_insert(format!("skipped peer {}: {problem}", peer.name));
        }
        Ok(Self {
            config,
            identity: Identity { key, port },
            peers,
            skipped,
        })
    }
}

impl Peer {
    pub(crate) fn socket_address(&self) -> Option<SocketAddr> {
        self.endpoint.parse().ok()
    }

    fn check(&self, taken: &BTreeSet<Subnet>) -> Result<Key, String> {
        if !self.endpoint.is_empty() && self.socket_address().is_none() {
            return Err(format!("endpoint `{}` is not IP:PORT", self.endpoint));
        }
        if self.allowed_ips.len() > limits::ALLOWED_IPS {
            return Err(format!("it has more than {} subnets", limits::ALLOWED_IPS));
        }
        self.allowed_ips.iter().try_for_each(Subnet::check)?;
        if let Some(subnet) = self.allowed_ips.iter().find(|it| taken.contains(it)) {
            return Err(format!("{subnet} belongs to another peer"));
        }
        Key::try_from(&self.public_key[..]).map_err(|_| "its key must have 32 bytes".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(edit: fn(&mut Config)) -> Result<Desired, String> {
        let peer = |number| Peer {
            name: format!("a{number}"),
            public_key: vec![number; 32],
            allowed_ips: vec![Subnet::new([10, 0, number, 1].into(), 24)],
            ..Peer::default()
        };
        let mut config = Config {
            interface: "wg".into(),
            private_key: vec![213; 32],
            port: 1,
            peers: vec![peer(1), peer(2), peer(3)],
            ..Config::default()
        };
        edit(&mut config);
        Desired::new(config)
    }

    #[test]
    fn an_invalid_device_is_refused() {
        let error = |edit| edited(edit).err().unwrap();
        assert!(error(|it| it.interface = "wg%d".into()).contains("device name"));
        assert!(error(|it| it.private_key.clear()).contains("32 bytes"));
        assert!(error(|it| it.port = 65_536).contains("port 65536"));
        assert!(error(|it| it.mtu = 100).contains("MTU 100"));
    }

    #[test]
    fn an_invalid_peer_is_skipped_and_named() {
        let edits: [fn(&mut Config); 6] = [
            |it| it.peers[1].public_key.clear(),
            |it| it.peers[1].public_key = vec![1; 32],
            |it| it.peers[1].public_key = public_key(&[213; 32]).into(),
            |it| it.peers[1].endpoint = "a2".into(),
            |it| it.peers[1].allowed_ips[0].prefix = 33,
            |it| it.peers[1].allowed_ips = it.peers[0].allowed_ips.clone(),
        ];
        for edit in edits {
            let desired = edited(edit).unwrap();
            assert!(desired.peers.values().map(|it| &it.name).eq(["a1", "a3"]));
            assert!(desired.skipped.unwrap().starts_with("skipped peer a2: "));
        }
    }

    #[test]
    fn debug_output_omits_the_private_key() {
        assert!(!format!("{:?}", edited(|_| ()).unwrap().config).contains("213"));
    }
}
