//! The metrics of the proxy.

use std::sync::LazyLock;

use metrics::{Counter, Gauge};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};

pub(crate) struct Metrics {
    pub listening: Gauge,
    pub failed: Gauge,
    pub open: Gauge,
    pub forwarded: Counter,
    pub no_instance: Counter,
    pub unreachable: Counter,
    pub refused: Counter,
    pub retries: Counter,
}

pub(crate) static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let connections = |result| counter(&catalogue::PROXY_CONNECTIONS, &[result]);
    Metrics {
        listening: gauge(&catalogue::PROXY_PORTS, &["listening"]),
        failed: gauge(&catalogue::PROXY_PORTS, &["failed"]),
        open: gauge(&catalogue::PROXY_OPEN, &[]),
        forwarded: connections("forwarded"),
        no_instance: connections("no_instance"),
        unreachable: connections("unreachable"),
        refused: connections("refused"),
        retries: counter(&catalogue::PROXY_RETRIES, &[]),
    }
});

/// Starts all series at zero, so that a rate includes the first event.
pub fn register() {
    LazyLock::force(&METRICS);
}
