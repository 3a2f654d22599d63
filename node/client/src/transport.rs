//! One blocking request to one API address, through the shared HTTP client and never through a proxy.

use std::fmt;
use std::io::{self, Read};
use std::net::ToSocketAddrs as _;
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use shoal_api::agent::HostPort;
use shoal_host::address::parse_host_port;
use shoal_http::client::{self, Client, Error, ErrorKind, Options, Proxies, Response, Upgraded};
use tokio::runtime::{Builder, Runtime};

use crate::limits;

/// The address of a master's API, or of a TLS terminator in front of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub address: HostPort,
    pub uses_tls: bool,
}

/// A request that can be sent to several endpoints in turn.
#[derive(Debug)]
pub struct Request<'a> {
    pub method: &'a str,
    /// With its query, percent-encoded.
    pub path: &'a str,
    pub headers: Vec<(&'a str, String)>,
    pub body: Bytes,
}

/// A request that got no complete response.
#[derive(Debug)]
pub struct Unanswered {
    pub why: String,
    /// Whether the server may have acted on it.
    pub maybe_done: bool,
}

/// A response whose body is read as it arrives.
#[derive(Debug)]
pub struct Body {
    /// `None` after the end of the body.
    response: Option<Response>,
    unread: Bytes,
}

impl<'a> Request<'a> {
    pub fn new(method: &'a str, path: &'a str, body: impl Into<Bytes>) -> Request<'a> {
        Request {
            method,
            path,
            headers: Vec::new(),
            body: body.into(),
        }
    }

    /// Whether URL parsing would turn the path into another one.
    pub fn is_ambiguous(&self) -> bool {
        let (path, _) = self.path.split_once('?').unwrap_or((self.path, ""));
        let path = path.to_lowercase().replace("%2e", ".");
        let mut segments = path.split('/');
        path.contains(['\\', '\t', '\n', '\r']) || segments.any(|it| matches!(it, "." | ".."))
    }
}

impl Endpoint {
    /// Parses `HOST:PORT`, `http://HOST:PORT` or `https://HOST[:PORT]`.
    pub fn parse(text: &str) -> Result<Endpoint, String> {
        let secure = text.strip_prefix("https://");
        let bare = secure.or(text.strip_prefix("http://")).unwrap_or(text);
        let bare = bare.trim_end_matches('/');
        if bare.contains(['/', '\\', '@', '?', '#']) {
            return Err(
                "an address is HOST:PORT or https://HOST:PORT, without a path or a user".to_owned(),
            );
        }
        let has_port = bare.contains(':') && !bare.ends_with(']');
        let address = match secure.is_some() && !has_port {
            true => parse_host_port(&format!("{bare}:443"))?,
            false => parse_host_port(bare)?,
        };
        let uses_tls = secure.is_some();
        Ok(Endpoint { address, uses_tls })
    }

    /// Sends a request and waits for the head of the response. `patience` also applies to each part of the body.
    pub fn send(&self, request: &Request<'_>, patience: Duration) -> Result<Response, Unanswered> {
        // Resolved here, so that a slow name server does not use up the short timeouts.
        let resolved = (&*self.address.host, self.address.port).to_socket_addrs();
        let resolved: Vec<_> = resolved.map_err(|error| unsent(&error))?.collect();
        let fallbacks = u32::try_from(resolved.len().saturating_sub(1)).unwrap_or_default();
        let options = Options {
            proxies: Proxies::never(),
            connect_timeout: limits::CLIENT_CONNECT * (fallbacks + 1),
            read_timeout: patience + limits::CLIENT_CONNECT * fallbacks,
            ..Options::default()
        };
        let scheme = if self.uses_tls { "https" } else { "http" };
        // The zone of a link-local address is in `resolved`. A URL cannot hold one.
        let authority = match self.address.host.contains('%') {
            true => format!("link-local:{}", self.address.port),
            false => self.address.to_string(),
        };
        let url = client::url(&format!("{scheme}://{authority}{}", request.path));
        let url = url.map_err(|error| unsent(&error))?;
        let name = url.host_str().unwrap_or_default();
        let client = Client::resolving(options, name, &resolved).map_err(|error| unsent(&error))?;
        let method = request.method.parse().map_err(|error| unsent(&error))?;
        let mut builder = client
            .request(method, url)
            .header("content-type", "application/json")
            .header("content-length", request.body.len())
            .body(request.body.clone());
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        wait(async move { client.send(builder).await })
            .map_err(|error| unanswered(&error, patience))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.uses_tls { "https://" } else { "" };
        write!(formatter, "{scheme}{}", self.address)
    }
}

/// Reads a whole body.
pub fn read(response: Response, patience: Duration) -> Result<Vec<u8>, Unanswered> {
    let body = wait(client::body(response, limits::CLIENT_BODY_BYTES));
    body.map_err(|error| unanswered(&error, patience))
}

/// The connection of a 101 response. It can be used on any runtime.
pub fn upgrade(response: Response) -> Result<Upgraded, Error> {
    Ok(wait(response.upgrade())?)
}

fn unsent(why: &impl fmt::Display) -> Unanswered {
    Unanswered {
        why: why.to_string(),
        maybe_done: false,
    }
}

fn unanswered(error: &Error, patience: Duration) -> Unanswered {
    let why = match error.kind == ErrorKind::Timeout {
        true => format!("no answer within {} s", patience.as_secs()),
        false => error.cause().to_owned(),
    };
    let maybe_done = error.may_be_received();
    Unanswered { why, maybe_done }
}

/// Blocks until a future is done. Unlike `block_on`, this also works on a thread of another runtime.
fn wait<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).thread_name("client").enable_all();
        builder.build().expect("the process can start a thread")
    });
    let (sender, receiver) = mpsc::sync_channel(1);
    RUNTIME.spawn(async move { sender.send(future.await).is_ok() });
    receiver.recv().expect("a request does not panic")
}

impl Body {
    pub(crate) fn new(response: Response) -> Body {
        Body {
            response: Some(response),
            unread: Bytes::new(),
        }
    }
}

impl Read for Body {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let Some(mut response) = self.response.take() else {
                return Ok(0);
            };
            let (chunk, response) =
                wait(async move { (client::chunk(&mut response).await, response) });
            let chunk = chunk.map_err(|error| match error.kind == ErrorKind::Timeout {
                true => io::Error::new(io::ErrorKind::TimedOut, "the node stopped sending"),
                false => io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the node closed the connection",
                ),
            })?;
            if let Some(chunk) = chunk {
                (self.unread, self.response) = (chunk, Some(response));
            }
        }
        let part = self.unread.split_to(into.len().min(self.unread.len()));
        into[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_with_and_without_tls() {
        for (text, expected) in [
            ("http://m1:5050/", "m1:5050"),
            ("https://m1", "https://m1:443"),
            ("https://[::1]/", "https://[::1]:443"),
            ("https://[::1]:8443", "https://[::1]:8443"),
        ] {
            assert_eq!(Endpoint::parse(text).unwrap().to_string(), expected);
        }
        for text in [
            "m1",
            "https://m1/api",
            "https://ops:secret@m1:1",
            "ftp://m1:1",
        ] {
            assert!(!Endpoint::parse(text).unwrap_err().contains("secret"));
        }
    }
}
