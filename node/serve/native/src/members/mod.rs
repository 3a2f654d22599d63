//! The gossip routes: membership, user events and queries. Every node serves them, including a
//! plain member.
//!
//! This module only parses requests and writes responses. It does not implement the gossip
//! protocol.

mod change;
mod join;
mod list;
mod query;
mod stream;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_auth::authorize::Caller;
use shoal_gossip_shell::gossip::{Ended, Gossip};
use shoal_http::body;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::page;
use shoal_serve_core::route::orders::Members;
use shoal_serve_core::state::Api;
use shoal_v1::members::GossipPayload;

pub use change::event_name;
pub use list::{STATUSES, row};
pub use query::{PING, name_of};
pub use stream::{log_filter, word};

/// The fields of a request's body that name its object in the audit log.
pub const AUDITED_FIELDS: &[&str] = &["name", "member", "addresses"];

/// A handler's response. `Err` is a refusal, so that `?` returns it early.
type Outcome = Result<Reply, Box<Reply>>;

/// Answers a request about members.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    which: Members,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    if which == Members::List {
        return list::list(api, parts.uri.query()).unwrap_or_else(|refusal| *refusal);
    }
    let bytes = match body::read(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::problem(error.status(), error.to_string(), "", ""),
    };
    shoal_serve_core::audit::name_from_body(&bytes, AUDITED_FIELDS);
    if parts.method == Method::POST
        && !bytes.is_empty()
        && let Err(refused) = page::refuse_form(&parts.headers)
    {
        return *refused;
    }
    execute(api, caller, which, parts.uri.query(), &bytes).await
}

/// Executes an authorized request other than [`Members::List`], whose body has been read.
pub async fn execute(
    api: &Arc<Api>,
    caller: &Caller,
    which: Members,
    query: Option<&str>,
    body: &[u8],
) -> Reply {
    let Some(gossip) = api.gossip.get() else {
        return *ended(&Ended);
    };
    let call = &Call {
        api,
        caller,
        gossip,
        query,
        body,
    };
    let outcome = match which {
        Members::List | Members::Own => list::own(call).await,
        Members::Stream => stream::stream(call),
        Members::Distance => list::distance(call).await,
        Members::Join => join::join(call).await,
        Members::Leave => change::leave(call),
        Members::Remove => change::remove(call).await,
        Members::Tags => change::tags(call).await,
        Members::Event => change::event(call).await,
        Members::Query => query::ask(call).await,
        Members::Reachability => query::reachability(call).await,
    };
    outcome.unwrap_or_else(|refusal| *refusal)
}

/// A parsed request.
struct Call<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    gossip: &'a Gossip,
    query: Option<&'a str>,
    body: &'a [u8],
}

impl Call<'_> {
    /// Parses the body as JSON. An empty body counts as an empty object.
    fn json<T: DeserializeOwned>(&self) -> Result<T, Box<Reply>> {
        let text: &[u8] = match self.body {
            [] => b"{}",
            body => body,
        };
        serde_json::from_slice(text)
            .map_err(|error| bad("the request body is invalid", reply::excerpt(&error)))
    }
}

fn bad(error: impl Into<String>, detail: impl Into<String>) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, detail, ""))
}

fn ended(error: &Ended) -> Box<Reply> {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    Box::new(reply::problem(status, error.to_string(), "", ""))
}

/// Decodes the payload of a request: a string, or any bytes in base64.
fn payload(text: Option<String>, encoded: Option<String>) -> Result<Bytes, Box<Reply>> {
    match (text, encoded) {
        (Some(_), Some(_)) => Err(bad("set either payload or payload_base64, not both", "")),
        (Some(text), None) => Ok(text.into()),
        (None, Some(encoded)) => match STANDARD.decode(encoded) {
            Ok(bytes) => Ok(bytes.into()),
            Err(error) => Err(bad("payload_base64 is not valid base64", error.to_string())),
        },
        (None, None) => Ok(Bytes::new()),
    }
}

/// A payload as a string if it is UTF-8, and otherwise in base64.
fn describe_payload(bytes: &[u8]) -> GossipPayload {
    let text = std::str::from_utf8(bytes).ok();
    GossipPayload {
        payload: text.map(str::to_owned),
        payload_base64: text.is_none().then(|| STANDARD.encode(bytes)),
    }
}
