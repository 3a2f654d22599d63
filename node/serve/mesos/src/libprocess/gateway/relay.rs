//! Relays the v1 scheduler API for schedulers that can use neither TLS nor a token.
//!
//! The relay keeps no state of a framework. When a master's stream ends, so does the scheduler's, and the scheduler
//! subscribes again as it would with a master.

use std::net::SocketAddr;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use prost::Message as _;
use shoal_auth::credentials::Realm;
use shoal_http::client::{self, Response};
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_http::server;
use shoal_mesos::codec::Codec;
use tokio::sync::mpsc;

use super::masters::{MasterRequest, Masters, SCHEDULER};
use super::{Callers, framework, owner};
use crate::libprocess::limits;
use crate::v1::{self, STREAM_ID};

/// pymesos requests this before it subscribes.
const VERSION: &str = "/version";

/// Whether a request belongs to an HTTP scheduler.
pub(super) fn handles(request: &Request<Incoming>) -> bool {
    let (method, path) = (request.method(), request.uri().path());
    (method == Method::POST && path == SCHEDULER) || (method == Method::GET && path == VERSION)
}

/// Sends a request to a master with the gateway's token, and returns the master's response.
pub(super) async fn answer(
    callers: &Callers,
    masters: &Masters,
    from: SocketAddr,
    request: Request<Incoming>,
) -> Reply {
    let subscribes = request.method() == Method::POST && !request.headers().contains_key(STREAM_ID);
    let reply = relay(callers, masters, from, request).await;
    // pymesos repeats a failed subscription at once, which would occupy a CPU and flood the log.
    if subscribes && reply.status() == StatusCode::SERVICE_UNAVAILABLE {
        tokio::time::sleep(limits::GATEWAY_LONGEST_PAUSE).await;
    }
    reply
}

async fn relay(
    callers: &Callers,
    masters: &Masters,
    from: SocketAddr,
    request: Request<Incoming>,
) -> Reply {
    let relayed = match admit(callers, from, request).await {
        Ok(relayed) => relayed,
        Err((status, why)) => {
            tracing::warn!(%from, why, "refused a request of an HTTP scheduler");
            let mut reply = reply::text(status, why);
            if status == StatusCode::UNAUTHORIZED {
                let challenge = HeaderValue::from_static("Basic realm=\"mesos-gateway\"");
                reply.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            return reply;
        }
    };
    match masters.relay(&relayed).await {
        Ok(response) => {
            let status = response.status().as_u16();
            if !response.status().is_success() {
                tracing::warn!(%from, status, "the masters refused a call of an HTTP scheduler");
            } else if relayed.subscribes {
                tracing::info!(%from, "an HTTP scheduler subscribed");
            }
            stream(response)
        }
        Err(why) => {
            tracing::warn!(why, "no master answers");
            let why = format!("no master answers the gateway: {why}");
            reply::text(StatusCode::SERVICE_UNAVAILABLE, why)
        }
    }
}

/// Checks the caller, and builds the request for a master.
async fn admit(
    callers: &Callers,
    from: SocketAddr,
    request: Request<Incoming>,
) -> Result<MasterRequest, (StatusCode, String)> {
    let (parts, incoming) = request.into_parts();
    let header = |name: &str| text(&parts.headers, name);
    check_user(callers.uid, from, &parts.headers)
        .await
        .map_err(|why| (StatusCode::FORBIDDEN, why))?;
    if parts.method == Method::GET {
        return Ok(MasterRequest::get(VERSION));
    }
    if let Some(known) = &callers.credentials {
        let sent = header(AUTHORIZATION.as_str());
        let principal = known.identify(Realm::Frameworks, sent, from.ip());
        principal.map_err(|why| (StatusCode::UNAUTHORIZED, why.to_string()))?;
    }
    let media_type = header(CONTENT_TYPE.as_str()).and_then(|value| value.split(';').next());
    let codec = [Codec::Json, Codec::Protobuf]
        .into_iter()
        .find(|codec| media_type.map(str::trim) == Some(codec.media_type()))
        .ok_or_else(|| {
            let why = "Expecting 'Content-Type' of application/json or application/x-protobuf";
            (StatusCode::UNSUPPORTED_MEDIA_TYPE, why.to_owned())
        })?;
    let body = v1::read_call(&parts.headers, incoming).await;
    let body = body.map_err(|reply| (reply.status(), "cannot read the call".to_owned()))?;
    let call = framework::decode(codec, &body).map_err(|why| (StatusCode::BAD_REQUEST, why))?;
    let kept = ["accept", "mesos-stream-id"].into_iter();
    let mut headers: Vec<_> = kept
        .filter_map(|name| Some((name, header(name)?.to_owned())))
        .collect();
    headers.push(("content-type", Codec::Protobuf.media_type().to_owned()));
    Ok(MasterRequest {
        method: "POST",
        path: SCHEDULER,
        headers,
        subscribes: call.subscribe.is_some(),
        body: call.encode_to_vec(),
    })
}

/// The user id may be the only proof, and only a loopback connection has one, so `--insecure` does not apply.
async fn check_user(uid: u32, from: SocketAddr, headers: &HeaderMap) -> Result<(), String> {
    let local = server::local_address().map(|address| address.ip().to_canonical());
    if !local.is_some_and(|ip| ip.is_loopback()) {
        return Err("the gateway serves HTTP schedulers only on a loopback address".to_owned());
    }
    // A browser runs as its user, and adds this header to each POST that a web page makes.
    if headers.contains_key(ORIGIN) {
        return Err("the gateway does not serve web pages".to_owned());
    }
    owner::check(from, uid).await
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Passes a response on as it arrives. If the scheduler disconnects, so does the relay, which starts the framework's
/// failover timeout.
fn stream(mut response: Response) -> Reply {
    let (sender, chunks) = mpsc::channel::<Bytes>(limits::GATEWAY_CHUNKS);
    let mut reply = Reply::new(ReplyBody::Stream(chunks));
    *reply.status_mut() = response.status();
    for (name, value) in response.headers() {
        if [CONTENT_TYPE, RETRY_AFTER].contains(name) || name == STREAM_ID {
            reply.headers_mut().insert(name, value.clone());
        }
    }
    tokio::spawn(async move {
        let copy = async {
            while let Ok(Some(chunk)) = client::chunk(&mut response).await
                && sender.send(chunk).await.is_ok()
            {}
        };
        tokio::select! {
            () = copy => {}
            () = sender.closed() => {}
        }
    });
    reply
}
