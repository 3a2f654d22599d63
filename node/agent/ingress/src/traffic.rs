//! Request rate, errors and latency of each service.
//!
//! The table holds one `Arc<Traffic>` for each service, shared by its routes and kept across configurations. A request
//! calls [`Traffic::record`] once it has a response head, including a refusal, and [`Traffic::trailers`] for trailers.
//! The instance's share is counted by [`Outcomes::answered`] or [`Outcomes::unanswered`].

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::CLASSES;
use crate::backend::Backend;
use crate::limits::{TRAFFIC_IDLE, TRAFFIC_STEP, TRAFFIC_STEPS};
use crate::outcomes::{Outcomes, is_error};

/// The upper bounds of the latency buckets, in milliseconds. One more bucket has no bound.
pub const BOUNDS_MS: [u64; 12] = [1, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000, 60_000];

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

/// What one ingress has counted for one service.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Reading {
    /// Since the service got its first route.
    #[prost(message, required, tag = "1")]
    pub total: Counts,
    /// In about the last minute.
    #[prost(message, required, tag = "2")]
    pub recent: Counts,
    /// The exact time that `recent` covers.
    #[prost(uint64, tag = "3")]
    pub recent_ms: u64,
    /// Whether it has had a request within [`TRAFFIC_IDLE`].
    #[prost(bool, tag = "4")]
    pub is_active: bool,
    /// The instances that have had requests, by `HOST:PORT`.
    #[prost(btree_map = "string, message", tag = "5")]
    pub instances: BTreeMap<String, Tally>,
}

/// The responses of a service in some period.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// By [class](CLASSES) of status code.
    #[prost(uint64, repeated, tag = "1")]
    pub responses: Vec<u64>,
    /// Those with a 5xx status or a gRPC server error.
    #[prost(uint64, tag = "2")]
    pub errors: u64,
    /// By [time](BOUNDS_MS) until their head. Not cumulative.
    #[prost(uint64, repeated, tag = "3")]
    pub buckets: Vec<u64>,
    /// The sum of those times.
    #[prost(uint64, tag = "4")]
    pub micros: u64,
}

/// The requests to one instance since it last became ready.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// All of them.
    #[prost(uint64, tag = "1")]
    pub requests: u64,
    /// Those that failed.
    #[prost(uint64, tag = "2")]
    pub errors: u64,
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

    fn total(&self) -> Counts {
        Counts {
            responses: self.responses.iter().map(|it| it.load(Relaxed)).collect(),
            errors: self.errors.load(Relaxed),
            buckets: self.buckets.iter().map(|it| it.load(Relaxed)).collect(),
            micros: self.micros.load(Relaxed),
        }
    }

    /// A reading without instances.
    fn read(&self, now: Instant) -> Reading {
        let first = self.step(now).saturating_sub(TRAFFIC_STEPS);
        let age = |step: u64| now - (self.created + TRAFFIC_STEP * step as u32);
        let checkpoints = self
            .checkpoints
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let total = self.total();
        let start = checkpoints
            .iter()
            .find(|it| it.0 >= first)
            .map_or(&total, |it| &it.1);
        let growth = |new: &[u64], old: &[u64]| {
            Vec::from_iter(new.iter().zip(old).map(|(new, old)| new - old))
        };
        let recent = Counts {
            responses: growth(&total.responses, &start.responses),
            errors: total.errors - start.errors,
            buckets: growth(&total.buckets, &start.buckets),
            micros: total.micros.wrapping_sub(start.micros),
        };
        Reading {
            total,
            recent,
            recent_ms: age(first).as_millis() as u64,
            is_active: checkpoints
                .back()
                .is_some_and(|it| age(it.0) < TRAFFIC_IDLE),
            instances: BTreeMap::new(),
        }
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

/// The reading of each service. `backends` is keyed by service and address.
pub(crate) fn readings(
    services: &HashMap<String, Arc<Traffic>>,
    backends: &HashMap<(String, String), Arc<Backend>>,
) -> BTreeMap<String, Reading> {
    let now = Instant::now();
    let mut all = BTreeMap::from_iter(services.iter().map(|(id, it)| (id.clone(), it.read(now))));
    for ((service, address), backend) in backends {
        let (requests, errors) = backend.outcomes.tally();
        if let Some(reading) = all.get_mut(service).filter(|_| requests > 0) {
            reading
                .instances
                .insert(address.clone(), Tally { requests, errors });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_server_errors_count_and_old_requests_leave_the_window() {
        let (traffic, instance) = (Traffic::default(), Outcomes::default());
        let grpc = |code: u16| -> HeaderMap {
            HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.into())])
        };
        for (status, code) in [(200, 0), (404, 0), (200, 5), (200, 13), (502, 0)] {
            traffic.record(
                StatusCode::from_u16(status).unwrap(),
                &grpc(code),
                traffic.created,
            );
        }
        traffic.trailers(&grpc(0), &instance);
        traffic.trailers(&grpc(14), &instance);
        let early = traffic.read(traffic.created);
        assert_eq!(early.total.responses, [0, 3, 0, 1, 1]);
        assert_eq!((early.total.errors, instance.tally()), (3, (0, 1)));
        assert_eq!(early.recent, early.total);
        let late = traffic.read(traffic.created + TRAFFIC_IDLE * 4);
        assert_eq!((late.recent.errors, late.recent_ms), (0, 60_000));
        assert!(early.is_active && !late.is_active);
    }
}
