//! Throttles and counts failed authentications.

use http::StatusCode;
use metrics::Counter;
use shoal_auth::tokens::{Rejected, Throttle};
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::sync::Semaphore;

use crate::limits;

/// The state that the authentication of all requests shares.
#[derive(Debug)]
pub struct Authenticator {
    pub(crate) throttle: Throttle,
    pub(crate) reads: Semaphore,
    missing: Counter,
    invalid: Counter,
    expired: Counter,
    throttled: Counter,
    forbidden: Counter,
}

impl Authenticator {
    pub(crate) fn new() -> Authenticator {
        let failures = |reason| counter(&catalogue::HTTP_AUTH_FAILURES, &[reason]);
        Authenticator {
            throttle: Throttle::default(),
            reads: Semaphore::new(limits::TOKEN_READS),
            missing: failures("missing"),
            invalid: failures("invalid"),
            expired: failures("expired"),
            throttled: failures("throttled"),
            forbidden: failures("forbidden"),
        }
    }

    /// Counts the response to an authenticated request, if it is a refusal.
    pub fn count_forbidden(&self, status: StatusCode) {
        if status == StatusCode::FORBIDDEN {
            self.forbidden.increment(1);
        }
    }

    pub(crate) fn count(&self, why: Rejected) {
        let counter = match why {
            Rejected::Missing => &self.missing,
            Rejected::Invalid => &self.invalid,
            Rejected::Expired => &self.expired,
            Rejected::Throttled => &self.throttled,
        };
        counter.increment(1);
    }
}
