//! A listener's TLS: the handshake, and what happens to clients that send plain HTTP to it.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http::header::{CONNECTION, HeaderValue};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use metrics::Counter;
use rustls::ServerConfig;
use shoal_auth::tls::{HANDSHAKE_RECORD, provider};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_pki::TrustStore;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::{CertificateCell, Resolver};
use super::converse;
use super::slots::Seat;
use crate::limits;
use crate::reply::{self, Reply};

/// Why a cluster that enforces TLS refuses a Mesos v0 driver.
pub const DRIVER_NEEDS_TLS: &str = "this cluster requires TLS and tokens, which v0 drivers cannot use: connect a \
    scheduler through `shoal mesos-gateway`, or use the v1 HTTP API";

/// The extension of a request that arrived over TLS.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// The addresses of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    /// The client's.
    pub from: SocketAddr,
    /// The server's.
    pub to: SocketAddr,
}

type Exemption = dyn Fn(Ends, &Request<Incoming>) -> bool + Send + Sync;

/// The TLS settings of a listener. A clone is cheap.
#[derive(Clone)]
pub struct Https {
    acceptor: TlsAcceptor,
    trust: TrustStore,
    is_exempt: Arc<Exemption>,
    refused_plain: Counter,
    failed: Counter,
    timed_out: Counter,
}

impl fmt::Debug for Https {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Https")
    }
}

enum Opened {
    Tls(Box<TlsStream<TcpStream>>),
    Plain(TcpStream),
}

impl Https {
    /// TLS 1.2 and 1.3 with the node's certificate, or the operator's.
    ///
    /// # Errors
    /// TLS does not support the node's key.
    pub fn new(trust: &TrustStore, custom: CertificateCell) -> Result<Https, rustls::Error> {
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(Resolver::new(trust, custom)?));
        let refused = |cause| counter(&catalogue::HTTP_TLS_REFUSED, &[cause]);
        Ok(Https {
            acceptor: TlsAcceptor::from(Arc::new(config)),
            trust: trust.clone(),
            is_exempt: Arc::new(|_, _| false),
            refused_plain: refused("plain"),
            failed: refused("handshake"),
            timed_out: refused("timeout"),
        })
    }

    /// The same TLS for a port with another protocol.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }

    /// Also serves the plain requests that `is_exempt` selects.
    #[must_use]
    pub fn exempting(
        mut self,
        is_exempt: impl Fn(Ends, &Request<Incoming>) -> bool + Send + Sync + 'static,
    ) -> Https {
        self.is_exempt = Arc::new(is_exempt);
        self
    }

    /// Answers the requests of one connection.
    pub(super) async fn serve<A, F>(&self, stream: TcpStream, seat: &Seat, answer: A)
    where
        A: Fn(Request<Incoming>) -> F,
        F: Future<Output = Reply>,
    {
        let opened = tokio::select! {
            opened = self.open(stream) => opened,
            () = seat.pace().evicted() => None,
        };
        match opened {
            Some(Opened::Tls(stream)) => {
                let answer = |mut request: Request<Incoming>| {
                    request.extensions_mut().insert(Encrypted);
                    answer(request)
                };
                converse(stream, seat, answer).await;
            }
            Some(Opened::Plain(stream)) => self.serve_plain(stream, seat, answer).await,
            None => {}
        }
    }

    async fn open(&self, stream: TcpStream) -> Option<Opened> {
        let mut first = [0];
        // Browsers and proxies connect before they have a request, so silence is not counted.
        let peeked = timeout(limits::HTTP_HEAD, stream.peek(&mut first)).await;
        peeked.ok()?.ok()?;
        if first != [HANDSHAKE_RECORD] {
            return Some(Opened::Plain(stream));
        }
        match timeout(limits::HTTPS_HANDSHAKE, self.acceptor.accept(stream)).await {
            Ok(Ok(stream)) => return Some(Opened::Tls(Box::new(stream))),
            Ok(Err(error)) => {
                tracing::debug!(%error, "the TLS handshake of an http client failed");
                self.failed.increment(1);
            }
            Err(_) => self.timed_out.increment(1),
        }
        None
    }

    /// Serves plain requests while the cluster is permissive, and closes their connection when that ends.
    async fn serve_plain<A, F>(&self, stream: TcpStream, seat: &Seat, answer: A)
    where
        A: Fn(Request<Incoming>) -> F,
        F: Future<Output = Reply>,
    {
        let (Ok(from), Ok(to)) = (stream.peer_addr(), stream.local_addr()) else {
            return;
        };
        let was_tolerated = AtomicBool::new(false);
        let answer = |request: Request<Incoming>| {
            let is_exempt = (self.is_exempt)(Ends { from, to }, &request);
            let is_tolerated = !is_exempt && self.trust.current().bundle.authority.permissive;
            was_tolerated.fetch_or(is_tolerated, Ordering::Relaxed);
            let driver = request
                .headers()
                .contains_key("libprocess-from")
                .then_some(from);
            let answered = (is_exempt || is_tolerated).then(|| answer(request));
            async move {
                match answered {
                    Some(answered) => answered.await,
                    None => self.refuse_plain(driver),
                }
            }
        };
        let enforced = async {
            let mut states = self.trust.watch();
            let is_enforced = states.wait_for(|state| !state.bundle.authority.permissive);
            if is_enforced.await.is_err() || !was_tolerated.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = converse(stream, seat, answer) => {}
            () = enforced => tracing::debug!(%from, "closed a plain http connection"),
        }
    }

    /// `driver` is the address of a Mesos v0 driver. It discards responses, so its refusal is logged.
    fn refuse_plain(&self, driver: Option<SocketAddr>) -> Reply {
        self.refused_plain.increment(1);
        let mut why = "This port requires TLS. Use https:// in place of http://, or pass --context to shoal. \
            For a client without TLS, such as pymesos, set `plain_http` on the node and use that address.\n";
        if let Some(from) = driver {
            why = DRIVER_NEEDS_TLS;
            tracing::warn!(%from, why, "refused a message of a v0 driver");
        }
        let mut reply = reply::text(StatusCode::BAD_REQUEST, why);
        let headers = reply.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
        reply
    }
}

#[cfg(test)]
mod tests;
