//! Lists and deletes flows in the kernel's connection tracking table. *Source*: `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::SocketAddrV4;

use netlink_bindings::conntrack::{IterableConntrackAttrs, IterableTupleAttrs, Nfgenmsg, Request};
use netlink_bindings::traits::{NetlinkRequest as _, Pusher as _};

use crate::socket::{Socket, tolerate};

/// It takes the same attributes as the request for one entry.
const CT_DELETE: u16 = 0x102;
/// `TCP_CONNTRACK_TIME_WAIT` and `TCP_CONNTRACK_CLOSE`. *Source*: `linux/netfilter/nf_conntrack_tcp.h`.
const TCP_CLOSED: [u8; 2] = [7, 8];

/// The addresses of one direction of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple {
    /// The sender.
    pub source: SocketAddrV4,
    /// The receiver, before NAT.
    pub destination: SocketAddrV4,
}

/// A tracked flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// The direction of the first packet.
    pub original: Tuple,
    /// Without NAT, this is `original` reversed.
    pub reply: Tuple,
}

/// Passes each IPv4 flow that has ports to `visit`, except the TCP connections that have closed.
///
/// # Errors
/// As for [`delete`].
pub fn each_open(mut visit: impl FnMut(Flow)) -> io::Result<()> {
    let socket = Socket::open(libc::NETLINK_NETFILTER)?;
    let listed = socket.query(&Request::new().op_get_dump(&header()), |(_, entry)| {
        let tcp = entry.get_protoinfo().and_then(|it| it.get_protoinfo_tcp());
        let state = tcp.and_then(|it| it.get_tcp_state());
        if !state.is_ok_and(|it| TCP_CLOSED.contains(&it)) {
            visit(flow(entry)?);
        }
        None::<()>
    });
    listed.map(drop)
}

/// Deletes the IPv4 flows that match. `matches` gets each flow that has ports, with its `IPPROTO_*` number.
///
/// # Errors
/// The kernel lacks `nf_conntrack_netlink`, or the process lacks `CAP_NET_ADMIN`.
pub fn delete(mut matches: impl FnMut(libc::c_int, Flow) -> bool) -> io::Result<()> {
    let socket = Socket::open(libc::NETLINK_NETFILTER)?;
    let header = header();
    let keys = socket.query(&Request::new().op_get_dump(&header), |(_, entry)| {
        let original = entry.get_tuple_orig().ok()?;
        let protocol = original.get_tuple_proto().ok()?.get_proto_num().ok()?;
        matches(protocol.into(), flow(entry)?).then(|| {
            // A request without a tuple would flush the table.
            let mut key = Request::new().op_get_do(&header);
            key.encode()
                .nested_tuple_orig()
                .as_vec_mut()
                .extend(original.get_buf());
            if let Ok(zone) = entry.get_zone() {
                key.encode().push_zone(zone);
            }
            key
        })
    })?;
    // An entry can expire after the dump.
    keys.iter()
        .try_for_each(|key| tolerate(&[libc::ENOENT], socket.send_as(CT_DELETE, key.payload())))
}

fn header() -> Nfgenmsg {
    Nfgenmsg {
        nfgen_family: libc::AF_INET as u8,
        ..Nfgenmsg::new()
    }
}

fn flow(entry: IterableConntrackAttrs<'_>) -> Option<Flow> {
    Some(Flow {
        original: tuple(entry.get_tuple_orig().ok()?)?,
        reply: tuple(entry.get_tuple_reply().ok()?)?,
    })
}

fn tuple(tuple: IterableTupleAttrs<'_>) -> Option<Tuple> {
    let (ips, ports) = (tuple.get_tuple_ip().ok()?, tuple.get_tuple_proto().ok()?);
    Some(Tuple {
        source: SocketAddrV4::new(ips.get_ip_v4_src().ok()?, ports.get_proto_src_port().ok()?),
        destination: SocketAddrV4::new(ips.get_ip_v4_dst().ok()?, ports.get_proto_dst_port().ok()?),
    })
}
