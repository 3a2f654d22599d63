//! What an ingress counts.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use http::StatusCode;

use crate::config::Status;

/// The keys of [`Status::responses`].
pub const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];
/// The keys of [`Status::errors`].
pub const REASONS: [&str; 8] = [
    "no_route",
    "no_instance",
    "backend",
    "timeout",
    "bad_request",
    "handshake",
    "overload",
    "unknown_client",
];

/// An index into [`REASONS`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reason {
    NoRoute,
    NoInstance,
    Backend,
    Timeout,
    BadRequest,
    Handshake,
    Overload,
    UnknownClient,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    responses: [AtomicU64; CLASSES.len()],
    errors: [AtomicU64; REASONS.len()],
    retries: AtomicU64,
}

impl Counters {
    pub fn response(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).min(CLASSES.len());
        self.responses[class - 1].fetch_add(1, Relaxed);
    }

    pub fn error(&self, reason: Reason) {
        self.errors[reason as usize].fetch_add(1, Relaxed);
    }

    pub fn retry(&self) {
        self.retries.fetch_add(1, Relaxed);
    }

    pub fn status(&self) -> Status {
        Status {
            responses: named(&CLASSES, &self.responses),
            errors: named(&REASONS, &self.errors),
            retries: self.retries.load(Relaxed),
            ..Status::default()
        }
    }
}

fn named(names: &[&str], counts: &[AtomicU64]) -> BTreeMap<String, u64> {
    let names = names.iter().map(|name| (*name).to_owned());
    names
        .zip(counts.iter().map(|it| it.load(Relaxed)))
        .collect()
}
