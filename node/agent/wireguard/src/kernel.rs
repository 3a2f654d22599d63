//! The kernel's WireGuard, over generic netlink. *Source*: `linux/wireguard.h`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use rustix::net::netlink::GENERIC;

use crate::backend::{Backend, Observed};
use crate::config::{Identity, Subnet};
use crate::key::Key;
use crate::limits;
use crate::namespace::Namespace;
use crate::netlink::{Netlink, attribute, attributes, fixed, nested, string, value};

/// Each is a `genlmsghdr`: the command and the version.
const GET_FAMILY: [u8; 4] = [libc::CTRL_CMD_GETFAMILY as u8, 1, 0, 0];
const GET_DEVICE: [u8; 4] = [0, 1, 0, 0];
const SET_DEVICE: [u8; 4] = [1, 1, 0, 0];
const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_PORT: u16 = 6;
const DEVICE_PEERS: u16 = 8;
const PEER_KEY: u16 = 1;
const PEER_FLAGS: u16 = 3;
const PEER_ENDPOINT: u16 = 4;
const PEER_KEEPALIVE: u16 = 5;
const PEER_HANDSHAKE: u16 = 6;
const PEER_RECEIVED: u16 = 7;
const PEER_SENT: u16 = 8;
const PEER_SUBNETS: u16 = 9;
const FLAG_REMOVE: u32 = 1;
const FLAG_REPLACE_SUBNETS: u32 = 2;
const SUBNET_FAMILY: u16 = 1;
const SUBNET_ADDRESS: u16 = 2;
const SUBNET_PREFIX: u16 = 3;
const INET: [u8; 2] = (libc::AF_INET as u16).to_ne_bytes();
const INET6: [u8; 2] = (libc::AF_INET6 as u16).to_ne_bytes();

/// A device of type `wireguard`.
pub struct Kernel {
    netlink: Netlink,
    family: u16,
    name: String,
}

impl Kernel {
    pub fn open(namespace: &Namespace, name: &str) -> io::Result<Self> {
        let netlink = Netlink::open(namespace, Some(GENERIC))?;
        let wanted = string(libc::CTRL_ATTR_FAMILY_NAME as u16, "wireguard");
        let body = [&GET_FAMILY[..], &wanted].concat();
        let response = netlink
            .request(libc::GENL_ID_CTRL as u16, 0, &body)?
            .concat();
        let family = fixed(
            &response[GET_FAMILY.len()..],
            libc::CTRL_ATTR_FAMILY_ID as u16,
        );
        let family = u16::from_ne_bytes(family.ok_or(io::ErrorKind::InvalidData)?);
        Ok(Self {
            netlink,
            family,
            name: name.into(),
        })
    }

    fn set_device(&self, fields: &[Vec<u8>]) -> io::Result<()> {
        let body = [
            SET_DEVICE.into(),
            string(DEVICE_NAME, &self.name),
            fields.concat(),
        ];
        self.netlink
            .request(self.family, 0, &body.concat())
            .map(drop)
    }

    fn set_peer(&self, key: &Key, flags: u32, fields: &[Vec<u8>]) -> io::Result<()> {
        let flags = attribute(PEER_FLAGS, &flags.to_ne_bytes());
        let peer = nested(0, &[attribute(PEER_KEY, key), flags, fields.concat()]);
        self.set_device(&[nested(DEVICE_PEERS, &[peer])])
    }
}

impl Backend for Kernel {
    fn listen(&mut self, identity: Identity) -> io::Result<()> {
        let port = attribute(DEVICE_PORT, &identity.port.to_ne_bytes());
        self.set_device(&[attribute(DEVICE_PRIVATE_KEY, &identity.key), port])
    }

    fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
        let body = [GET_DEVICE.into(), string(DEVICE_NAME, &self.name)].concat();
        let parts = self.netlink.request(self.family, libc::NLM_F_DUMP, &body)?;
        let lists = parts
            .iter()
            .filter_map(|it| value(&it[GET_DEVICE.len()..], DEVICE_PEERS));
        Ok(lists
            .flat_map(attributes)
            .filter_map(|(_, peer)| decode_peer(peer))
            .collect())
    }

    fn set(&self, key: &Key, endpoint: Option<SocketAddr>, allowed: &[Subnet]) -> io::Result<()> {
        let subnets = allowed.iter().map(|subnet| {
            let address = attribute(SUBNET_ADDRESS, &subnet.address.to_be_bytes());
            let prefix = attribute(SUBNET_PREFIX, &[subnet.prefix as u8]);
            nested(0, &[attribute(SUBNET_FAMILY, &INET), address, prefix])
        });
        let mut fields = vec![
            attribute(PEER_KEEPALIVE, &limits::KEEPALIVE_SECONDS.to_ne_bytes()),
            nested(PEER_SUBNETS, &subnets.collect::<Vec<_>>()),
        ];
        fields.extend(endpoint.map(|it| attribute(PEER_ENDPOINT, &encode_endpoint(it))));
        self.set_peer(key, FLAG_REPLACE_SUBNETS, &fields)
    }

    fn remove(&self, key: &Key) -> io::Result<()> {
        self.set_peer(key, FLAG_REMOVE, &[])
    }

    fn dropped_packets(&self) -> u64 {
        0
    }
}

/// Returns `None` for an entry that only continues the subnets of the previous one.
fn decode_peer(peer: &[u8]) -> Option<(Key, Observed)> {
    let number = |kind| fixed(peer, kind).map(u64::from_ne_bytes);
    let seconds = number(PEER_HANDSHAKE)?;
    let age = (UNIX_EPOCH + Duration::from_secs(seconds))
        .elapsed()
        .unwrap_or_default();
    let observed = Observed {
        endpoint: value(peer, PEER_ENDPOINT).and_then(decode_endpoint),
        session_age: (seconds != 0 && age < limits::SESSION).then_some(age),
        received_bytes: number(PEER_RECEIVED)?,
        sent_bytes: number(PEER_SENT)?,
    };
    Some((fixed(peer, PEER_KEY)?, observed))
}

/// A `sockaddr_in` or a `sockaddr_in6`.
fn encode_endpoint(endpoint: SocketAddr) -> Vec<u8> {
    let port = endpoint.port().to_be_bytes();
    match endpoint {
        SocketAddr::V4(v4) => [&INET[..], &port, &v4.ip().octets(), &[0; 8]].concat(),
        SocketAddr::V6(v6) => {
            let scope = v6.scope_id().to_ne_bytes();
            [&INET6[..], &port, &[0; 4], &v6.ip().octets(), &scope].concat()
        }
    }
}

fn decode_endpoint(bytes: &[u8]) -> Option<SocketAddr> {
    let (&[a, b, c, d], rest) = bytes.split_first_chunk()?;
    let port = u16::from_be_bytes([c, d]);
    match [a, b] {
        INET => Some((*rest.first_chunk::<4>()?, port).into()),
        INET6 => Some((*rest.get(4..)?.first_chunk::<16>()?, port).into()),
        _ => None,
    }
}
