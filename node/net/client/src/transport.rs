//! One blocking request to one API address, through the shared HTTP client and never through a proxy.

use std::fmt;
use std::io::{self, Read};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use rustls::ClientConfig;
use shoal_api::agent::HostPort;
use shoal_host::address::parse_host_port;
use shoal_host::control_socket::ControlSocket;
use shoal_http::client::{self, Client, Error, ErrorKind, Options, Proxies, Response, Upgraded};
use tokio::runtime::{Builder, Runtime};

use crate::limits;

/// The address of a master's API, or of a TLS terminator in front of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub address: HostPort,
    pub scheme: Scheme,
    /// The data directory of a node on this machine. Requests go to its control socket, and `address` is only their `Host`.
    pub data: Option<PathBuf>,
}

/// What an address starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// Nothing, which means HTTP.
    Implicit,
    Http,
    Https,
}

/// A request that can be sent to several endpoints in turn.
#[derive(Clone)]
pub struct Request<'a> {
    pub method: &'a str,
    /// With its query, percent-encoded.
    pub path: &'a str,
    pub headers: Vec<(&'a str, String)>,
    pub body: Bytes,
    /// A tar archive that is streamed in place of `body`.
    pub archive: Option<client::Upload>,
    /// Whether it is sent without a token or a credential.
    pub is_anonymous: bool,
}

/// A request that got no complete response.
#[derive(Debug, Default)]
pub struct Unanswered {
    pub why: String,
    /// Whether the server may have acted on it.
    pub maybe_done: bool,
    /// Whether the server's certificate was rejected.
    pub is_untrusted: bool,
    /// The fix, if the cause is known.
    pub hint: Option<String>,
}

impl Unanswered {
    /// A request that the server did not act on, for a reason that the user can fix.
    pub fn refused(why: impl Into<String>, hint: impl Into<String>) -> Unanswered {
        Unanswered {
            why: why.into(),
            hint: Some(hint.into()),
            ..Unanswered::default()
        }
    }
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
            archive: None,
            is_anonymous: false,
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
    /// The control socket in a data directory.
    pub fn socket(data: &str) -> Endpoint {
        Endpoint {
            address: HostPort::new("127.0.0.1", 80),
            scheme: Scheme::Http,
            data: Some(data.into()),
        }
    }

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
        let scheme = match secure {
            Some(_) => Scheme::Https,
            None if text.starts_with("http://") => Scheme::Http,
            None => Scheme::Implicit,
        };
        Ok(Endpoint {
            address,
            scheme,
            data: None,
        })
    }

    /// Resolves the host before a request, so that a slow name server does not use up the short timeouts.
    pub fn resolve(&self) -> Result<Vec<SocketAddr>, Unanswered> {
        let resolved = (&*self.address.host, self.address.port).to_socket_addrs();
        Ok(resolved.map_err(|error| unsent(&error))?.collect())
    }

    /// Sends a request and waits for the head of the response. `patience` also applies to each part of the body.
    /// Without `tls`, HTTPS is verified against the machine's CA certificates.
    pub fn send(
        &self,
        resolved: &[SocketAddr],
        tls: Option<ClientConfig>,
        request: &Request<'_>,
        patience: Duration,
    ) -> Result<Response, Unanswered> {
        let fallbacks = u32::try_from(resolved.len().saturating_sub(1)).unwrap_or_default();
        let options = Options {
            proxies: Proxies::never(),
            connect_timeout: limits::CLIENT_CONNECT * (fallbacks + 1),
            read_timeout: patience + limits::CLIENT_CONNECT * fallbacks,
            ..Options::default()
        };
        let scheme = if self.scheme == Scheme::Https {
            "https"
        } else {
            "http"
        };
        // The zone of a link-local address is in `resolved`. A URL cannot hold one.
        let authority = match self.address.host.contains('%') {
            true => format!("link-local:{}", self.address.port),
            false => self.address.to_string(),
        };
        let url = client::url(&format!("{scheme}://{authority}{}", request.path));
        let url = url.map_err(|error| unsent(&error))?;
        let name = url.host_str().unwrap_or_default();
        let socket = self.data.as_deref().map(open_socket).transpose()?;
        let client = match (&socket, tls) {
            (Some(socket), _) => Client::of_socket(options, socket.path()),
            (None, Some(tls)) => Client::resolving_with(options, tls, name, resolved),
            (None, None) => Client::resolving(options, name, resolved),
        };
        let client = client.map_err(|error| unsent(&error))?;
        let method = request.method.parse().map_err(|error| unsent(&error))?;
        // Masters recognize the command lines of earlier releases by the lack of a version.
        let agent = concat!("shoal/", env!("CARGO_PKG_VERSION"));
        let builder = client.request(method, url).header("user-agent", agent);
        let mut builder = match &request.archive {
            Some(archive) => builder
                .header("content-type", "application/x-tar")
                .body(archive.body()),
            None if request.headers.iter().any(|it| it.0 == "content-type") => {
                builder.body(request.body.clone())
            }
            None => builder
                .header("content-type", "application/json")
                .header("content-length", request.body.len())
                .body(request.body.clone()),
        };
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        wait(async move { client.send(builder).await }).map_err(|error| match error.kind {
            // hyper's message for a response that does not start like HTTP, such as a TLS alert.
            ErrorKind::Broken
                if self.scheme != Scheme::Https
                    && error.cause().contains("invalid HTTP version") =>
            {
                self.needs_tls()
            }
            _ => unanswered(&error, patience),
        })
    }

    /// The error for a plain request to a TLS port.
    pub fn needs_tls(&self) -> Unanswered {
        Unanswered::refused(
            "the server does not speak plain HTTP",
            format!(
                "if the cluster uses TLS, pass --context FILE, or --addr https://{self} with --ca-file and --token-file"
            ),
        )
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(data) = &self.data {
            return write!(formatter, "unix:{}", data.display());
        }
        let scheme = if self.scheme == Scheme::Https {
            "https://"
        } else {
            ""
        };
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

fn open_socket(data: &Path) -> Result<ControlSocket, Unanswered> {
    ControlSocket::open(data).map_err(|error| unsent(&error))
}

fn unsent(why: &impl fmt::Display) -> Unanswered {
    Unanswered {
        why: why.to_string(),
        ..Unanswered::default()
    }
}

fn unanswered(error: &Error, patience: Duration) -> Unanswered {
    let why = match error.kind == ErrorKind::Timeout {
        true => format!("no answer within {} s", patience.as_secs()),
        false => error.cause().to_owned(),
    };
    Unanswered {
        why,
        maybe_done: error.may_be_received(),
        is_untrusted: error.kind == ErrorKind::Certificate,
        hint: None,
    }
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
