//! Errors of outgoing requests. A message names a server's host and port, and never another part of its URL.

use std::io;

use reqwest::Url;
use shoal_auth::tls;

use super::server;

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The class of the failure.
    pub kind: ErrorKind,
    message: String,
    /// Where the cause starts in the message.
    cause: usize,
}

/// The classes of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The URL, a header or a proxy setting is wrong. The server received nothing.
    Invalid,
    /// No connection was established. The server received nothing.
    Connect,
    /// The TLS handshake failed, for example with a plain HTTP server. The server received nothing.
    Handshake,
    /// The server's certificate was rejected. The server received nothing.
    Certificate,
    /// The server sent nothing within the read timeout.
    Timeout,
    /// The connection broke, or the response is not HTTP.
    Broken,
    /// A redirect was refused.
    Redirect,
    /// The body exceeds the caller's limit.
    TooLarge,
}

impl Error {
    /// Whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        use ErrorKind::{Broken, Connect, Timeout};
        matches!(self.kind, Connect | Timeout | Broken)
    }

    /// Whether the server may have received the request.
    pub fn may_be_received(&self) -> bool {
        use ErrorKind::{Broken, Redirect, Timeout, TooLarge};
        matches!(self.kind, Timeout | Broken | Redirect | TooLarge)
    }

    /// The message without a leading host and port where it has one, for a caller that names the server itself.
    pub fn cause(&self) -> &str {
        &self.message[self.cause..]
    }

    pub(super) fn new(kind: ErrorKind, message: String) -> Error {
        Error {
            kind,
            message,
            cause: 0,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, message.into())
    }

    pub(super) fn proxy_credentials(proxy: &Url) -> Error {
        Error::invalid(format!(
            "the proxy {} requires valid credentials; set them in its URL, as in http://USER:PASSWORD@HOST:PORT",
            server(proxy)
        ))
    }

    pub(super) fn of_reqwest(error: &reqwest::Error, proxy: Option<&Url>) -> Error {
        let mut server = error.url().map_or_else(|| "the server".to_owned(), server);
        if let Some(proxy) = proxy {
            server = format!("{server} through the proxy {}", super::server(proxy));
        }
        let root = root_cause(error);
        // Only reqwest's own errors print a URL.
        let mut cause = match root.is::<reqwest::Error>() {
            true => "the request is invalid".to_owned(),
            false => root.to_string(),
        };
        // hyper-util does not export the type of these errors.
        match (cause.strip_prefix("tunnel error: "), proxy) {
            (Some("proxy authorization required"), Some(proxy)) => {
                return Error::proxy_credentials(proxy);
            }
            (Some("unsuccessful"), _) => cause = "the proxy refused the CONNECT request".to_owned(),
            _ if error.is_timeout() => cause = "timed out".to_owned(),
            _ => {}
        }
        let (kind, message) = match root.downcast_ref::<rustls::Error>() {
            Some(rustls::Error::InvalidCertificate(why)) => (
                ErrorKind::Certificate,
                format!("{server} is not trusted: {}", tls::rejection(why)),
            ),
            Some(rustls::Error::InvalidMessage(_)) if error.is_connect() => {
                (ErrorKind::Handshake, format!("{server} does not use TLS"))
            }
            Some(_) if error.is_connect() => (
                ErrorKind::Handshake,
                format!("the TLS handshake with {server} failed: {cause}"),
            ),
            _ if error.is_builder() => (
                ErrorKind::Invalid,
                format!("cannot build the request: {cause}"),
            ),
            _ if error.is_connect() => (
                ErrorKind::Connect,
                format!("cannot reach {server}: {cause}"),
            ),
            _ if error.is_timeout() => (
                ErrorKind::Timeout,
                format!("timed out waiting for {server}"),
            ),
            _ => (
                ErrorKind::Broken,
                format!("the connection to {server} broke: {cause}"),
            ),
        };
        let is_transport = matches!(kind, ErrorKind::Connect | ErrorKind::Broken);
        Error {
            kind,
            cause: if is_transport {
                message.len() - cause.len()
            } else {
                0
            },
            message,
        }
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Error {
        Error::of_reqwest(&error, None)
    }
}

/// The innermost error. `io::Error::source` skips the error that it wraps, so that one is taken from `get_ref`.
fn root_cause<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    let inner = match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source(),
    };
    inner.map_or(error, root_cause)
}
