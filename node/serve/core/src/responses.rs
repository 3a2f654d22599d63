//! Responses that several dialects share.

use http::header::{ALLOW, CONNECTION, HeaderValue, UPGRADE};
use http::{Method, StatusCode};
use shoal_api::ServiceRefusal;
use shoal_http::reply::{self, ErrorCode, Reply, ReplyBody, empty, text};
use shoal_master::{Answer, Refused};
use shoal_offers::Refusal;

/// The response to a change for which Mesos returns no body. `done` is the status on success.
pub fn changed(answer: Answer, done: StatusCode) -> Reply {
    match answer {
        Answer::Done => empty(done),
        Answer::Refused(Refused::Offers(Refusal::Conflict(why))) => {
            text(StatusCode::CONFLICT, why.to_string())
        }
        Answer::Refused(Refused::Offers(refusal)) => {
            text(StatusCode::BAD_REQUEST, refusal.to_string())
        }
        Answer::Refused(refused) => text(status_of(&refused), refused.to_string()),
        Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => unreachable!("a change has no such answer"),
    }
}

/// The status of a refusal by the master itself. Only a request that is too large must not be repeated.
pub fn status_of(refused: &Refused) -> StatusCode {
    match *refused == Refused::TooLarge {
        true => StatusCode::PAYLOAD_TOO_LARGE,
        false => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// A refusal of the master as an error of the native API.
pub fn refused(status: StatusCode, refused: &Refused, hint: &str) -> Reply {
    let code = if matches!(refused, Refused::NeedsLevel(_)) {
        ErrorCode::NeedsFinalize
    } else if matches!(refused, Refused::Unanswered | Refused::StalledByFullDisk(_)) {
        ErrorCode::Unanswered
    } else if matches!(refused, Refused::Service(ServiceRefusal::Locked(_))) {
        ErrorCode::Locked
    } else {
        ErrorCode::of_status(status.as_u16())
    };
    reply::coded(code, status, refused.to_string(), "", hint)
}

/// The 405 response for a method that a path does not accept.
pub fn not_allowed(methods: &[&str], method: &Method) -> Reply {
    let quoted: Vec<String> = methods.iter().map(|name| format!("'{name}'")).collect();
    let why = format!(
        "405 Method Not Allowed. Expecting one of {{ {} }}, but received '{method}'.",
        quoted.join(", ")
    );
    let mut reply = reply::text(StatusCode::METHOD_NOT_ALLOWED, why);
    if let Ok(allow) = HeaderValue::from_str(&methods.join(", ")) {
        reply.headers_mut().insert(ALLOW, allow);
    }
    reply
}

/// The response that upgrades a connection to another protocol.
pub fn switching_to(protocol: &'static str) -> Reply {
    let mut reply = Reply::new(ReplyBody::Whole(None));
    *reply.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = reply.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static(protocol));
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    reply
}
