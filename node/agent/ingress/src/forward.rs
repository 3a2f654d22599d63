//! Answers one request: routes it, sends it to an instance, and retries where that is safe.

use std::convert::Infallible;
use std::error::Error;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, LOCATION, UPGRADE};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use http_body_util::{Either, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::backend::{Backend, Dial, Lease};
use crate::certificates::Certificates;
use crate::counters::Counters;
use crate::download::Download;
use crate::headers::{self, Peer};
use crate::limits;
use crate::refusal::Refusal;
use crate::table::Table;
use crate::upload::{Progress, Upload};
use crate::watchdog::Activity;

type Reply = Response<Either<Download, Full<Bytes>>>;

/// What all connections share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub table: RwLock<Arc<Table>>,
    pub certificates: Arc<Certificates>,
    pub counters: Counters,
    pub client_slots: Arc<Semaphore>,
    pub backend_slots: Arc<Semaphore>,
    pub dial: Dial,
}

impl Shared {
    pub fn table(&self) -> Arc<Table> {
        Arc::clone(&self.table.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// One client connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub shared: Arc<Shared>,
    pub peer: Peer,
    pub activity: Arc<Activity>,
    /// Set when its listener closes.
    pub is_draining: Arc<AtomicBool>,
    pub _slot: OwnedSemaphorePermit,
}

impl Client {
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Reply, Infallible> {
        let (_waiting, version) = (self.activity.wait(), request.version());
        let expects = headers::expects_continue(request.headers());
        let is_head = request.method() == Method::HEAD;
        let mut reply = self.route(request).await.unwrap_or_else(|refusal| {
            let (status, reason) = refusal.class();
            self.shared.counters.error(reason);
            text(
                status,
                if is_head {
                    String::new()
                } else {
                    format!("{refusal}\n")
                },
            )
        });
        self.shared.counters.response(reply.status());
        // If the client omits a refused body, its next request must not be read as that body.
        let may_omit_body = expects && !reply.status().is_success();
        if version != Version::HTTP_2 && (may_omit_body || self.is_draining.load(Relaxed)) {
            let connection = reply.headers_mut().entry(CONNECTION);
            connection.or_insert(HeaderValue::from_static("close"));
        }
        Ok(reply)
    }

    async fn route(self: &Arc<Self>, request: Request<Incoming>) -> Result<Reply, Refusal> {
        let (table, (mut head, body)) = (self.shared.table(), request.into_parts());
        let body = Upload::new(body, table.max_body_bytes);
        let host = headers::rewrite(&mut head, &self.peer, table.trusts(self.peer.ip))?;
        if let Some(answer) = table.challenge(head.uri.path()) {
            return Ok(text(StatusCode::OK, answer.to_owned()));
        }
        if !headers::is_secure(&head.headers) && table.host(&host)?.requires_tls {
            (self.shared.certificates.find(&host)).ok_or(Refusal::NoCertificate)?;
            return redirect(&host, table.https_port, &head.uri);
        }
        if body.size_hint().lower() > table.max_body_bytes {
            return Err(Refusal::LargeBody);
        }
        let limit = table.response_timeout;
        // A slow request must not keep the connections of removed instances open.
        drop(table);
        headers::set_framing(&mut head.headers, body.size_hint().exact());
        let upgrade = head.extensions.remove::<OnUpgrade>();
        let upgrade = upgrade.and_then(|it| Some((it, head.headers.get(UPGRADE)?.clone())));
        let mut request = Request::from_parts(head, body);
        if headers::expects_continue(request.headers()) {
            Upload::await_approval(&mut request);
        }
        let (mut response, lease) = self.send(&host, request, limit).await?;
        let upgrade = upgrade.and_then(|(client, offered)| {
            Some((
                client,
                headers::accepted_upgrade(&offered, response.headers())?,
            ))
        });
        headers::remove_hop_by_hop(response.headers_mut(), |_| false);
        *response.version_mut() = Version::HTTP_11;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let (client, protocol) = upgrade.ok_or(Refusal::NoResponse)?;
            headers::set_upgrade(response.headers_mut(), protocol);
            tokio::spawn(Arc::clone(self).tunnel(client, hyper::upgrade::on(&mut response)));
        }
        let activity = Arc::clone(&self.activity);
        Ok(response.map(|body| Either::Left(Download::new(body, lease, activity))))
    }

    /// Tries instances, each time from the newest routes. A request that an instance may have received is repeated
    /// only if it is idempotent and has no body.
    async fn send(
        &self,
        host: &str,
        mut request: Request<Upload>,
        limit: Duration,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        let progress = request.body().progress();
        let is_replayable = progress.is_none() && request.method().is_idempotent();
        let mut replays = if is_replayable {
            limits::INGRESS_REPLAYS
        } else {
            0
        };
        let (mut failed, mut first_failure) = (None, None);
        loop {
            let backend = (self
                .shared
                .table()
                .host(host)?
                .target(request.uri().path())?)
            .pick(failed.as_ref())?;
            // After a failure, other pooled connections may be broken too.
            let sender = match failed.is_none().then(|| backend.reuse()).flatten() {
                Some(sender) => Some(sender),
                None => Box::pin(self.connect(&backend)).await?,
            };
            if let Some(mut sender) = sender {
                let spare = (replays > 0).then(|| copy(&request));
                let exchange = backend.outcomes.begin();
                let response = pin!(sender.try_send_request(request));
                let mut error = match in_time(response, limit, progress.as_deref()).await? {
                    Ok(response) => {
                        if !response.status().is_server_error() {
                            exchange.succeed();
                        }
                        return Ok((response, Lease::new(Arc::clone(&backend), sender)));
                    }
                    Err(error) => error,
                };
                request = match error.take_message() {
                    Some(unsent) => unsent,
                    None => {
                        replays = replays.saturating_sub(1);
                        spare.ok_or_else(|| cause(&error.into_error()))?
                    }
                };
            }
            if first_failure.get_or_insert_with(Instant::now).elapsed()
                >= limits::INGRESS_ALL_ATTEMPTS
            {
                return Err(Refusal::Unreachable);
            }
            failed = Some(backend);
            self.shared.counters.retry();
        }
    }

    async fn connect(&self, backend: &Backend) -> Result<Option<SendRequest<Upload>>, Refusal> {
        if backend.is_suspended() {
            sleep(limits::INGRESS_RETRY_PAUSE).await;
        }
        let slot = Arc::clone(&self.shared.backend_slots).try_acquire_owned();
        let slot = slot.map_err(|_| Refusal::Overload)?;
        Ok(backend.connect(self.shared.dial, slot).await)
    }

    /// Relays an upgraded connection. It holds the client's slot.
    async fn tunnel(self: Arc<Self>, client: OnUpgrade, instance: OnUpgrade) {
        let Ok((client, instance)) = tokio::try_join!(client, instance) else {
            return;
        };
        let (from_client, to_client) = tokio::io::split(TokioIo::new(client));
        let (from_instance, to_instance) = tokio::io::split(TokioIo::new(instance));
        let relay = |mut from, mut to: tokio::io::WriteHalf<_>| async move {
            tokio::io::copy(&mut from, &mut to).await?;
            to.shutdown().await
        };
        let mut up = pin!(relay(from_client, to_instance));
        let mut down = pin!(relay(from_instance, to_client));
        let rest = tokio::select! {
            _ = &mut up => down,
            result = &mut down => if result.is_ok() { up } else { return },
        };
        let _closed_either_way = timeout(limits::INGRESS_HALF_CLOSED, rest).await;
    }
}

/// Waits for a response. The limit counts from the last progress of the upload.
async fn in_time<T>(
    mut response: Pin<&mut impl Future<Output = T>>,
    limit: Duration,
    upload: Option<&Progress>,
) -> Result<T, Refusal> {
    let mut left = limit;
    while !left.is_zero() {
        if let Ok(response) = timeout(left, &mut response).await {
            return Ok(response);
        }
        left = limit.saturating_sub(upload.map_or(limit, Progress::waited));
    }
    Err(Refusal::SlowInstance)
}

/// Tells a failed upload from a failed instance.
fn cause(error: &hyper::Error) -> Refusal {
    tracing::debug!(%error, "a request to an instance failed");
    let upload = error.source().and_then(|it| it.downcast_ref().copied());
    upload.unwrap_or(Refusal::NoResponse)
}

fn copy(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::default();
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    copy
}

fn redirect(host: &str, port: u16, path: &Uri) -> Result<Reply, Refusal> {
    let location = HeaderValue::try_from(match port {
        443 => format!("https://{host}{path}"),
        port => format!("https://{host}:{port}{path}"),
    });
    let location = location.map_err(|_| Refusal::Malformed("the path is invalid"))?;
    let mut reply = text(StatusCode::PERMANENT_REDIRECT, String::new());
    reply.headers_mut().insert(LOCATION, location);
    Ok(reply)
}

fn text(status: StatusCode, body: String) -> Reply {
    let mut reply = Response::new(Either::Right(Full::from(body)));
    *reply.status_mut() = status;
    (reply.headers_mut()).insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    reply
}
