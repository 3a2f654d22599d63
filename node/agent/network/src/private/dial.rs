//! Opens the data plane's sockets to backends. The host has no route to a private address, so such a socket is
//! created in the router's namespace.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{PoisonError, RwLock};

use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::settings::Subnet;
use crate::{Networks, limits, space};

/// The agent's router. It can be global, because a data plane process serves only one agent.
pub(super) static ROUTER: RwLock<Option<Entrance>> = RwLock::new(None);

/// The way into the private range.
pub(super) struct Entrance {
    pub range: Subnet,
    /// The router's namespace.
    pub namespace: File,
    /// See [`super::Config::is_detached`].
    pub is_detached: bool,
}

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

/// Connects from the agent's process to backends, on the paths of its data plane. Returns the error of each.
pub async fn probe(networks: &Networks, addresses: Vec<String>) -> Vec<Option<String>> {
    let router = networks.router.channels.get().and_then(|channels| {
        let config = channels.config.borrow();
        let config = config.as_ref().filter(|it| it.inode != 0)?;
        Some((super::dns::range(config), config.namespace.clone()))
    });
    let running = addresses.into_iter().map(|address| {
        let router = router.clone();
        tokio::spawn(timeout(limits::PROBE_CONNECT, async move {
            match (router, address.parse()) {
                (Some((range, path)), Ok(SocketAddr::V4(to))) if range.contains(*to.ip()) => {
                    let socket = space::visit(&File::open(path)?, TcpSocket::new_v4)?;
                    socket.connect(to.into()).await.map(drop)
                }
                _ => TcpStream::connect(address).await.map(drop),
            }
        }))
    });
    let mut errors = Vec::new();
    for one in Vec::from_iter(running) {
        let result = one.await.ok().and_then(Result::ok);
        let kind = result.map_or(Some(io::ErrorKind::TimedOut), |it| {
            it.err().map(|it| it.kind())
        });
        errors.push(kind.map(|it| it.to_string()));
    }
    errors
}

/// Whether a peer's router answers. Its kernel refuses the connection. A local failure is no evidence against the peer.
pub(super) async fn answers(router: &str, peer: Ipv4Addr) -> bool {
    let Ok(socket) = space::within(router, TcpSocket::new_v4) else {
        return true;
    };
    let to = SocketAddr::from((peer, shoal_wireguard::PROBE_PORT));
    timeout(limits::ROUTER_CHECK, socket.connect(to))
        .await
        .is_ok()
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
        (Some(router), IpAddr::V4(ip)) if router.range.contains(ip) => match router.is_detached {
            true => Err(io::ErrorKind::NetworkUnreachable.into()),
            false => space::visit(&router.namespace, open),
        },
        _ => open(),
    }
}
