//! Why definitions cannot be applied.

use std::fmt::Display;

use http::StatusCode;
use shoal_auth::authorize::Denied;
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_master::Refused;
use shoal_proxy::conflict::Conflict;
use shoal_serve_core::review;
use shoal_v1::warning::{Severity, Warning};

/// The table of a definition, such as `service`, and its id or name.
pub(super) type Subject = (&'static str, String);

/// A refusal, as a response and as a message for an editor.
#[derive(Debug)]
pub struct Refusal {
    /// The table and the name of the definition that is refused, if they are known.
    pub subject: Option<Subject>,
    /// The problem and its fix.
    pub message: String,
    reply: Box<Reply>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, error: &str, hint: &str) -> Refusal {
        Refusal::coded(ErrorCode::of_status(status.as_u16()), status, error, hint)
    }

    pub(super) fn coded(code: ErrorCode, status: StatusCode, error: &str, hint: &str) -> Refusal {
        let separator = if hint.is_empty() { "" } else { "; " };
        Refusal::of(
            format!("{error}{separator}{hint}"),
            reply::coded(code, status, error, "", hint),
        )
    }

    pub(super) fn invalid(error: &str, detail: &impl Display) -> Refusal {
        let detail = reply::excerpt(detail);
        let reply = reply::problem(StatusCode::BAD_REQUEST, error, &detail, "");
        Refusal::of(format!("{error}: {detail}"), reply)
    }

    /// The refusal of a change, if one of its findings forbids it.
    pub(super) fn among(findings: &[Warning]) -> Option<Refusal> {
        let body = review::refusal_among(findings)?;
        let first = findings
            .iter()
            .find(|it| it.severity == Severity::Refusal)?;
        Some(Refusal {
            subject: first.service().map(|id| ("service", id.to_owned())),
            ..Refusal::of(first.line(), review::refusal(&body))
        })
    }

    fn of(message: String, reply: Reply) -> Refusal {
        Refusal {
            subject: None,
            message,
            reply: Box::new(reply),
        }
    }
}

/// Names the definition that an error is about.
pub(super) fn about<E: Into<Refusal>>(table: &'static str, name: &str) -> impl Fn(E) -> Refusal {
    move |error| Refusal {
        subject: Some((table, name.to_owned())),
        ..error.into()
    }
}

impl From<Conflict> for Refusal {
    fn from(conflict: Conflict) -> Refusal {
        Refusal {
            subject: conflict.service.map(|id| ("service", id.to_string())),
            ..Refusal::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                &conflict.error,
                conflict.hint,
            )
        }
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Refusal {
        Refusal::of(
            shoal_serve_core::authorization::explain(&denied),
            reply::forbidden(&denied),
        )
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Refusal {
        Refusal::of(refused.to_string(), crate::v1::refusal(&refused))
    }
}

impl From<Refusal> for Box<Reply> {
    fn from(refusal: Refusal) -> Box<Reply> {
        refusal.reply
    }
}
