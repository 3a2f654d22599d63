//! Cached metric handles for each endpoint and status class, so that counting needs no string
//! lookup.

use std::time::Duration;

use http::StatusCode;
use metrics::{Counter, Histogram};
use shoal_host::telemetry::metrics::{catalogue, counter, histogram};

use crate::route;

const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

struct OfEndpoint {
    label: &'static str,
    requests: [Counter; 4],
    seconds: Histogram,
}

/// The handles of all endpoints.
pub struct Counters(Vec<OfEndpoint>);

impl std::fmt::Debug for Counters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Counters")
    }
}

impl Counters {
    /// Registers all handles.
    pub(crate) fn new() -> Counters {
        let of = |label: &'static str| OfEndpoint {
            label,
            requests: CLASSES.map(|class| counter(&catalogue::HTTP_REQUESTS, &[label, class])),
            seconds: histogram(&catalogue::HTTP_SECONDS, &[label]),
        };
        Counters(route::labels().into_iter().map(of).collect())
    }

    /// Counts one response.
    pub fn count(&self, label: &'static str, status: StatusCode, took: Duration) {
        let of = self.0.iter().find(|of| of.label == label);
        let of = of.expect("every label is listed");
        let class = usize::from(status.as_u16() / 100).clamp(2, 5) - 2;
        of.requests[class].increment(1);
        of.seconds.record(took.as_secs_f64());
    }
}
