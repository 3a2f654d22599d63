//! Opens a connection to a master through an HTTP proxy, with `CONNECT`.

use std::{fmt, io};

use shoal_api::HostPort;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::limits::PROXY_RESPONSE_BYTES;

/// An HTTP proxy.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    /// Where it listens.
    pub address: HostPort,
    /// The value of `Proxy-Authorization`.
    pub authorization: Option<String>,
}

/// Omits the credentials.
impl fmt::Debug for Proxy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Proxy({})", self.address)
    }
}

impl Proxy {
    /// Opens a tunnel, without a time limit. The proxy resolves the name in `to`.
    ///
    /// # Errors
    /// The proxy is unreachable or refuses.
    pub async fn connect(&self, to: &HostPort) -> io::Result<TcpStream> {
        let opened = self.open(&to.to_string()).await;
        opened.map_err(|error| {
            io::Error::new(error.kind(), format!("proxy {}: {error}", self.address))
        })
    }

    async fn open(&self, to: &str) -> io::Result<TcpStream> {
        if !to.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(io::Error::other("the master's address is invalid"));
        }
        let mut request = format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n");
        if let Some(credentials) = &self.authorization {
            request += &format!("Proxy-Authorization: {credentials}\r\n");
        }
        let mut stream = TcpStream::connect((&*self.address.host, self.address.port)).await?;
        stream.write_all((request + "\r\n").as_bytes()).await?;
        // One byte at a time, because the rest belongs to the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            if head.len() == PROXY_RESPONSE_BYTES {
                return Err(io::Error::other("its response is too long"));
            }
            head.push(stream.read_u8().await?);
        }
        let head = String::from_utf8_lossy(&head);
        let status = head
            .strip_prefix("HTTP/1.")
            .and_then(|it| it.split_whitespace().nth(1)?.parse::<u16>().ok());
        Err(io::Error::other(match status {
            Some(200..300) => return Ok(stream),
            Some(code @ (401 | 407)) => {
                format!("status {code}; check the user and the password in `uplink_proxy`")
            }
            Some(403) => format!("status 403; allow CONNECT to {to} on the proxy"),
            Some(code) => format!("status {code}"),
            None => "its response is not HTTP".to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Returns what the proxy received, and the first byte of the tunnel.
    async fn exchange(response: &str) -> (String, io::Result<u8>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy {
            address: HostPort::new("127.0.0.1", listener.local_addr().unwrap().port()),
            authorization: Some("Basic YTpi".to_owned()),
        };
        let server = async {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, String::new());
            while !request.ends_with("\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap().into());
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            request
        };
        let client = async {
            proxy
                .connect(&HostPort::new("m.example", 7947))
                .await?
                .read_u8()
                .await
        };
        tokio::join!(server, client)
    }

    #[tokio::test]
    async fn the_tunnel_begins_after_the_response() {
        let (request, first) = exchange("HTTP/1.0 200 OK\r\nVia: p\r\n\r\nx").await;
        assert_eq!(
            request,
            "CONNECT m.example:7947 HTTP/1.1\r\nHost: m.example:7947\r\nProxy-Authorization: Basic YTpi\r\n\r\n"
        );
        assert_eq!(first.unwrap(), b'x');
    }

    #[tokio::test]
    async fn a_refusal_names_the_fix() {
        for (response, problem) in [
            ("HTTP/1.1 407 No\r\n\r\n", "password"),
            ("HTTP/1.1 403 No\n\n", "allow CONNECT to m.example:7947"),
            ("SSH-2.0 200\r\n\r\n", "not HTTP"),
            (&"x".repeat(PROXY_RESPONSE_BYTES + 1), "too long"),
        ] {
            let error = exchange(response).await.1.unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }
}
