//! Carries the metrics of the process to the agent's registry.

use std::collections::BTreeMap;

use metrics::Label;
use shoal_host::telemetry::metrics::catalogue::{CATALOGUE, Kind, Metric};
use shoal_host::telemetry::metrics::registry;
use shoal_proxy::traffic::{self, Reading};

/// The current values of counters and gauges.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Samples {
    /// By series: the metric's name and its label values, one on each line.
    #[prost(btree_map = "string, double", tag = "1")]
    values: BTreeMap<String, f64>,
    /// By service id. These bypass the registry, so that the series of a removed service disappear.
    #[prost(btree_map = "string, message", tag = "148")]
    pub(crate) traffic: BTreeMap<String, Reading>,
    /// By service id, the digest of the access control that is in effect.
    #[prost(btree_map = "string, uint64", tag = "149")]
    pub(crate) protections: BTreeMap<String, u64>,
}

impl Samples {
    /// Adds one series. `labels` has the value of each label of the metric, in order.
    pub fn add(&mut self, metric: &Metric, labels: &[&str], value: f64) {
        self.values
            .insert([&[metric.name], labels].concat().join("\n"), value);
    }
}

/// The last value of each series of one process.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    totals: BTreeMap<String, f64>,
    /// The values of the last export.
    exported: Option<BTreeMap<String, f64>>,
}

impl Mirror {
    /// Starts from totals that a previous agent has exported.
    pub fn after(samples: Samples) -> Mirror {
        Mirror {
            totals: samples.values,
            exported: None,
        }
    }

    /// Adds the growth of the counters to the registry, and sets the gauges. A gauge that is missing becomes zero.
    pub fn export(&mut self, samples: Samples) {
        registry();
        *traffic::latest() = samples.traffic;
        *traffic::protections() = samples.protections;
        if self.exported.as_ref() == Some(&samples.values) {
            return;
        }
        for series in samples.values.keys() {
            self.totals.entry(series.clone()).or_default();
        }
        for (series, last) in &mut self.totals {
            // A process of another release may have other metrics.
            let Some((metric, labels)) = find(series) else {
                continue;
            };
            match (metric.kind, samples.values.get(series).copied()) {
                (Kind::Gauge, value) => {
                    metrics::gauge!(metric.name, labels).set(value.unwrap_or(0.0))
                }
                (Kind::Counter, Some(total)) => {
                    let growth = if total < *last { total } else { total - *last };
                    metrics::counter!(metric.name, labels).increment(growth as u64);
                    *last = total;
                }
                (Kind::Counter | Kind::Histogram(_) | Kind::Scraped, _) => {}
            }
        }
        self.exported = Some(samples.values);
    }
}

fn find(series: &str) -> Option<(&'static Metric, Vec<Label>)> {
    let mut lines = series.split('\n');
    let (name, count) = (lines.next()?, lines.clone().count());
    let metric = CATALOGUE
        .iter()
        .find(|it| it.name == name && it.labels.len() == count)?;
    let labels = metric.labels.iter().zip(lines);
    Some((
        metric,
        labels
            .map(|(name, value)| Label::new(*name, value.to_owned()))
            .collect(),
    ))
}

#[cfg(test)]
mod tests {
    use shoal_host::telemetry::metrics::catalogue::{PROXY_CONNECTIONS, PROXY_OPEN};
    use shoal_host::telemetry::metrics::{Form, render, total};

    use super::*;

    #[test]
    fn counters_only_grow_and_missing_gauges_are_zero() {
        let samples = |value| {
            let mut samples = Samples::default();
            samples.add(&PROXY_CONNECTIONS, &["forwarded"], value);
            samples.add(&PROXY_OPEN, &[], value);
            samples.add(&PROXY_OPEN, &["of another release"], value);
            samples
        };
        let mut mirror = Mirror::after(samples(100.0));
        for (new, counted, open) in [
            (samples(103.0), 3.0, 103),
            (Samples::default(), 3.0, 0),
            (samples(2.0), 5.0, 2),
        ] {
            mirror.export(new);
            assert_eq!(total(&PROXY_CONNECTIONS), counted);
            assert!(
                render(registry(), Form::Text).contains(&format!("{} {open}\n", PROXY_OPEN.name))
            );
        }
    }
}
