//! Opens the data plane's sockets to backends. The host has no route to a private address, so such a socket is
//! created in the router's namespace.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{PoisonError, RwLock};

use tokio::net::{TcpSocket, TcpStream};

use crate::settings::Subnet;
use crate::space;

/// The private range and the router's namespace. A data plane process serves one agent.
pub(super) static ROUTER: RwLock<Option<(Subnet, File)>> = RwLock::new(None);

/// Connects to a backend, which may be on a private network.
///
/// # Errors
/// The connection failed.
pub async fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = open_towards(to, || match to {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    })?;
    socket.connect(to).await
}

/// A nonblocking socket that is connected to a backend, which may be on a private network.
///
/// # Errors
/// The socket cannot be created, or there is no route.
pub fn udp_socket(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = open_towards(to, || match to {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)),
    })?;
    socket.connect(to)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn open_towards<T>(to: SocketAddr, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let router = ROUTER.read().unwrap_or_else(PoisonError::into_inner);
    match (&*router, to.ip()) {
        (Some((range, router)), IpAddr::V4(ip)) if range.contains(ip) => space::visit(router, open),
        _ => open(),
    }
}
