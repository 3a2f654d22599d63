//! Request rate, errors and latency of each service.
//!
//! The table holds one `Arc<Traffic>` for each service, shared by its routes and kept across configurations. A request
//! calls [`Traffic::record`] once it has a response head, including a refusal, and [`Traffic::trailers`] for trailers.
//! The instance's share is counted by [`Outcomes::answered`] or [`Outcomes::unanswered`].

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::{HeaderMap, HeaderName, StatusCode};
use tokio::time::Instant;

use crate::CLASSES;
use crate::limits::{TRAFFIC_STEP, TRAFFIC_STEPS};
use crate::outcomes::Outcomes;

/// The upper bounds of the latency buckets, in milliseconds. One more bucket has no bound.
pub const BOUNDS_MS: [u64; 12] = [1, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000, 60_000];

static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The counters of one service. Only the first request of each [`TRAFFIC_STEP`] takes a lock.
#[derive(Debug)]
pub struct Traffic {
    created: Instant,
    responses: [AtomicU64; CLASSES.len()],
    errors: AtomicU64,
    buckets: [AtomicU64; BOUNDS_MS.len() + 1],
    micros: AtomicU64,
    /// The first step that has no checkpoint yet.
    next_step: AtomicU64,
    /// The totals at the start of the latest steps that had requests, oldest first.
    checkpoints: Mutex<VecDeque<(u64, Counts)>>,
}

/// A reading of [`Traffic`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// By [class](CLASSES) of status code.
    pub responses: [u64; CLASSES.len()],
    /// Responses with a 5xx status or a gRPC server error.
    pub errors: u64,
    /// Responses by [time](BOUNDS_MS) until their head. Not cumulative.
    pub buckets: [u64; BOUNDS_MS.len() + 1],
    /// The sum of those times.
    pub micros: u64,
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic {
            created: Instant::now(),
            responses: Default::default(),
            errors: AtomicU64::new(0),
            buckets: Default::default(),
            micros: AtomicU64::new(0),
            next_step: AtomicU64::new(0),
            checkpoints: Mutex::default(),
        }
    }
}

impl Traffic {
    /// Counts the response head of a request that arrived at `started`.
    pub fn record(&self, status: StatusCode, headers: &HeaderMap, started: Instant) {
        let now = Instant::now();
        self.checkpoint(now);
        let class = usize::from(status.as_u16() / 100).min(CLASSES.len());
        self.responses[class - 1].fetch_add(1, Relaxed);
        let micros = (now - started).as_micros() as u64;
        self.buckets[BOUNDS_MS.partition_point(|it| it * 1000 < micros)].fetch_add(1, Relaxed);
        self.micros.fetch_add(micros, Relaxed);
        if is_error(status, headers) {
            self.errors.fetch_add(1, Relaxed);
        }
    }

    /// Counts a gRPC server error in the trailers of a response, for the service and for the instance.
    pub fn trailers(&self, trailers: &HeaderMap, instance: &Outcomes) {
        if is_error(StatusCode::OK, trailers) {
            self.errors.fetch_add(1, Relaxed);
            instance.count_error();
        }
    }

    /// The counts since the service got its first route.
    pub fn total(&self) -> Counts {
        Counts {
            responses: self.responses.each_ref().map(|it| it.load(Relaxed)),
            errors: self.errors.load(Relaxed),
            buckets: self.buckets.each_ref().map(|it| it.load(Relaxed)),
            micros: self.micros.load(Relaxed),
        }
    }

    /// The counts of about the last minute, and the exact time that they cover.
    pub fn recent(&self, now: Instant) -> (Counts, Duration) {
        let first = self.step(now).saturating_sub(TRAFFIC_STEPS);
        let checkpoints = self
            .checkpoints
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let total = self.total();
        let start = checkpoints
            .iter()
            .find(|it| it.0 >= first)
            .map_or(total, |it| it.1);
        let counts = Counts {
            responses: std::array::from_fn(|at| total.responses[at] - start.responses[at]),
            errors: total.errors - start.errors,
            buckets: std::array::from_fn(|at| total.buckets[at] - start.buckets[at]),
            micros: total.micros.wrapping_sub(start.micros),
        };
        (counts, now - (self.created + TRAFFIC_STEP * first as u32))
    }

    fn step(&self, now: Instant) -> u64 {
        (now - self.created).as_secs() / TRAFFIC_STEP.as_secs()
    }

    fn checkpoint(&self, now: Instant) {
        let step = self.step(now);
        if step >= self.next_step.load(Relaxed) {
            let mut all = self
                .checkpoints
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let total = self.total();
            if step >= self.next_step.fetch_max(step + 1, Relaxed) {
                all.retain(|it| it.0 + TRAFFIC_STEPS >= step);
                all.push_back((step, total));
            }
        }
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
    fn only_server_errors_count_and_old_requests_leave_the_window() {
        let (traffic, instance) = (Traffic::default(), Outcomes::default());
        let grpc =
            |code: u16| -> HeaderMap { HeaderMap::from_iter([(GRPC_STATUS.clone(), code.into())]) };
        for (status, code) in [(200, 0), (404, 0), (200, 5), (200, 13), (502, 0)] {
            traffic.record(
                StatusCode::from_u16(status).unwrap(),
                &grpc(code),
                traffic.created,
            );
        }
        traffic.trailers(&grpc(0), &instance);
        traffic.trailers(&grpc(14), &instance);
        let total = traffic.total();
        assert_eq!((total.responses, total.errors), ([0, 3, 0, 1, 1], 3));
        assert_eq!(instance.tally(), (0, 1));
        assert_eq!(traffic.recent(traffic.created).0, total);
        let later = traffic.created + Duration::from_secs(3600);
        assert_eq!(
            traffic.recent(later),
            (Counts::default(), Duration::from_secs(60))
        );
    }
}
