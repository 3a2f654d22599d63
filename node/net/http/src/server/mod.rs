//! The accept loop of an HTTP listener, and the limits on each client's resources.
//!
//! Connection slots are limited. When all are in use, the connection that has waited longest for
//! its client is evicted. If none is waiting, the new connection gets a 503. `pace` limits the time
//! of each phase, and the `body` module limits request bodies.

mod certificate;
mod held;
mod https;
mod pace;
mod slots;
#[cfg(test)]
mod tests;
mod unix;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, StatusCode};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use metrics::{Counter, Gauge};
use shoal_host::descriptors;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::catalogue;
use slots::{Entry, Seat, Seats};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;

use crate::reply::{self, Reply, ReplyBody};
use crate::{limits, offload};
use pace::{Pace, Paced, Phase};

pub use certificate::{CertificateCell, CustomCertificate};
pub use held::{Held, local_address};
pub use https::{DRIVER_NEEDS_TLS, Encrypted, Ends, Https};
pub use pace::body;
pub use unix::serve_unix;

/// A bound socket and how it is served.
#[derive(Debug)]
pub struct Listener {
    /// The socket.
    pub socket: TcpListener,
    /// `None` for plain HTTP.
    pub https: Option<Https>,
}

/// Binds a listener with a backlog for bursts of clients.
///
/// # Errors
/// The address is in use, or does not belong to this machine.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(limits::BACKLOG)
}

/// [`serve_all`] for one plain listener.
pub async fn serve<H, F>(socket: TcpListener, handler: H, stop: Stop)
where
    H: Fn(SocketAddr, Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Reply> + Send + 'static,
{
    let https = None;
    serve_all(vec![Listener { socket, https }], handler, stop).await;
}

/// Accepts until `stop` is set; open connections end with the runtime.
///
/// The listeners share one limit of connections, which is at most a quarter of the file descriptors:
/// disks, peers and tasks need the rest.
pub async fn serve_all<H, F>(mut listeners: Vec<Listener>, handler: H, mut stop: Stop)
where
    H: Fn(SocketAddr, Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Reply> + Send + 'static,
{
    let open = shoal_host::telemetry::metrics::gauge(&catalogue::HTTP_CONNECTIONS, &[]);
    let crowded = Crowded::new();
    let seats = Seats::new(limits::HTTP_CONNECTIONS.min(descriptors::limit() / 4));
    loop {
        let (stream, from) = tokio::select! {
            accepted = accept(&mut listeners) => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Probably out of file descriptors, so wait for connections to close.
                    tracing::warn!(%error, "cannot accept an http connection");
                    tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                    continue;
                }
            },
            () = stop.wanted() => return,
        };
        let https = listeners[0].https.clone();
        let seat = match seats.enter() {
            Entry::Seated(seat, evicted) => {
                crowded.evicted.increment(evicted as u64);
                seat
            }
            // A TLS client cannot read a plain 503, and a handshake is too costly for a refusal.
            Entry::Full if https.is_some() => {
                crowded.refused.increment(1);
                continue;
            }
            Entry::Full => {
                crowded.refuse(stream);
                continue;
            }
        };
        let handler = handler.clone();
        let open = Open::new(&open);
        tokio::spawn(async move {
            connection(stream, https, &seat, from, handler).await;
            drop((open, seat));
        });
    }
}

/// Accepts from any listener, and leaves that one first in the list. They take turns, so that a busy one cannot starve the others.
async fn accept(listeners: &mut [Listener]) -> io::Result<(TcpStream, SocketAddr)> {
    std::future::poll_fn(|context| {
        for _ in 0..listeners.len() {
            listeners.rotate_left(1);
            if let ready @ Poll::Ready(_) = listeners[0].socket.poll_accept(context) {
                return ready;
            }
        }
        Poll::Pending
    })
    .await
}

/// Refuses and counts connections when all slots are in use.
struct Crowded {
    evicted: Counter,
    refused: Counter,
    /// Limits the 503 responses that are being sent.
    telling: Arc<Semaphore>,
}

impl Crowded {
    fn new() -> Crowded {
        let counter =
            |cause| shoal_host::telemetry::metrics::counter(&catalogue::HTTP_CROWDED, &[cause]);
        Crowded {
            evicted: counter("evicted"),
            refused: counter("refused"),
            telling: Arc::new(Semaphore::new(limits::HTTP_REFUSALS)),
        }
    }

    /// Sends a 503 and closes the connection. If too many refusals are in progress, it only closes.
    fn refuse(&self, mut stream: TcpStream) {
        self.refused.increment(1);
        let Ok(permit) = Arc::clone(&self.telling).try_acquire_owned() else {
            return;
        };
        tokio::spawn(async move {
            let told = tokio::time::timeout(limits::HTTP_REFUSAL, tell(&mut stream)).await;
            tracing::debug!(
                ?told,
                "refused an http connection: the connection limit is reached"
            );
            drop((stream, permit));
        });
    }
}

