//! The counters of the proxy. The data plane process counts, and the agent exports.

use std::sync::atomic::{AtomicU64, Ordering};

use shoal_host::telemetry::metrics::catalogue::{self, Metric};

/// Something that is counted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    Forwarded,
    NoInstance,
    Unreachable,
    Refused,
    Retry,
    HostLost,
    DatagramForwarded,
    DatagramDropped,
}

const SERIES: [(Event, &Metric, &[&str]); 8] = [
    (
        Event::Forwarded,
        &catalogue::PROXY_CONNECTIONS,
        &["forwarded"],
    ),
    (
        Event::NoInstance,
        &catalogue::PROXY_CONNECTIONS,
        &["no_instance"],
    ),
    (
        Event::Unreachable,
        &catalogue::PROXY_CONNECTIONS,
        &["unreachable"],
    ),
    (Event::Refused, &catalogue::PROXY_CONNECTIONS, &["refused"]),
    (Event::Retry, &catalogue::PROXY_RETRIES, &[]),
    (Event::HostLost, &catalogue::PROXY_RESETS, &[]),
    (
        Event::DatagramForwarded,
        &catalogue::PROXY_DATAGRAMS,
        &["forwarded"],
    ),
    (
        Event::DatagramDropped,
        &catalogue::PROXY_DATAGRAMS,
        &["dropped"],
    ),
];

static TOTALS: [AtomicU64; SERIES.len()] = [const { AtomicU64::new(0) }; SERIES.len()];

impl Event {
    pub fn count(self) {
        TOTALS[self as usize].fetch_add(1, Ordering::Relaxed);
    }
}

/// Passes the total of each counter, with its label values, to `add`.
pub(crate) fn totals(add: &mut impl FnMut(&Metric, &[&str], f64)) {
    for (event, metric, labels) in SERIES {
        add(
            metric,
            labels,
            TOTALS[event as usize].load(Ordering::Relaxed) as f64,
        );
    }
}
