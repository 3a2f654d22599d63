//! Deletes flows from the kernel's connection tracking table, over netlink.
//!
//! *Source*: `linux/netlink.h` and `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use shoal_api::network::Transport;

use crate::limits;

const MESSAGE_HEADER_BYTES: usize = 16;
/// `nfgenmsg`: the address family, a version and a resource id.
const IPV4_HEADER: [u8; 4] = [libc::AF_INET as u8, 0, 0, 0];
/// The kernel puts at most 32 KiB of a dump into one datagram.
const DATAGRAM_BYTES: usize = 32 * 1024;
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
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::NETFILTER));
    let socket = rustix::net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    set_socket_timeout(&socket, Timeout::Recv, Some(limits::TOOL_TIME))?;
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
    let length = MESSAGE_HEADER_BYTES + IPV4_HEADER.len() + attributes.len();
    let sequence_and_port = [0; 8];
    let message = [
        &(length as u32).to_ne_bytes()[..],
        &kind.to_ne_bytes(),
        &((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes(),
        &sequence_and_port,
        &IPV4_HEADER,
        attributes,
    ];
    rustix::net::send(socket, &message.concat(), SendFlags::empty())?;
    let mut buffer = vec![0; DATAGRAM_BYTES];
    loop {
        let receive = || rustix::net::recv(socket, &mut buffer[..], RecvFlags::empty());
        let (length, _) = rustix::io::retry_on_intr(receive)?;
        for (kind, body) in messages(&buffer[..length]) {
            if matches!(i32::from(kind), libc::NLMSG_DONE | libc::NLMSG_ERROR) {
                return match body.first_chunk().map(|code| i32::from_ne_bytes(*code)) {
                    Some(code @ -4095..0) => Err(Errno::from_raw_os_error(-code).into()),
                    Some(_) | None => Ok(()),
                };
            }
            entry(body.get(IPV4_HEADER.len()..).unwrap_or_default());
        }
    }
}

/// The type and the body of each message in a datagram.
fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d, e, f] = bytes.first_chunk()?;
        let length = u32::from_ne_bytes([a, b, c, d]) as usize;
        let body = bytes.get(MESSAGE_HEADER_BYTES..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((u16::from_ne_bytes([e, f]), body))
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
