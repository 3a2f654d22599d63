//! Reads the header of the PROXY protocol, version 1 or 2, with which a load balancer names its client.

use std::io;

use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::client_address::Relay;
use crate::limits;

const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];

/// Consumes the header and no further byte. Neither signature can start an HTTP request or a TLS handshake.
pub(crate) async fn read(stream: &mut TcpStream) -> io::Result<Relay> {
    let mut buffer = vec![0; limits::PROXY_HEADER_BYTES];
    loop {
        let count = stream.peek(&mut buffer).await?;
        let seen = &buffer[..count];
        let fits = |signature: &[u8]| seen.iter().zip(signature).all(|(a, b)| a == b);
        let Some(signature) = SIGNATURES.into_iter().find(|it| count > 0 && fits(it)) else {
            return Ok(Relay::None);
        };
        if count >= signature.len() {
            match ProxyHeader::parse(seen, ParseConfig::default()) {
                Ok((header, length)) => {
                    let client = header.proxied_address().map(|it| it.source.ip());
                    stream.read_exact(&mut buffer[..length]).await?;
                    return Ok(client.map_or(Relay::Unnamed, Relay::Named));
                }
                Err(Error::BufferTooShort) if count < buffer.len() => {}
                Err(_) => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
        // `peek` returns at once while any byte is unread.
        sleep(limits::PROXY_HEADER_PAUSE).await;
    }
}
