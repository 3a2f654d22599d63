//! Passes a request on to another agent of the site, which authenticates the caller again.

use std::error::Error;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use http::{HeaderMap, Method, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use shoal_api::HostPort;
use shoal_auth::authorize::Caller;
use shoal_peer::node_proof;
use shoal_serve_core::dial;
use shoal_serve_core::forward::PASSED_ON;
use shoal_serve_core::root::is_root;
use shoal_serve_core::state::Api;
use shoal_site::plan::Member;

use crate::limits;

type Failure = Box<dyn Error + Send + Sync>;

/// A request for a neighbour.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub method: Method,
    /// The path with its query.
    pub target: String,
    /// The caller's headers. Only those of authentication and of an upgrade are sent.
    pub headers: HeaderMap,
    pub body: Bytes,
    pub timeout: Duration,
}

impl Request {
    /// Root has no token to pass on, so this node signs for it.
    pub fn on_behalf(mut self, api: &Api, caller: &Caller, member: &Member) -> Request {
        if let Some(trust) = api.trust.get().filter(|_| is_root(caller)) {
            let path = self.target.split('?').next().unwrap_or_default();
            if let Some(proof) =
                node_proof::sign(trust, member.node.into(), path).and_then(|it| it.parse().ok())
            {
                self.headers.insert(AUTHORIZATION, proof);
            }
        }
        self
    }
}

/// A whole response, and the connection if the response has switched its protocol.
pub(super) type Answer = (Response<Bytes>, OnUpgrade);

/// Sends a request to a member's agent port. With TLS, only that member can receive the caller's token.
pub(super) async fn send(api: &Api, member: &Member, request: Request) -> Result<Answer, Failure> {
    let (start, limit) = (Instant::now(), request.timeout);
    let response = open(api, member, request).await?;
    read(response, limit.saturating_sub(start.elapsed())).await
}

/// As [`send`], with the body of the response unread.
pub(super) async fn open(
    api: &Api,
    member: &Member,
    request: Request,
) -> Result<Response<Incoming>, Failure> {
    let address = HostPort::new(&member.host, member.http_port.try_into()?);
    let mut outgoing = http::Request::builder()
        .method(request.method)
        .uri(request.target)
        .header(HOST, address.to_string())
        .header(PASSED_ON, "1");
    if let Some(credential) = request.headers.get(AUTHORIZATION) {
        outgoing = outgoing.header(AUTHORIZATION, credential);
    }
    if let Some(protocol) = request.headers.get(UPGRADE) {
        outgoing = (outgoing.header(UPGRADE, protocol)).header(CONNECTION, "upgrade");
    }
    let outgoing = outgoing.body(Full::new(request.body))?;
    let exchanging = dial::request(api.trust.get(), member.node.into(), &address, outgoing);
    let answer = tokio::time::timeout(request.timeout, exchanging).await;
    Ok(answer.map_err(|_| "it did not respond in time")??)
}

/// Reads the body of a response.
pub(super) async fn read(
    mut response: Response<Incoming>,
    limit: Duration,
) -> Result<Answer, Failure> {
    let upgrade = hyper::upgrade::on(&mut response);
    let (parts, body) = response.into_parts();
    let body = Limited::new(body, limits::NEIGHBOUR_BYTES).collect();
    let body = tokio::time::timeout(limit, body)
        .await
        .map_err(|_| "it did not respond in time")??;
    Ok((Response::from_parts(parts, body.to_bytes()), upgrade))
}
