//! Series that exist for one scrape only, so that those of a removed object disappear with it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use prometheus::proto::{Bucket, Histogram, MetricFamily, MetricType};

use super::catalogue::{Kind, Metric};
use super::family::{family, label};

/// The samples of one scrape that are not in the registry.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<&'static str, MetricFamily>);

impl Samples {
    /// Adds a sample. `values` has the value of each label of the metric, in order.
    pub fn add(&mut self, metric: &Metric, values: &[&str], value: f64) {
        self.insert(metric, series(metric, values, value));
    }

    /// Adds a histogram. `counts` is not cumulative, and ends with the bucket that has no bound.
    pub fn add_histogram(&mut self, metric: &Metric, values: &[&str], counts: &[u64], sum: f64) {
        let Kind::Histogram(bounds) = metric.kind else {
            panic!("{} is not a histogram", metric.name);
        };
        let buckets = bounds.iter().enumerate().map(|(at, bound)| {
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(counts.iter().take(at + 1).sum());
            bucket
        });
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(counts.iter().sum());
        histogram.set_sample_sum(sum);
        let mut new = series(metric, values, 0.0);
        new.set_field_type(MetricType::HISTOGRAM);
        new.mut_metric()[0].set_histogram(histogram);
        self.insert(metric, new);
    }

    fn insert(&mut self, metric: &Metric, mut new: MetricFamily) {
        match self.0.entry(metric.name) {
            Entry::Occupied(known) => known.into_mut().mut_metric().extend(new.take_metric()),
            Entry::Vacant(unknown) => drop(unknown.insert(new)),
        }
    }

    pub(super) fn into_families(self) -> impl Iterator<Item = MetricFamily> {
        self.0.into_values()
    }
}

fn series(metric: &Metric, values: &[&str], value: f64) -> MetricFamily {
    assert_eq!(metric.labels.len(), values.len(), "{}", metric.name);
    let labels = metric.labels.iter().zip(values);
    let labels = labels.map(|(name, value)| label(name, value)).collect();
    family(metric, value, labels)
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::super::{Form, catalogue, render_with};
    use super::*;

    #[test]
    fn samples_share_one_header_and_their_labels_are_escaped() {
        let mut samples = Samples::default();
        samples.add(&catalogue::JOB_FAILURES, &["a"], 1.0);
        samples.add(&catalogue::JOB_FAILURES, &["b \"c\""], 2.0);
        let text = render_with(&Registry::new(), samples, Form::Text);
        let expected = [
            "# TYPE shoal_job_failures_total counter",
            r#"shoal_job_failures_total{job_name="a"} 1"#,
            r#"shoal_job_failures_total{job_name="b \"c\""} 2"#,
        ];
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), expected);
    }
}
