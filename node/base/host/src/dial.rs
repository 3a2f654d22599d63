//! Opens TCP connections from a node's own loopback address.
//!
//! Linux gives every connection on loopback the source 127.0.0.1. A firewall rule, such as that of a network fault,
//! could then not distinguish the nodes of a development cluster.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::net::{TcpSocket, TcpStream};

/// Connects to an address. `own` is the source if both are IPv4 loopback addresses.
///
/// # Errors
/// The bind or the connect fails.
pub async fn connect(own: Option<IpAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let is_loopback = |ip: &IpAddr| ip.is_ipv4() && ip.is_loopback();
    let Some(own) = own.filter(|own| is_loopback(own) && is_loopback(&to.ip())) else {
        return TcpStream::connect(to).await;
    };
    let socket = TcpSocket::new_v4()?;
    // Otherwise the port could not be taken by a listener until this connection has left TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::new(own, 0))?;
    socket.connect(to).await
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_listener_sees_the_own_address() {
        let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let own = IpAddr::from([127, 0, 0, 3]);
        let _stream = connect(Some(own), listener.local_addr().unwrap())
            .await
            .unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip(), own);
    }
}
