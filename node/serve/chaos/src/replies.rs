//! The errors of these routes.

use http::StatusCode;
use shoal_http::reply::{self, ErrorCode, Reply};

/// A response, or an error response.
pub(crate) type Served = Result<Reply, Box<Reply>>;

pub(crate) fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error, "", hint))
}

pub(crate) fn conflict(error: impl Into<String>, hint: &str) -> Box<Reply> {
    problem(StatusCode::CONFLICT, error, hint)
}

/// A conflict that an experiment waits out.
pub(crate) fn transient(code: ErrorCode, error: String, hint: &str) -> Box<Reply> {
    Box::new(reply::coded(code, StatusCode::CONFLICT, error, "", hint))
}

pub(crate) fn contended() -> Box<Reply> {
    Box::new(reply::unchanged(
        "the ledger's records keep changing",
        "try again",
    ))
}
