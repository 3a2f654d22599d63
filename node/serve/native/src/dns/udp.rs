//! A UDP socket that replies from the address to which a datagram was sent.
//!
//! On a wildcard bind the kernel would choose the source address by route, and resolvers drop a response from another
//! address (RFC 2181, section 4.1).

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// The socket.
#[derive(Debug)]
pub struct ReplySocket {
    socket: UdpSocket,
    state: UdpSocketState,
}

/// The two ends of a received datagram.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    /// The sender.
    pub client: SocketAddr,
    local: Option<IpAddr>,
}

impl ReplySocket {
    /// The buffer size that [`ReplySocket::receive`] needs.
    pub const BUFFER_BYTES: usize = u16::MAX as usize;

    /// Binds an address.
    pub async fn bind(address: SocketAddr) -> io::Result<ReplySocket> {
        let socket = UdpSocket::bind(address).await?;
        let state = UdpSocketState::new((&socket).into())?;
        Ok(ReplySocket { socket, state })
    }

    /// Waits for datagrams from one client. The kernel can deliver several at once.
    pub async fn receive<'a>(
        &self,
        buffer: &'a mut [u8],
    ) -> io::Result<(Ends, std::slice::Chunks<'a, u8>)> {
        let mut meta = [RecvMeta::default()];
        let receive = || {
            let buffers = &mut [IoSliceMut::new(buffer)];
            self.state.recv((&self.socket).into(), buffers, &mut meta)
        };
        self.socket.async_io(Interest::READABLE, receive).await?;
        let [meta] = meta;
        let ends = Ends {
            client: meta.addr,
            local: meta.dst_ip,
        };
        Ok((ends, buffer[..meta.len].chunks(meta.stride.max(1))))
    }

    /// Replies to a datagram.
    pub async fn reply(&self, ends: Ends, contents: &[u8]) -> io::Result<()> {
        let transmit = Transmit {
            destination: ends.client,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: ends.local,
        };
        let send = || self.state.try_send((&self.socket).into(), &transmit);
        self.socket.async_io(Interest::WRITABLE, send).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wildcard_socket_replies_from_the_address_that_was_asked() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let Ok(server) = ReplySocket::bind(wildcard.parse().unwrap()).await else {
                return shoal_testkit::skip("needs IPv6");
            };
            let port = server.socket.local_addr().unwrap().port();
            let asked = SocketAddr::from(([127, 0, 0, 77], port));
            let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            client.send_to(b"query", asked).await.unwrap();
            let mut buffer = vec![0; ReplySocket::BUFFER_BYTES];
            let (ends, datagrams) = server.receive(&mut buffer).await.unwrap();
            assert_eq!(datagrams.collect::<Vec<_>>(), [b"query"]);
            server.reply(ends, b"response").await.unwrap();
            assert_eq!(client.recv_from(&mut buffer).await.unwrap(), (8, asked));
        }
    }
}