/// Sends the 503, and reads what the client has sent. Closing with unread input would reset the
/// connection and discard the response.
async fn tell(stream: &mut TcpStream) -> io::Result<()> {
    let text = "All connections of this node are busy: try again soon, or use another master\n";
    let length = text.len();
    let answer = format!(
        "HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\n\
         content-type: text/plain; charset=utf-8\r\ncontent-length: {length}\r\n\r\n{text}"
    );
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    let mut sent = [0; 1024];
    while stream.read(&mut sent).await? > 0 {}
    Ok(())
}

/// Counts a connection in a gauge until it is dropped.
struct Open(Gauge);

impl Open {
    fn new(gauge: &Gauge) -> Open {
        gauge.increment(1.0);
        Open(gauge.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

async fn connection<H, F>(
    stream: TcpStream,
    https: Option<Https>,
    seat: &Seat,
    from: SocketAddr,
    handler: H,
) where
    H: Fn(SocketAddr, Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Reply> + Send + 'static,
{
    if let Err(error) = prepare(&stream) {
        tracing::debug!(%error, "cannot set up an http connection");
        return;
    }
    if let Ok(local) = stream.local_addr() {
        seat.pace().set_local(local);
    }
    // Boxed, or every idle connection would reserve memory for a handler's future.
    let answer = move |request| Box::pin(handler(from, request));
    match https {
        // Boxed, so that plain connections reserve no memory for a TLS handshake.
        Some(https) => Box::pin(https.serve(stream, seat, answer)).await,
        None => converse(stream, seat, answer).await,
    }
}

/// Serves the requests of one connection until it closes or is evicted.
async fn converse<S, A, F>(stream: S, seat: &Seat, answer: A)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Incoming>) -> F,
    F: Future<Output = Reply>,
{
    let pace = Arc::clone(seat.pace());
    let paced = Paced::new(stream, Arc::clone(&pace));
    let service = service_fn(|request: Request<Incoming>| {
        let pace = Arc::clone(&pace);
        let has_body = !request.body().is_end_stream();
        let answered = pace.turn(Phase::Busy).then(|| answer(request));
        async move {
            let reply = match answered {
                Some(answered) => pace::with(Arc::clone(&pace), offload::scope(answered)).await,
                None => evicted(),
            };
            pace.expect_input(has_body && reply.status() != StatusCode::REQUEST_TIMEOUT);
            if has_body {
                // hyper ends the connection if a dropped body has not arrived. It says `Connection: close`
                // only if it notices that before it gets the response.
                tokio::task::yield_now().await;
            }
            let next = match reply.status() {
                // After an upgrade, the handler owns the connection and its timeouts.
                StatusCode::SWITCHING_PROTOCOLS => Phase::Busy,
                _ => Phase::Sending,
            };
            Ok::<_, Infallible>(reply.map(|body| Told { body, pace, next }))
        }
    });
    let served = http1::Builder::new()
        .max_headers(limits::HTTP_HEADERS)
        .max_buf_size(limits::HTTP_BUFFER_BYTES)
        .half_close(false)
        .serve_connection(TokioIo::new(paced), service)
        .with_upgrades();
    tokio::select! {
        served = served => if let Err(error) = served {
            tracing::debug!(%error, "an http connection failed");
        },
        () = pace.evicted() => tracing::debug!("evicted a waiting http connection"),
    }
}

/// The response to a request that arrived just after its connection was evicted.
fn evicted() -> Reply {
    let why = "This node has too many connections: connect again";
    let mut reply = reply::text(StatusCode::SERVICE_UNAVAILABLE, why);
    let headers = reply.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    reply
}

/// A response body that advances the connection's phase when it ends.
struct Told {
    body: ReplyBody,
    pace: Arc<Pace>,
    /// The connection's phase after the body.
    next: Phase,
}

impl Body for Told {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        self.pace.turn(self.next);
    }
}

/// Sets the socket options. hyper has no write timeout, so the kernel's timeout frees the
/// connection of a client that has vanished or stopped reading.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let unread = u32::try_from(limits::TCP_UNREAD.as_millis()).unwrap_or(u32::MAX);
    rustix::net::sockopt::set_tcp_user_timeout(stream, unread)?;
    rustix::net::sockopt::set_socket_keepalive(stream, true)?;
    rustix::net::sockopt::set_tcp_keepidle(stream, Duration::from_secs(30))?;
    Ok(())
}
