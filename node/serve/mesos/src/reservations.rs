//! The Mesos v0 endpoints for reservations and volumes. Each form is translated to a call of the
//! operator API.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_auth::authorize::Caller;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::operator::form::{Form, call};
use shoal_serve_core::responses::not_allowed;
use shoal_serve_core::state::Api;

use crate::operator;

/// `POST /reserve`, `/unreserve`, `/create-volumes` or `/destroy-volumes`.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    form: Form,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    if parts.method != Method::POST {
        return not_allowed(&["POST"], &parts.method);
    }
    let bytes = match body::read_text(Bounds::BULK, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::text(error.status(), error.to_string()),
    };
    match call(form, &bytes) {
        Ok(call) => operator::operate(api, caller, master, call).await,
        Err(why) => reply::text(StatusCode::BAD_REQUEST, why),
    }
}
