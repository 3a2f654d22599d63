//! Sends one request to the HTTP port of another agent. It never uses a proxy.

use std::io;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use shoal_api::{HostPort, NodeId};
use shoal_master_shell::drive::tunnels::RequestBody;
use shoal_pki::TrustStore;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// With `trust`, another node at that address receives nothing. The caller limits the time.
///
/// # Errors
/// The connection or the TLS handshake failed.
pub async fn request<B: RequestBody>(
    trust: Option<&TrustStore>,
    node: NodeId,
    address: &HostPort,
    request: Request<B>,
) -> io::Result<Response<Incoming>> {
    let stream = TcpStream::connect((&*address.host, address.port)).await?;
    stream.set_nodelay(true)?;
    match trust {
        Some(trust) => {
            exchange(
                shoal_peer::connect_node(trust, node, stream).await?,
                request,
            )
            .await
        }
        None => exchange(stream, request).await,
    }
}

async fn exchange<B: RequestBody>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<B>,
) -> io::Result<Response<Incoming>> {
    let (mut sender, connection) = handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    tokio::spawn(async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!(%error, "a connection to another agent failed");
        }
    });
    sender.send_request(request).await.map_err(io::Error::other)
}
