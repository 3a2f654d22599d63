//! Lists and aborts the TCP sockets of other processes, as `ss` does.
//!
//! *Source*: sock_diag(7) and `linux/inet_diag.h`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};

use netlink_bindings::inet_diag::{ReqV2, Request, Sockid};

use crate::socket::{Socket, tolerate};

const SOCK_DESTROY: u16 = 21;
/// ESTABLISHED, SYN_SENT, FIN_WAIT1 and FIN_WAIT2. In later states the peer has sent everything, and the process may still read it.
const WAITING: u32 = (1 << 1) | (1 << 2) | (1 << 4) | (1 << 5);

/// The local and the remote address of a connection.
pub type Ends = (SocketAddrV4, SocketAddrV4);

/// The state of a socket, with the kernel's number.
#[derive(Clone, Copy, Debug)]
pub enum State {
    /// It has a connection.
    Established = 1,
    /// It accepts connections.
    Listening = 10,
}

/// The local addresses of the TCP sockets in one state, in the network namespace of this thread.
///
/// # Errors
/// The kernel lacks `CONFIG_INET_TCP_DIAG`.
pub fn local_addresses(state: State) -> io::Result<Vec<SocketAddr>> {
    let (socket, mut all) = (Socket::open(libc::NETLINK_SOCK_DIAG)?, Vec::new());
    for family in [libc::AF_INET, libc::AF_INET6] {
        let dump = Request::new().op_tcp_diag_dump(&ReqV2 {
            family: family as u8,
            protocol: libc::IPPROTO_TCP as u8,
            states: 1 << state as u32,
            ..ReqV2::new()
        });
        all.extend(socket.query(&dump, |(it, _)| {
            let ip = match family {
                libc::AF_INET => IpAddr::from(*it.sockid.src.first_chunk::<4>()?),
                _ => Ipv6Addr::from(it.sockid.src).to_canonical(),
            };
            Some(SocketAddr::new(ip, it.sockid.sport()))
        })?);
    }
    Ok(all)
}

/// Aborts these connections in the network namespace of this thread.
///
/// # Errors
/// The kernel lacks `CONFIG_INET_DIAG_DESTROY`, or the process lacks `CAP_NET_ADMIN`.
pub fn abort(connections: &BTreeSet<Ends>) -> io::Result<()> {
    let socket = Socket::open(libc::NETLINK_SOCK_DIAG)?;
    for family in [libc::AF_INET, libc::AF_INET6] {
        let header = |sockid| ReqV2 {
            family: family as u8,
            protocol: libc::IPPROTO_TCP as u8,
            states: WAITING,
            sockid,
            ..ReqV2::new()
        };
        // Without the cookie from a dump, the request for a closed connection would abort the listener of its port.
        let dump = Request::new().op_tcp_diag_dump(&header(Sockid::new()));
        let ids = socket.query(&dump, |(it, _)| {
            connections
                .contains(&ends(family, &it.sockid)?)
                .then_some(it.sockid)
        })?;
        for id in ids {
            // The connection can close after the dump.
            tolerate(
                &[libc::ENOENT, libc::ESTALE],
                socket.send_as(SOCK_DESTROY, header(id).as_slice()),
            )?;
        }
    }
    Ok(())
}

/// An IPv6 socket can have an IPv4 connection.
fn ends(family: libc::c_int, id: &Sockid) -> Option<Ends> {
    let end = |ip: [u8; 16], port| {
        let ip = match family {
            libc::AF_INET => Ipv4Addr::from(*ip.first_chunk::<4>()?),
            _ => Ipv6Addr::from(ip).to_ipv4_mapped()?,
        };
        Some(SocketAddrV4::new(ip, port))
    };
    end(id.src, id.sport()).zip(end(id.dst, id.dport()))
}
