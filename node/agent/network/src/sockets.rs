//! Aborts the TCP connections of other processes, as `ss --kill` does.
//!
//! *Source*: sock_diag(7) and `linux/inet_diag.h`.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};

use crate::netlink;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// ESTABLISHED, SYN_SENT, FIN_WAIT1 and FIN_WAIT2. In later states the peer has sent everything, and the process may still read it.
const WAITING: u32 = (1 << 1) | (1 << 2) | (1 << 4) | (1 << 5);

/// `inet_diag_sockid`: two ports, two addresses, an interface and a cookie.
type Id = [u8; 48];
/// The local and the remote address of a connection.
pub type Ends = (SocketAddrV4, SocketAddrV4);

/// Aborts these connections in the network namespace of this thread.
///
/// # Errors
/// The kernel lacks `CONFIG_INET_DIAG_DESTROY`, or the process lacks `CAP_NET_ADMIN`.
pub fn abort(connections: &BTreeSet<Ends>) -> io::Result<()> {
    let socket = netlink::open(rustix::net::netlink::SOCK_DIAG)?;
    for family in [libc::AF_INET, libc::AF_INET6] {
        let header = [family as u8, libc::IPPROTO_TCP as u8, 0, 0];
        let body = |id: &Id| [&header[..], &WAITING.to_ne_bytes()[..], &id[..]].concat();
        // Without the cookie from a dump, the request for a closed connection would abort the listener of its port.
        let mut ids = Vec::<Id>::new();
        netlink::request(
            &socket,
            SOCK_DIAG_BY_FAMILY,
            libc::NLM_F_DUMP,
            &body(&[0; 48]),
            |entry| {
                let id: Option<&Id> = entry.get(4..).and_then(|it| it.first_chunk());
                ids.extend(
                    id.copied()
                        .filter(|id| ends(family, id).is_some_and(|it| connections.contains(&it))),
                );
            },
        )?;
        for id in ids {
            match netlink::request(&socket, SOCK_DESTROY, libc::NLM_F_ACK, &body(&id), |_| ()) {
                // The connection can close after the dump.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle
                    ) => {}
                aborted => aborted?,
            }
        }
    }
    Ok(())
}

/// An IPv6 socket can have an IPv4 connection.
fn ends(family: libc::c_int, id: &Id) -> Option<Ends> {
    let end = |port: usize, ip: usize| {
        let ip = match family {
            libc::AF_INET => Ipv4Addr::from(*id[ip..].first_chunk::<4>()?),
            _ => Ipv6Addr::from(*id[ip..].first_chunk::<16>()?).to_ipv4_mapped()?,
        };
        Some(SocketAddrV4::new(
            ip,
            u16::from_be_bytes([id[port], id[port + 1]]),
        ))
    };
    end(0, 4).zip(end(2, 20))
}
