//! Passive health checking: finds the instances that fail all of their clients.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::{HeaderMap, HeaderName, StatusCode};
use tokio::time::Instant;

use crate::limits::{FAILING_AFTER, FAILING_COUNT, FAILING_MEMORY};

static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// What the traffic to one instance has shown.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Suspect {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The instance, as `HOST:PORT`.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Whether it accepts connections and fails them. Otherwise a connection has failed, which a probe must confirm.
    #[prost(bool, tag = "3")]
    pub accepts: bool,
}

/// The failed exchanges with one instance since its last successful one, and the totals of its HTTP requests.
#[derive(Debug, Default)]
pub struct Outcomes {
    /// Keeps successes from locking.
    has_failed: AtomicBool,
    /// The first failure, the latest, and their number.
    streak: Mutex<Option<(Instant, Instant, u32)>>,
    requests: AtomicU64,
    errors: AtomicU64,
}

/// An exchange in progress. Dropping it counts as a failure, because a client gives up on an instance that hangs.
#[derive(Debug)]
pub struct Exchange<'a>(&'a Outcomes);

impl Outcomes {
    /// Starts an exchange.
    pub fn begin(&self) -> Exchange<'_> {
        Exchange(self)
    }

    /// Counts a response head for the instance's error rate.
    pub fn answered(&self, status: StatusCode, headers: &HeaderMap) {
        self.requests.fetch_add(1, Relaxed);
        if is_error(status, headers) {
            self.count_error();
        }
    }

    /// Counts a request that the instance received, and whose client gets 502 or 504. A retried attempt, a failed
    /// connection and a client's fault do not count.
    pub fn unanswered(&self) {
        self.requests.fetch_add(1, Relaxed);
        self.count_error();
    }

    pub(crate) fn count_error(&self) {
        self.errors.fetch_add(1, Relaxed);
    }

    /// The numbers of requests and of errors.
    pub fn tally(&self) -> (u64, u64) {
        (self.requests.load(Relaxed), self.errors.load(Relaxed))
    }

    /// Records a success.
    pub fn succeed(&self) {
        if self.has_failed.load(Relaxed) {
            self.has_failed.store(false, Relaxed);
            *self.streak() = None;
        }
    }

    /// Records a failure.
    pub fn fail(&self) {
        self.fail_at(Instant::now());
    }

    fn fail_at(&self, now: Instant) {
        let mut streak = self.streak();
        let (first, _, count) = streak
            .filter(|it| now - it.1 < FAILING_MEMORY)
            .unwrap_or((now, now, 0));
        *streak = Some((first, now, count.saturating_add(1)));
        self.has_failed.store(true, Relaxed);
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.streak().is_some_and(|(first, latest, count)| {
            count >= FAILING_COUNT
                && latest - first >= FAILING_AFTER
                && now - latest < FAILING_MEMORY
        })
    }

    /// The instance as a suspect, if it is one. `refused` is when its last connection failed.
    pub fn suspect(
        &self,
        service: &str,
        address: &impl ToString,
        refused: Option<Instant>,
    ) -> Option<Suspect> {
        let accepts = refused.is_none_or(|at| at.elapsed() >= FAILING_MEMORY);
        (!accepts || self.is_failing(Instant::now())).then(|| Suspect {
            service: service.to_owned(),
            address: address.to_string(),
            accepts,
        })
    }

    fn streak(&self) -> MutexGuard<'_, Option<(Instant, Instant, u32)>> {
        self.streak.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Exchange<'_> {
    /// Ends it as a success.
    pub fn succeed(self) {
        self.0.succeed();
        self.ignore();
    }

    /// Ends it without a result.
    pub fn ignore(self) {
        std::mem::forget(self);
    }
}

impl Drop for Exchange<'_> {
    fn drop(&mut self) {
        self.0.fail();
    }
}

/// The gRPC codes are those that OpenTelemetry's conventions count as errors of a server.
pub(crate) fn is_error(status: StatusCode, headers: &HeaderMap) -> bool {
    let code = headers.get(&GRPC_STATUS).and_then(|it| it.to_str().ok());
    status.is_server_error() || matches!(code, Some("2" | "4" | "12" | "13" | "14" | "15"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_failures_without_a_success_between_them_count() {
        let (outcomes, start) = (Outcomes::default(), Instant::now());
        (0..10).for_each(|_| outcomes.fail_at(start));
        let later = start + FAILING_AFTER;
        assert!(!outcomes.is_failing(later));
        outcomes.fail_at(later);
        assert!(outcomes.is_failing(later));
        assert!(!outcomes.is_failing(later + FAILING_MEMORY));
        outcomes.begin().succeed();
        assert!(!outcomes.is_failing(later));
    }
}
