//! Estimates percentiles from the buckets of a histogram.

use super::catalogue::{Kind, Metric};
use super::registry;

/// The reported quantiles, under their Mesos names.
const PARTS: [(&str, f64); 8] = [
    ("min", 0.0),
    ("max", 1.0),
    ("p50", 0.5),
    ("p90", 0.9),
    ("p95", 0.95),
    ("p99", 0.99),
    ("p999", 0.999),
    ("p9999", 0.9999),
];

/// The sample count and quantiles of a histogram. All are zero while it is empty.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    /// The number of samples.
    pub count: f64,
    /// The quantiles by name, in the histogram's unit.
    pub parts: [(&'static str, f64); PARTS.len()],
}

impl Spread {
    /// Summarises a histogram that has no labels.
    pub fn of(metric: &Metric) -> Spread {
        assert!(
            matches!(metric.kind, Kind::Histogram(_)) && metric.labels.is_empty(),
            "{} is no histogram without labels",
            metric.name
        );
        let families = registry().gather();
        let family = families.iter().find(|family| family.name() == metric.name);
        let sample = family.and_then(|family| family.get_metric().first());
        let Some(histogram) = sample.map(|sample| sample.get_histogram()) else {
            return Spread::from_buckets(&[], 0);
        };
        let buckets = histogram.get_bucket().iter();
        let buckets: Vec<(f64, u64)> = buckets
            .map(|bucket| (bucket.upper_bound(), bucket.cumulative_count()))
            .collect();
        Spread::from_buckets(&buckets, histogram.get_sample_count())
    }

    /// Computes the quantiles from the buckets' upper bounds and cumulative counts, and the total
    /// count.
    fn from_buckets(buckets: &[(f64, u64)], count: u64) -> Spread {
        Spread {
            count: count as f64,
            parts: PARTS.map(|(name, part)| (name, below(buckets, part * count as f64))),
        }
    }
}

/// The value at a rank, interpolated linearly within its bucket.
fn below(buckets: &[(f64, u64)], rank: f64) -> f64 {
    let (mut low, mut before) = (0.0, 0.0);
    for (high, so_far) in buckets {
        let so_far = *so_far as f64;
        if so_far > before && so_far >= rank {
            return low + (high - low) * (rank - before).max(0.0) / (so_far - before);
        }
        (low, before) = (*high, so_far);
    }
    // Samples above the last bound are reported as that bound.
    match rank > 0.0 {
        true => low,
        false => 0.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_taken_to_be_spread_evenly_in_their_bucket() {
        let part = |buckets: &[(f64, u64)], count, name| {
            let spread = Spread::from_buckets(buckets, count);
            let found = spread.parts.iter().find(|(own, _)| *own == name);
            found.expect("it is a part").1
        };
        let some = [(1.0, 0), (2.0, 2), (4.0, 4)];
        for (name, value) in [("min", 1.0), ("p50", 2.0), ("p90", 3.6), ("max", 4.0)] {
            let told = part(&some, 4, name);
            assert!((told - value).abs() < 1e-9, "{name}: {told}");
        }
        // One more sample is above the last bound.
        assert_eq!((part(&some, 5, "max"), part(&some, 5, "min")), (4.0, 1.0));
        assert_eq!(part(&[(1.0, 0), (2.0, 0)], 0, "max"), 0.0);
        assert_eq!(part(&[], 0, "p50"), 0.0);
    }

    #[test]
    fn a_histogram_of_the_process_is_read() {
        let handle = crate::telemetry::metrics::histogram(
            &crate::telemetry::metrics::catalogue::DISK_SECONDS,
            &[],
        );
        handle.record(0.003);
        let spread = Spread::of(&crate::telemetry::metrics::catalogue::DISK_SECONDS);
        assert!(spread.count >= 1.0);
        assert!(
            spread
                .parts
                .iter()
                .any(|(name, value)| *name == "max" && *value > 0.0)
        );
    }
}
