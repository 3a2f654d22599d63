//! Mesos' endpoints of version 0 about reservations and volumes: forms that stand for calls of the
//! operator API.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_mesos::operator::form::{Form, call};

use super::reply::{self, Reply};
use super::responses::not_allowed;
use super::state::Api;
use super::{body, operator};
use crate::authorize::Caller;
use crate::drive::mailbox::Mailbox;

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
    let bytes = match body::read(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::text(error.status(), error.to_string()),
    };
    match call(form, &bytes) {
        Ok(call) => operator::operate(api, caller, master, call).await,
        Err(why) => reply::text(StatusCode::BAD_REQUEST, why),
    }
}
