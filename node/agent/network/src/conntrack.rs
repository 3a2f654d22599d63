//! Deletes flows from the kernel's connection tracking table, over netlink.
//!
//! *Source*: `linux/netlink.h` and `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;

use shoal_api::network::Transport;

use crate::netlink;

/// `nfgenmsg`: the address family, a version and a resource id.
const IPV4_HEADER: [u8; 4] = [libc::AF_INET as u8, 0, 0, 0];
const CT_GET: u16 = 0x101;
const CT_DELETE: u16 = 0x102;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ZONE: u16 = 18;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;

/// The addresses of one direction of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple {
    pub source: SocketAddrV4,
    pub destination: SocketAddrV4,
}

/// A tracked flow. Without NAT, `reply` is `original` reversed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    pub original: Tuple,
    pub reply: Tuple,
}

/// Deletes the IPv4 TCP and UDP flows that match.
///
/// # Errors
/// The kernel lacks `nf_conntrack_netlink`, or the process lacks `CAP_NET_ADMIN`.
pub fn delete(mut matches: impl FnMut(Transport, Flow) -> bool) -> io::Result<()> {
    let socket = netlink::open(rustix::net::netlink::NETFILTER)?;
    let mut keys = Vec::new();
    request(&socket, CT_GET, libc::NLM_F_DUMP, &[], |entry| {
        if let (Some(transport), Some(flow)) = (transport(entry), flow(entry))
            && matches(transport, flow)
        {
            keys.push(key(entry));
        }
    })?;
    for key in keys {
        match request(&socket, CT_DELETE, libc::NLM_F_ACK, &key, |_| ()) {
            // The entry can expire after the dump.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

/// Sends a request, and passes the attributes of each entry in the response to `entry`.
fn request(
    socket: &OwnedFd,
    kind: u16,
    flags: libc::c_int,
    attributes: &[u8],
    mut entry: impl FnMut(&[u8]),
) -> io::Result<()> {
    let body = [&IPV4_HEADER[..], attributes].concat();
    netlink::request(socket, kind, flags, &body, |it| {
        entry(it.get(IPV4_HEADER.len()..).unwrap_or_default())
    })
}

/// The type, the value and the whole encoding of each attribute.
fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8], &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d] = bytes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = bytes.get(4..length)?;
        let (whole, rest) = bytes.split_at_checked(length.next_multiple_of(4))?;
        bytes = rest;
        let kind = u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16;
        Some((kind, value, whole))
    })
}

fn value(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find_map(|(kind, value, _)| (kind == wanted).then_some(value))
}

fn transport(entry: &[u8]) -> Option<Transport> {
    let protocol = value(value(entry, CTA_TUPLE_ORIG)?, CTA_TUPLE_PROTO)?;
    match i32::from(*value(protocol, CTA_PROTO_NUM)?.first()?) {
        libc::IPPROTO_TCP => Some(Transport::Tcp),
        libc::IPPROTO_UDP => Some(Transport::Udp),
        _ => None,
    }
}

/// The flow of an entry, if its protocol has ports.
fn flow(entry: &[u8]) -> Option<Flow> {
    let tuple = |direction| {
        let tuple = value(entry, direction)?;
        let (ips, protocol) = (value(tuple, CTA_TUPLE_IP)?, value(tuple, CTA_TUPLE_PROTO)?);
        let end = |ip, port| {
            let ip = Ipv4Addr::from(*value(ips, ip)?.first_chunk::<4>()?);
            let port = u16::from_be_bytes(*value(protocol, port)?.first_chunk()?);
            Some(SocketAddrV4::new(ip, port))
        };
        Some(Tuple {
            source: end(CTA_IP_V4_SRC, CTA_PROTO_SRC_PORT)?,
            destination: end(CTA_IP_V4_DST, CTA_PROTO_DST_PORT)?,
        })
    };
    Some(Flow {
        original: tuple(CTA_TUPLE_ORIG)?,
        reply: tuple(CTA_TUPLE_REPLY)?,
    })
}

/// The attributes that identify an entry.
fn key(entry: &[u8]) -> Vec<u8> {
    let parts = attributes(entry).filter(|(kind, ..)| matches!(*kind, CTA_TUPLE_ORIG | CTA_ZONE));
    let key: Vec<u8> = parts.flat_map(|(.., whole)| whole).copied().collect();
    assert!(
        !key.is_empty(),
        "a request without a tuple flushes the table"
    );
    key
}
