//! `POST /shoal/v1/services/{service}/VERB`: the actions on one service.
//!
//! They live in this crate because they share the authorization and the commit path of Marathon's routes.

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde::Deserialize;
use shoal_api::ServiceRefusal;
use shoal_auth::authorize::Caller;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, ErrorCode, Reply, ReplyBody};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::changes::LOCKED_HINT;
use shoal_serve_core::page;
use shoal_serve_core::review::Review;
use shoal_serve_core::route::services::ServiceVerb;
use shoal_serve_core::state::Api;

use crate::marathon::actions;

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    (verb, name): (ServiceVerb, &str),
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let bytes = match body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::problem(error.status(), error.to_string(), "", ""),
    };
    if !bytes.is_empty()
        && let Err(refused) = page::refuse_form(&parts.headers)
    {
        return *refused;
    }
    match actions::act(
        api,
        caller,
        master,
        (verb, name),
        Review::of(&parts),
        &bytes,
    )
    .await
    {
        Ok(changed) => reply::json(StatusCode::OK, &changed),
        Err(refusal) => *in_native_form(refusal, name),
    }
}

/// An error in Marathon's form.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Refusal {
    message: String,
    unchanged: bool,
    details: Vec<Invalid>,
}

#[derive(Deserialize)]
struct Invalid {
    path: String,
    errors: Vec<String>,
}

fn in_native_form(refusal: Box<Reply>, name: &str) -> Box<Reply> {
    let ReplyBody::Whole(Some(bytes)) = refusal.body() else {
        return refusal;
    };
    let body: Refusal = serde_json::from_slice(bytes).unwrap_or_default();
    let errors = body
        .details
        .into_iter()
        .map(|it| match it.path.ends_with("/instances") {
            true => format!("`instances` {}", it.errors.join(", ")),
            false => it.errors.join("; "),
        });
    let detail = errors.collect::<Vec<_>>().join("; ");
    // Marathon's reader validates the number of instances.
    let detail = detail.replace(" app ", " service ");
    let by_ledger = refusal.extensions().get::<ServiceRefusal>();
    let code = match matches!(by_ledger, Some(ServiceRefusal::Locked(_))) {
        true => ErrorCode::Locked,
        false => ErrorCode::of_status(refusal.status().as_u16()),
    };
    let (error, hint) = match by_ledger {
        Some(ServiceRefusal::Locked(all)) if !all.is_empty() => (
            format!("service {name:.200} is locked by deployment {}", all[0]),
            LOCKED_HINT,
        ),
        Some(by_ledger) => (by_ledger.to_string(), ""),
        None if !detail.is_empty() => (format!("service {name:.200} would be invalid"), ""),
        None if body.message.is_empty() => return refusal,
        None if body.unchanged => return Box::new(reply::unchanged(body.message, "")),
        None => (body.message, ""),
    };
    Box::new(reply::coded(code, refusal.status(), error, detail, hint))
}
