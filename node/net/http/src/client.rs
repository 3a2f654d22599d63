//! The HTTP client for all outgoing requests, built on reqwest. No other module builds a reqwest client.
//!
//! A [`Client`] keeps no idle connection and starts no thread. It is cheap to build, and works on any tokio runtime.
//! Bodies are never decompressed.

mod error;
mod proxy;
mod upload;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, COOKIE, LOCATION};
use http::{Method, StatusCode};
use reqwest::Request;
pub use reqwest::{RequestBuilder, Response, Upgraded, Url};
pub use shoal_auth::tls::Trust;

pub use self::error::{Error, ErrorKind};
pub use self::proxy::Proxies;
pub use self::upload::Upload;
use crate::limits;

/// How a [`Client`] connects.
#[derive(Debug)]
pub struct Options {
    /// By default those of the environment.
    pub proxies: Proxies,
    /// By default the machine's CA certificates.
    pub trust: Trust,
    /// The time to resolve a name, connect and complete the TLS handshake.
    pub connect_timeout: Duration,
    /// The time until the response's head, and then for each part of its body.
    pub read_timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            proxies: Proxies::from_environment(),
            trust: Trust::default(),
            connect_timeout: limits::OUTGOING_CONNECT,
            read_timeout: limits::OUTGOING_STALL,
        }
    }
}

/// Sends requests. Build one with [`Client::request`], and pass it to [`Client::send`] or [`Client::follow`].
#[derive(Clone, Debug)]
pub struct Client {
    inner: reqwest::Client,
    proxies: Arc<Proxies>,
}

impl Client {
    /// Builds a client without any I/O.
    ///
    /// # Errors
    /// The client certificate cannot be used.
    pub fn new(options: Options) -> Result<Client, Error> {
        Client::build(reqwest::Client::builder(), options)
    }

    /// Like [`Client::new`], for a caller that has resolved a name already.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn resolving(options: Options, name: &str, to: &[SocketAddr]) -> Result<Client, Error> {
        Client::build(
            reqwest::Client::builder().resolve_to_addrs(name, to),
            options,
        )
    }

    /// Like [`Client::resolving`], with the caller's TLS configuration in place of [`Options::trust`].
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn resolving_with(
        options: Options,
        tls: rustls::ClientConfig,
        name: &str,
        to: &[SocketAddr],
    ) -> Result<Client, Error> {
        let builder = reqwest::Client::builder().resolve_to_addrs(name, to);
        Client::build_with(builder, options, tls)
    }

    /// Like [`Client::new`], with every request sent to a Unix socket.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn of_socket(options: Options, socket: std::path::PathBuf) -> Result<Client, Error> {
        let builder = reqwest::Client::builder();
        #[cfg(unix)]
        let builder = builder.unix_socket(socket);
        #[cfg(windows)]
        let builder = builder.windows_named_pipe(socket);
        Client::build(builder, options)
    }

    fn build(builder: reqwest::ClientBuilder, mut options: Options) -> Result<Client, Error> {
        let tls = std::mem::take(&mut options.trust).config();
        Client::build_with(builder, options, tls.map_err(Error::invalid)?)
    }

    fn build_with(
        builder: reqwest::ClientBuilder,
        options: Options,
        tls: rustls::ClientConfig,
    ) -> Result<Client, Error> {
        let proxies = Arc::new(options.proxies);
        let chooser = Arc::clone(&proxies);
        let proxy = reqwest::Proxy::custom(move |url| chooser.choose(url).ok().flatten().cloned());
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        let inner = builder
            .tls_backend_preconfigured(tls)
            .proxy(proxy)
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .user_agent("shoal")
            .pool_max_idle_per_host(0)
            .connect_timeout(options.connect_timeout)
            .read_timeout(options.read_timeout)
            .build()
            .map_err(|error| Error::of_reqwest(&error, None))?;
        Ok(Client { inner, proxies })
    }

    /// Starts a request. A user and password in the URL become Basic authentication.
    pub fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.inner.request(method, url)
    }

    /// Sends a request and follows no redirect. Every status counts as a response.
    ///
    /// # Errors
    /// There is no response, or a proxy asks for credentials.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, Error> {
        self.execute(request.build()?).await
    }

    /// Sends a request and follows redirects, but never from HTTPS to HTTP. Credentials are not sent to another
    /// origin. Methods other than GET and HEAD follow only 307 and 308, which preserve the method and the body.
    ///
    /// reqwest's own redirects are not used, because they drop the proxy's credentials when the host changes.
    ///
    /// # Errors
    /// As [`Client::send`], or a redirect is refused.
    pub async fn follow(&self, request: RequestBuilder) -> Result<Response, Error> {
        let mut request = request.build()?;
        for _ in 0..=limits::OUTGOING_REDIRECTS {
            let copy = request.try_clone().expect("the body is no stream");
            let response = self.execute(copy).await?;
            let is_followed = matches!(*request.method(), Method::GET | Method::HEAD)
                || matches!(response.status().as_u16(), 307 | 308);
            let next = match is_followed {
                true => location(&response)?,
                false => None,
            };
            match next {
                Some(next) => self.redirect(&mut request, next)?,
                None => return Ok(response),
            }
        }
        let most = limits::OUTGOING_REDIRECTS;
        let message = format!("the server redirects more than {most} times");
        Err(Error::new(ErrorKind::Redirect, message))
    }

    fn redirect(&self, request: &mut Request, next: Url) -> Result<(), Error> {
        if request.url().scheme() == "https" && next.scheme() != "https" {
            let (from, to) = (server(request.url()), server(&next));
            let message = format!("{from} redirects from HTTPS to {to} without TLS");
            return Err(Error::new(ErrorKind::Redirect, message));
        }
        if request.url().origin() != next.origin() {
            request.headers_mut().remove(AUTHORIZATION);
            request.headers_mut().remove(COOKIE);
        }
        // This moves credentials in the new URL to a header.
        let next = self.inner.get(next).build()?;
        request.headers_mut().extend(next.headers().clone());
        *request.url_mut() = next.url().clone();
        Ok(())
    }

    async fn execute(&self, request: Request) -> Result<Response, Error> {
        let proxy = self.proxies.choose(request.url())?;
        let response = self.inner.execute(request).await;
        let response = response.map_err(|error| Error::of_reqwest(&error, proxy))?;
        match proxy {
            Some(proxy) if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                Err(Error::proxy_credentials(proxy))
            }
            Some(_) | None => Ok(response),
        }
    }
}

