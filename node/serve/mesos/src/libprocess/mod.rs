//! The protocol of Mesos' v0 scheduler and executor drivers (libprocess), translated to the v1 handlers.
//!
//! A message is a one-way HTTP POST. Each side listens, and answers on a connection that it opens to the other.
//! Authorization, rate limits and the audit log are those of v1, and are not repeated here.

mod authentication;
mod cram;
mod executor;
pub mod fuzzing;
pub mod gateway;
pub mod limits;
mod link;
mod message;
mod pid;
mod registry;
mod scheduler;
mod v1;
mod wire;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use hyper::body::Incoming;
use metrics::Counter;
use shoal_auth::authorize::Caller;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_http::{body, server};
use shoal_mesos::limits::CALL_BYTES;
use shoal_serve_core::authentication::TokenOptional;
use shoal_serve_core::basics;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;

use executor::Executors;
use message::{Message, Refused};
use scheduler::Schedulers;

/// The state behind [`Api::libprocess`].
#[derive(Debug)]
struct Border {
    schedulers: Schedulers,
    executors: Arc<Executors>,
    accepted: Counter,
    refused: Counter,
}

/// Enables the protocol if the node is configured for it. The pids of executors are kept below `data`.
///
/// `tokens` is set if executors on this machine need no token in a TLS cluster.
pub fn start(api: &Arc<Api>, data: &Path, tokens: Option<TokenOptional>, stop: &Stop) {
    let messages = |outcome| counter(&catalogue::LIBPROCESS_MESSAGES, &[outcome]);
    let (accepted, refused) = (messages("accepted"), messages("refused"));
    gauge(&catalogue::LIBPROCESS_DRIVERS, &[]).increment(0.0);
    if !api.facts.libprocess {
        return;
    }
    let border = Border {
        schedulers: Schedulers::new(),
        executors: Executors::start(api, data, tokens, stop),
        accepted,
        refused,
    };
    let stranded = Arc::clone(&border.schedulers.stranded);
    assert!(
        api.libprocess.set(Box::new(border)).is_ok(),
        "a node starts once"
    );
    let (api, mut stop) = (Arc::clone(api), stop.clone());
    tokio::spawn(async move {
        let renumber = async {
            loop {
                stranded.notified().await;
                api.dropped_drivers.notify_one();
                tokio::time::sleep(limits::RENUMBER_PAUSE).await;
            }
        };
        tokio::select! {
            () = renumber => {}
            () = stop.wanted() => {}
        }
    });
}

/// Answers one request of a driver.
pub async fn answer(
    api: &Arc<Api>,
    door: Door,
    caller: &Caller,
    request: Request<Incoming>,
) -> Reply {
    let Some(border) = api
        .libprocess
        .get()
        .and_then(|any| any.downcast_ref::<Border>())
    else {
        return basics::driver(door, caller.from);
    };
    if request.method() != Method::POST {
        return reply::method_not_allowed("POST");
    }
    let handled = match (read(api, door, caller.from, request).await, door) {
        (Ok(message), Door::Node) => border.schedulers.receive(api, caller.from, &message).await,
        (Ok(message), Door::Agent) => border.executors.receive(api, &message).await,
        (Err(refused), _) => Err(refused),
    };
    let Err(refused) = handled else {
        border.accepted.increment(1);
        return reply::empty(StatusCode::ACCEPTED);
    };
    border.refused.increment(1);
    shoal_auth::audit::request::deny(&refused.why);
    refused.report(caller.from)
}

async fn read(
    api: &Api,
    door: Door,
    from: SocketAddr,
    request: Request<Incoming>,
) -> Result<Message, Refused> {
    if api.requires_tokens() && request.extensions().get::<TokenOptional>().is_none() {
        return Err(Refused::with(
            StatusCode::FORBIDDEN,
            server::DRIVER_NEEDS_TLS,
        ));
    }
    let (parts, incoming) = request.into_parts();
    let body = read_body(&parts.headers, incoming).await?;
    let (name, advertised) = match door {
        Door::Node => ("master", Some(api.board.http())),
        Door::Agent => (
            "slave(1)",
            api.agent.get().map(|agent| agent.info.http.clone()),
        ),
    };
    let advertised = advertised.and_then(|it| Some(SocketAddr::new(it.ip()?, it.port)));
    let address = message::dialled(&parts.headers, server::local_address(), advertised);
    Ok(Message {
        peer: message::sender(&parts.headers, from.ip(), &api.facts.libprocess_networks)?,
        receiver: format!("{name}@{address}"),
        name: message::name_in(parts.uri.path()).to_owned(),
        body,
    })
}

async fn read_body(headers: &HeaderMap, incoming: Incoming) -> Result<Bytes, Refused> {
    let bounds = Bounds {
        bytes: CALL_BYTES,
        ..Bounds::BULK
    };
    let body = body::read_within(bounds, headers, incoming).await;
    body.map_err(|error| Refused::with(error.status(), error.to_string()))
}
