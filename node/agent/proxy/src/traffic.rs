//! The data plane's latest readings of each service's traffic. Like the metrics registry, they belong to the process.
//!
//! The agent never sends them by itself: a scrape or a master asks for them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_ingress::CLASSES;
pub use shoal_ingress::protection;
pub use shoal_ingress::traffic::{BOUNDS_MS, Reading};

use crate::limits::TRAFFIC_SERVICES;

/// The readings by service id.
pub fn latest() -> MutexGuard<'static, BTreeMap<String, Reading>> {
    static LATEST: Mutex<BTreeMap<String, Reading>> = Mutex::new(BTreeMap::new());
    LATEST.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The [digests](protection) of the access control that is in effect, by service id.
pub fn protections() -> MutexGuard<'static, BTreeMap<String, u64>> {
    static LATEST: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
    LATEST.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What an agent reports about the routes of one service.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct TrafficReport {
    /// The counts.
    #[serde(flatten)]
    pub reading: Reading,
    /// See [`protections`]. Releases before 0.5 report none.
    pub protection: Option<u64>,
}

/// The report about one service, if the ingress has a route to it.
pub fn of(service: &str) -> Option<TrafficReport> {
    let reading = latest().get(service).cloned()?;
    Some(TrafficReport {
        reading,
        protection: protections().get(service).copied(),
    })
}

/// Adds the series of up to [`TRAFFIC_SERVICES`] services, the active ones first. An agent of a site omits its idle
/// services, because its metrics cross the uplink.
pub fn export(readings: &BTreeMap<String, Reading>, site: Option<&str>, samples: &mut Samples) {
    let mut all = Vec::from_iter(
        readings
            .iter()
            .filter(|(_, it)| it.is_active || site.is_none()),
    );
    all.sort_by_key(|(_, it)| !it.is_active);
    if let omitted @ 1.. = all.len().saturating_sub(TRAFFIC_SERVICES) {
        samples.add(&catalogue::METRICS_OMITTED, &["traffic"], omitted as f64);
    }
    for (service, reading) in all.into_iter().take(TRAFFIC_SERVICES) {
        let (service, total) = (service.as_str(), &reading.total);
        for (class, count) in CLASSES.into_iter().zip(&total.responses) {
            samples.add(
                &catalogue::SERVICE_REQUESTS,
                &[service, class],
                *count as f64,
            );
        }
        samples.add(
            &catalogue::SERVICE_REQUEST_ERRORS,
            &[service],
            total.errors as f64,
        );
        let seconds = total.micros as f64 / 1e6;
        samples.add_histogram(
            &catalogue::SERVICE_REQUEST_SECONDS,
            &[service],
            &total.buckets,
            seconds,
        );
    }
}

#[cfg(test)]
mod tests {
    use shoal_host::telemetry::metrics::{Form, registry, render_with};

    use super::*;

    #[test]
    fn the_series_are_bounded_and_a_site_exports_only_active_services() {
        let idle = (0..TRAFFIC_SERVICES).map(|it| (format!("/{it}"), Reading::default()));
        let mut all = BTreeMap::from_iter(idle);
        let web = all.entry("/web".to_owned()).or_default();
        (web.is_active, web.total.buckets) = (true, vec![1; BOUNDS_MS.len() + 1]);
        for (site, services) in [(None, TRAFFIC_SERVICES), (Some("shop"), 1)] {
            let mut samples = Samples::default();
            export(&all, site, &mut samples);
            let text = render_with(registry(), samples, Form::Text);
            assert_eq!(
                text.matches("shoal_service_request_errors_total{").count(),
                services
            );
            for (at, bound) in BOUNDS_MS.into_iter().enumerate() {
                let (le, count) = (bound as f64 / 1e3, at + 1);
                let line = format!("_bucket{{service=\"/web\",le=\"{le}\"}} {count}\n");
                assert!(text.contains(&line), "{line}");
            }
        }
    }
}