/// Parses an HTTP or HTTPS URL.
///
/// # Errors
/// It is none. The message does not repeat the text.
pub fn url(text: &str) -> Result<Url, Error> {
    match Url::parse(text) {
        Ok(url) if is_http(&url) => Ok(url),
        Ok(_) => Err(Error::invalid(
            "the URL must start with http:// or https://",
        )),
        Err(error) => Err(Error::invalid(format!("the URL is invalid: {error}"))),
    }
}

/// The target of a redirect, resolved against the request's URL. `None` if the response is no redirect.
///
/// # Errors
/// The target is no HTTP or HTTPS URL.
pub fn location(response: &Response) -> Result<Option<Url>, Error> {
    let is_redirect = matches!(response.status().as_u16(), 300..=303 | 307 | 308);
    let Some(target) = response.headers().get(LOCATION).filter(|_| is_redirect) else {
        return Ok(None);
    };
    let problem = match (response.url()).join(&String::from_utf8_lossy(target.as_bytes())) {
        Ok(next) if is_http(&next) => return Ok(Some(next)),
        Ok(next) => format!("a {}: URL; only HTTP and HTTPS are followed", next.scheme()),
        Err(error) => format!("an invalid URL: {error}"),
    };
    let message = format!("{} redirects to {problem}", server(response.url()));
    Err(Error::new(ErrorKind::Redirect, message))
}

/// The next part of a response's body, or `None` at its end.
///
/// # Errors
/// The connection broke or stalled.
pub async fn chunk(response: &mut Response) -> Result<Option<Bytes>, Error> {
    let chunk = response.chunk().await;
    chunk.map_err(|error| error.with_url(response.url().clone()).into())
}

/// Reads a whole body of at most `limit` bytes.
///
/// # Errors
/// As [`chunk`], or the body is longer.
pub async fn body(mut response: Response, limit: usize) -> Result<Vec<u8>, Error> {
    let mut body = Vec::new();
    while let Some(chunk) = chunk(&mut response).await? {
        if chunk.len() > limit - body.len() {
            let server = server(response.url());
            let message = format!("the response of {server} is larger than {limit} bytes");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn is_http(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

/// The host and port of a URL. Its other parts may hold secrets.
fn server(url: &Url) -> String {
    let port = url.port_or_known_default().unwrap_or_default();
    format!("{}:{port}", url.host_str().unwrap_or_default())
}

#[cfg(test)]
mod tests;
