//! Passive health checking: finds the instances that fail all of their clients.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderMap, HeaderName, StatusCode};
use tokio::time::Instant;

use crate::limits::{
    FAILING_AFTER, FAILING_ATTEMPTS, FAILING_COUNT, FAILING_MEMORY, FAILING_START,
};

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
    /// Whether several clients have failed to connect.
    #[prost(bool, tag = "4")]
    pub is_repeated: bool,
}

/// Failures without a success between them: the first, the latest, and their number.
#[derive(Debug, Default)]
struct Streak(Mutex<Option<(Instant, Instant, u32)>>);

impl Streak {
    /// A failure within `spacing` of the latest one does not count.
    fn add(&self, now: Instant, spacing: Duration) {
        let mut streak = self.lock();
        *streak = Some(match streak.filter(|it| now - it.1 < FAILING_MEMORY) {
            None => (now, now, 1),
            Some(old) if now - old.1 < spacing => old,
            Some((first, _, count)) => (first, now, count.saturating_add(1)),
        });
    }

    fn is_long(&self, now: Instant) -> bool {
        self.lock().is_some_and(|(first, latest, count)| {
            count >= FAILING_COUNT
                && latest - first >= FAILING_AFTER
                && now - latest < FAILING_MEMORY
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Instant, Instant, u32)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The failed exchanges with one instance since its last successful one, and the totals of its HTTP requests.
#[derive(Debug)]
pub struct Outcomes {
    /// When the instance entered the routes.
    since: Instant,
    has_accepted: AtomicBool,
    /// The failed connections. They matter only until the first successful one.
    refusals: Streak,
    /// Set by a failure. While it is false, a success need not take the lock to reset the streak.
    has_failed: AtomicBool,
    streak: Streak,
    requests: AtomicU64,
    errors: AtomicU64,
}

/// An exchange in progress. Dropping it counts as a failure, because a client gives up on an instance that hangs.
#[derive(Debug)]
pub struct Exchange<'a>(&'a Outcomes);

impl Default for Outcomes {
    fn default() -> Outcomes {
        Outcomes {
            since: Instant::now(),
            has_accepted: AtomicBool::default(),
            refusals: Streak::default(),
            has_failed: AtomicBool::default(),
            streak: Streak::default(),
            requests: AtomicU64::default(),
            errors: AtomicU64::default(),
        }
    }
}

impl Outcomes {
    /// Records a successful connection.
    pub fn accept(&self) {
        if !self.has_accepted() {
            self.has_accepted.store(true, Relaxed);
        }
    }

    /// Records a failed connection.
    pub fn refuse(&self) {
        self.refusals.add(Instant::now(), FAILING_ATTEMPTS);
    }

    /// Whether the instance has ever accepted a client.
    pub fn has_accepted(&self) -> bool {
        self.has_accepted.load(Relaxed)
    }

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
            *self.streak.lock() = None;
        }
    }

    /// Records a failure.
    pub fn fail(&self) {
        self.fail_at(Instant::now());
    }

    fn fail_at(&self, now: Instant) {
        self.streak.add(now, Duration::ZERO);
        self.has_failed.store(true, Relaxed);
    }

    /// The instance as a suspect, if it is one. `refused` is when its last connection failed.
    pub fn suspect(
        &self,
        service: &str,
        address: &impl ToString,
        refused: Option<Instant>,
        now: Instant,
    ) -> Option<Suspect> {
        let started = (!self.has_accepted()).then(|| self.since + FAILING_START);
        let is_starting = started.is_some_and(|at| now < at);
        // A failure during the start is remembered from its end, or it could expire before a probe has confirmed it.
        let refused = refused.map(|at| started.map_or(at, |started| at.max(started)));
        let accepts = refused.is_none_or(|at| now - at >= FAILING_MEMORY);
        (!is_starting && (!accepts || self.streak.is_long(now))).then(|| Suspect {
            service: service.to_owned(),
            address: address.to_string(),
            accepts,
            is_repeated: self.refusals.is_long(now),
        })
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
    fn the_attempts_of_one_client_count_once_and_not_while_the_instance_starts() {
        let outcomes = Outcomes::default();
        let refuse = |seconds| {
            let now = outcomes.since + Duration::from_secs(seconds);
            outcomes.refusals.add(now, FAILING_ATTEMPTS);
            let suspect = outcomes.suspect("/web", &"a:80", Some(now), now);
            suspect.map(|it| it.is_repeated)
        };
        assert_eq!([0, 10, 20, 30].map(refuse), [None, None, None, Some(true)]);
        assert_eq!([90, 91, 92, 110, 111].map(refuse), [Some(false); 5]);
        assert_eq!(refuse(115), Some(true));
        let now = outcomes.since;
        outcomes.accept();
        assert!(outcomes.suspect("/web", &"a:80", Some(now), now).is_some());
    }

    #[test]
    fn a_failure_during_the_start_is_remembered_in_full_afterwards() {
        let outcomes = Outcomes::default();
        let at = |seconds| outcomes.since + Duration::from_secs(seconds);
        let is_suspect = |now| {
            outcomes
                .suspect("/web", &"a:80", Some(at(2)), at(now))
                .is_some()
        };
        assert_eq!([29, 30, 59, 60].map(is_suspect), [false, true, true, false]);
    }

    #[test]
    fn only_recent_failures_without_a_success_between_them_count() {
        let (outcomes, start) = (Outcomes::default(), Instant::now());
        (0..10).for_each(|_| outcomes.fail_at(start));
        let later = start + FAILING_AFTER;
        assert!(!outcomes.streak.is_long(later));
        outcomes.fail_at(later);
        assert!(outcomes.streak.is_long(later));
        assert!(!outcomes.streak.is_long(later + FAILING_MEMORY));
        outcomes.begin().succeed();
        assert!(!outcomes.streak.is_long(later));
    }
}
