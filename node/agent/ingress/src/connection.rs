//! Serves one client connection: TLS, the version of HTTP, time limits and draining.

use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::batch::Batch;
use crate::client_address::{Peer, Relay, Scheme};
use crate::counters::Reason;
use crate::forward::{Client, Shared};
use crate::query::Encoded;
use crate::watchdog::{Verdict, Watchdog};
use crate::{limits, proxy_protocol};

/// A connection from which nothing has been read.
pub(crate) struct Accepted {
    pub shared: Arc<Shared>,
    pub from: IpAddr,
    pub scheme: Scheme,
    pub acceptor: TlsAcceptor,
    pub is_draining: Arc<AtomicBool>,
    pub slot: OwnedSemaphorePermit,
}

impl Accepted {
    pub async fn serve(self, mut stream: TcpStream) {
        let mut relay = Relay::None;
        if self.shared.table().proxies.may_relay(self.from) {
            let header = proxy_protocol::read(&mut stream);
            match timeout(limits::INGRESS_FIRST_REQUEST, header).await {
                Ok(Ok(read)) => relay = read,
                // Health checks reset their connections.
                Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionReset => return,
                Ok(Err(_)) | Err(_) => return self.shared.counters.error(Reason::BadRequest),
            }
        }
        let client = Arc::new(Client {
            shared: self.shared,
            peer: Peer::new(self.from, relay, self.scheme),
            activity: Arc::default(),
            is_draining: self.is_draining,
            _slot: self.slot,
        });
        match self.scheme {
            Scheme::Http => Box::pin(serve_plain(client, stream)).await,
            Scheme::Https => Box::pin(serve_tls(client, stream, self.acceptor)).await,
        }
    }
}

async fn serve_tls(client: Arc<Client>, stream: TcpStream, acceptor: TlsAcceptor) {
    let Ok(Ok(stream)) = timeout(limits::INGRESS_FIRST_REQUEST, acceptor.accept(stream)).await
    else {
        return client.shared.counters.error(Reason::Handshake);
    };
    if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
        return serve_http1(client, stream).await;
    }
    serve_http2(client, stream).await;
}

/// Serves HTTP/2 to a client that starts with its preface, as gRPC does (RFC 9113, section 3.3).
async fn serve_plain(client: Arc<Client>, stream: TcpStream) {
    let (mut start, mut watchdog) = ([0; 4], Watchdog::new());
    while timeout(limits::INGRESS_TICK, stream.peek(&mut start))
        .await
        .is_err()
    {
        if watchdog.tick(&client.activity) == Verdict::Expired || client.is_draining.load(Relaxed) {
            return;
        }
    }
    if start == *b"PRI " {
        return serve_http2(client, stream).await;
    }
    serve_http1(client, stream).await;
}

async fn serve_http2(
    client: Arc<Client>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let (own, batch) = (Arc::clone(&client), Batch::new(stream));
    let service = service_fn(move |request| Box::pin(Arc::clone(&own).answer(request)));
    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(limits::INGRESS_STREAMS)
        .initial_stream_window_size(limits::INGRESS_WINDOW_BYTES)
        // Stalled streams cannot use up the window that all streams share.
        .initial_connection_window_size(limits::INGRESS_WINDOW_BYTES * limits::INGRESS_STREAMS)
        .max_header_list_size(limits::INGRESS_HEADER_BYTES as u32)
        .max_send_buf_size(limits::INGRESS_BUFFER_BYTES)
        .serve_connection(TokioIo::new(batch.clone()), service);
    let connection = pin!(connection);
    let supervised = supervise(&client, connection, |it, _| it.graceful_shutdown());
    batch.drive(pin!(supervised)).await;
}

async fn serve_http1(
    client: Arc<Client>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let own = Arc::clone(&client);
    let service = service_fn(move |request| Arc::clone(&own).answer(request));
    let connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_header_size(limits::INGRESS_HEADER_BYTES)
        .max_buf_size(limits::INGRESS_BUFFER_BYTES)
        .serve_connection(TokioIo::new(Encoded::new(stream)), service)
        .with_upgrades();
    supervise(&client, pin!(connection), |connection, verdict| {
        // An active client may have a request under way. Its next response has `Connection: close`.
        if verdict != Verdict::Active {
            connection.graceful_shutdown();
        }
    })
    .await;
}

/// Drives a connection until it ends or expires. Calls `close` at each tick at which it should end gracefully.
async fn supervise<C: Future<Output = hyper::Result<()>>>(
    client: &Client,
    mut connection: Pin<&mut C>,
    close: impl Fn(Pin<&mut C>, Verdict),
) {
    let mut watchdog = Watchdog::new();
    loop {
        if let Ok(result) = timeout(limits::INGRESS_TICK, &mut connection).await {
            if result.is_err_and(|error| error.is_parse()) {
                client.shared.counters.error(Reason::BadRequest);
            }
            return;
        }
        let verdict = watchdog.tick(&client.activity);
        if verdict == Verdict::Expired {
            return client.shared.counters.error(Reason::BadRequest);
        }
        if verdict == Verdict::Expiring || client.is_draining.load(Relaxed) {
            close(connection.as_mut(), verdict);
        }
    }
}
