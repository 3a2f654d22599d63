//! Answers one request: routes it, sends it to an instance, and retries where that is safe.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, HOST, LOCATION, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use http_body_util::{Either, Full};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::backend::{Backend, Dial, Lease};
use crate::certificates::Certificates;
use crate::client_address::{Peer, UnknownClients};
use crate::counters::Counters;
use crate::download::Download;
use crate::refusal::Refusal;
use crate::rules::Rules;
use crate::sender::{Sender, into_http2};
use crate::silent::SilentInstances;
use crate::sticky::Affinity;
use crate::table::Table;
use crate::upload::{Progress, Upload};
use crate::visit::Visit;
use crate::watchdog::Activity;
use crate::{headers, limits};

/// Answers 200 for a request whose host has no routes, such as the health check of a load balancer.
const HEALTH_PATH: &str = "/healthz";

type Reply = Response<Either<Download, Full<Bytes>>>;

/// What all connections share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub table: RwLock<Arc<Table>>,
    pub certificates: Arc<Certificates>,
    pub counters: Counters,
    pub unknown_clients: UnknownClients,
    pub client_slots: Arc<Semaphore>,
    pub backend_slots: Arc<Semaphore>,
    pub dial: Dial,
    pub silent: SilentInstances,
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
        let mut visit = None;
        let result = self.route(request, &mut visit).await;
        let refusal = result.as_ref().err().copied();
        let mut reply = result.unwrap_or_else(|refusal| {
            let (status, reason) = refusal.class();
            self.shared.counters.error(reason);
            text(status, format!("{refusal}\n"))
        });
        if is_head && let Either::Right(body) = reply.body_mut() {
            *body = Full::default();
        }
        if let Some(mut visit) = visit {
            visit.respond(&mut reply, refusal);
            match reply.body_mut() {
                Either::Left(download) => download.visit = Some(visit),
                Either::Right(body) => visit.sent(body.size_hint().lower() as usize),
            }
        }
        self.shared.counters.response(reply.status());
        // If the client omits a refused body, its next request must not be read as that body.
        let may_omit_body = expects && !reply.status().is_success();
        if version != Version::HTTP_2 && (may_omit_body || self.is_draining.load(Relaxed)) {
            let connection = reply.headers_mut().entry(CONNECTION);
            connection.or_insert(HeaderValue::from_static("close"));
        }
        Ok(reply)
    }

    /// Rewrites the headers, and returns the request's route or the answer of the ingress itself.
    fn find_route(
        &self,
        table: &Table,
        head: &mut Parts,
    ) -> Result<ControlFlow<Reply, Arc<Rules>>, Refusal> {
        let answer = |body: &str| Ok(ControlFlow::Break(text(StatusCode::OK, body.to_owned())));
        let is_check = head.uri.path() == HEALTH_PATH;
        if is_check && head.uri.authority().is_none() && !head.headers.contains_key(HOST) {
            return answer("ok\n");
        }
        let name = headers::rewrite(head, &self.peer, table.proxies.trusts(&self.peer))?;
        if let Some(body) = table.challenge(head.uri.path()) {
            return answer(body);
        }
        let host = match table.host(&name) {
            Err(Refusal::NoRoute) if is_check => return answer("ok\n"),
            found => found?,
        };
        if !headers::is_secure(&head.headers) && host.requires_tls {
            (self.shared.certificates.find(&name)).ok_or(Refusal::NoCertificate)?;
            return redirect(&name, table.https_port, &head.uri).map(ControlFlow::Break);
        }
        let target = host.target(head.uri.path())?;
        Ok(ControlFlow::Continue(Arc::clone(&target.rules)))
    }

    /// Sets `visit` once the request has a route.
    async fn route(
        self: &Arc<Self>,
        request: Request<Incoming>,
        visit: &mut Option<Visit>,
    ) -> Result<Reply, Refusal> {
        let (table, (mut head, body)) = (self.shared.table(), request.into_parts());
        let (mut body, version) = (Upload::new(body), head.version);
        let rules = match self.find_route(&table, &mut head)? {
            ControlFlow::Continue(rules) => rules,
            ControlFlow::Break(reply) => return Ok(reply),
        };
        let client = table.proxies.client(&self.peer, &mut head.headers);
        let address = client.ip;
        // A slow request must not keep the connections of removed instances open.
        drop(table);
        let entry = rules.entry(address, &head, version);
        let Visit {
            rules,
            instance,
            cookies,
            ..
        } = visit.insert(Visit::new(rules, entry));
        let rules = &**rules;
        let ask = |request| async move { self.send(&rules.of_approver(), None, request).await };
        let admitted = rules
            .admit(ask, client, &mut head, &mut body, cookies)
            .await;
        let (unknown, proxy) = (&self.shared.unknown_clients, self.peer.socket);
        match admitted {
            Err(Refusal::UnknownClient) => unknown.refuse(proxy, &rules.host),
            _ if client.is_known => unknown.forget(Some(proxy)),
            _ => {}
        }
        if let Some(answer) = admitted? {
            return Ok(answer.map(|body| Either::Right(Full::new(body))));
        }
        body.limit(rules.max_body_bytes)?;
        let affinity = rules.affinity(address, &head.headers);
        headers::set_framing(&mut head.headers, body.size_hint().exact());
        let upgrade = head.extensions.remove::<OnUpgrade>();
        let upgrade = upgrade.and_then(|it| Some((it, head.headers.get(UPGRADE)?.clone())));
        let mut request = Request::from_parts(head, body);
        if rules.is_grpc {
            request = into_http2(request).ok_or(Refusal::Malformed("the path is invalid"))?;
        } else if headers::expects_continue(request.headers()) {
            Upload::await_approval(&mut request);
        }
        let (mut response, lease) = self
            .try_instances(rules, affinity, request, instance)
            .await?;
        let upgrade = upgrade.and_then(|(client, offered)| {
            Some((
                client,
                headers::accepted_upgrade(&offered, response.headers())?,
            ))
        });
        headers::remove_hop_by_hop(response.headers_mut(), |_| false);
        rules.stick(affinity, lease.backend(), response.headers_mut());
        *response.version_mut() = Version::HTTP_11;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let (client, protocol) = upgrade.ok_or(Refusal::NoResponse)?;
            headers::set_upgrade(response.headers_mut(), protocol);
            tokio::spawn(Arc::clone(self).tunnel(client, hyper::upgrade::on(&mut response)));
        }
        let activity = Arc::clone(&self.activity);
        Ok(response.map(|body| Either::Left(Download::new(body, lease, activity))))
    }

    /// Sends a request of the ingress itself.
    pub async fn send(
        &self,
        rules: &Rules,
        affinity: Option<Affinity>,
        request: Request<Upload>,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        self.try_instances(rules, affinity, request, &mut None)
            .await
    }

    /// Tries the current instances of the route that admitted the request, and notes each in `tried`. A request that an
    /// instance may have received is repeated only if it is idempotent and has no body.
    async fn try_instances(
        &self,
        rules: &Rules,
        affinity: Option<Affinity>,
        mut request: Request<Upload>,
        tried: &mut Option<Arc<Backend>>,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        let (progress, version) = (request.body().progress(), request.version());
        let is_replayable = progress.is_none() && request.method().is_idempotent();
        let mut replays = if is_replayable {
            limits::INGRESS_REPLAYS
        } else {
            0
        };
        let mut first_failure = None;
        loop {
            let silent = &self.shared.silent;
            let backend =
                (self.shared.table().target(rules)?).pick(affinity, tried.as_ref(), silent)?;
            // After a failure, other pooled connections may be broken too.
            let is_first = tried.replace(Arc::clone(&backend)).is_none();
            let sender = match is_first.then(|| backend.reuse(version)).flatten() {
                Some(sender) => Some(sender),
                None => Box::pin(self.connect(&backend, version)).await?,
            };
            if let Some(mut sender) = sender {
                let spare = (replays > 0).then(|| copy(&request));
                let (outcomes, upload) = (&backend.outcomes, progress.as_deref());
                let exchange = outcomes.begin();
                let result =
                    in_time(pin!(sender.send(request)), rules.response_timeout, upload).await;
                let mut error = match result.inspect_err(|_| outcomes.unanswered())? {
                    Ok(response) => {
                        outcomes.answered(response.status(), response.headers());
                        if !response.status().is_server_error() {
                            exchange.succeed();
                        }
                        return Ok((response, Lease::new(Arc::clone(&backend), sender)));
                    }
                    Err(error) => error,
                };
                if let Some(refusal) = upload.and_then(Progress::failure) {
                    exchange.ignore();
                    return Err(refusal);
                }
                tracing::debug!(error = %error.error(), "a request to an instance failed");
                let unsent = error.take_message();
                replays = replays.saturating_sub(unsent.is_none().into());
                let next = unsent.or(spare).ok_or(Refusal::NoResponse);
                request = next.inspect_err(|_| outcomes.unanswered())?;
            }
            if first_failure.get_or_insert_with(Instant::now).elapsed()
                >= limits::INGRESS_ALL_ATTEMPTS
            {
                return Err(Refusal::Unreachable);
            }
            self.shared.counters.retry();
        }
    }

    async fn connect(
        &self,
        backend: &Backend,
        version: Version,
    ) -> Result<Option<Sender>, Refusal> {
        if backend.is_suspended() {
            sleep(limits::INGRESS_RETRY_PAUSE).await;
        }
        let slot = Arc::clone(&self.shared.backend_slots).try_acquire_owned();
        let slot = slot.map_err(|_| Refusal::Overload)?;
        Ok(backend.connect(self.shared.dial, version, slot).await)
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

fn copy(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::default();
    *copy.method_mut() = request.method().clone();
    *copy.version_mut() = request.version();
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
