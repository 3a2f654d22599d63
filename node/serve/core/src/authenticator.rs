//! Throttles and counts failed authentications.

use std::net::IpAddr;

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

    /// Checks a password with `check`, unless the address has guessed too often for this user.
    ///
    /// # Errors
    /// [`Rejected::Invalid`] or [`Rejected::Throttled`].
    pub fn attempt<T>(
        &self,
        from: IpAddr,
        user: &str,
        check: impl FnOnce() -> Option<T>,
    ) -> Result<T, Rejected> {
        let checked = match self.throttle.allows(from, user) {
            true => check().ok_or_else(|| self.throttle.reject(from, user)),
            false => Err(Rejected::Throttled),
        };
        checked.inspect_err(|why| self.count(*why))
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
