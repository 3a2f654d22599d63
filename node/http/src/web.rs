//! One HTTP request to a stranger, with or without TLS. What deliberately does not live here: redirects, which nobody needs
//! who was told where to ask.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, HOST, USER_AGENT};
use http::{Response, Uri, request};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use shoal_auth::tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::query::decode;

/// Sends a request to the server of a URL, which is told the user that stands in it. A URL may hold a secret, so that no
/// error repeats it.
///
/// # Errors
/// What went wrong, for people.
pub async fn ask(
    server: &Uri,
    request: request::Builder,
    body: Vec<u8>,
) -> Result<Response<Incoming>, String> {
    let host = server.host().unwrap_or_default();
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let is_secure = server.scheme_str() == Some("https");
    let port = server
        .port_u16()
        .unwrap_or(if is_secure { 443 } else { 80 });
    let stream = TcpStream::connect((bare, port)).await;
    let stream = stream.map_err(|error| format!("cannot reach {host}:{port}: {error}"))?;
    let authority = server.authority().map_or(host, |whole| whole.as_str());
    let (user, authority) = match authority.rsplit_once('@') {
        Some((user, authority)) => (Some(user), authority),
        None => (None, authority),
    };
    let mut request = request.header(HOST, authority).header(USER_AGENT, "shoal");
    if let Some(user) = user {
        let user = decode(user).unwrap_or_else(|| user.to_owned());
        request = request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(user)));
    }
    let request = request.body(Full::new(Bytes::from(body)));
    let request = request.map_err(|error| format!("the request makes no sense: {error}"))?;
    if !is_secure {
        return send(stream, request).await;
    }
    let name = ServerName::try_from(bare.to_owned());
    let name = name.map_err(|_| format!("{host} is no name that a certificate can have"))?;
    let stream = TlsConnector::from(std::sync::Arc::new(tls::Trust::default().config()?))
        .connect(name, stream)
        .await;
    let stream = stream.map_err(|error| format!("{host}:{port} is not trusted: {error}"))?;
    send(stream, request).await
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: http::Request<Full<Bytes>>,
) -> Result<Response<Incoming>, String> {
    let broken = |error: hyper::Error| format!("the connection broke: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(broken)?;
    // It ends with the answer, once that is read or dropped.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(broken)
}
