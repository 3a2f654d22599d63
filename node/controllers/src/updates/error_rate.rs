//! Compares the error rate of an update's new instances with `update.max_error_rate`.
//!
//! The watch time of those instances is the observation period. Agents report totals, so a new leader loses no requests.

use std::collections::BTreeMap;

use shoal_api::{InstanceId, Instant};
use shoal_builtin::Services;
use shoal_builtin::services::{Defect, JudgedUpdate};
use shoal_workload::Decoded;

use crate::limits::{ERROR_RATE_CLEAR_ERRORS, ERROR_RATE_ERRORS, ERROR_RATE_REQUESTS};

/// What one ingress has counted for one port of a new instance.
#[derive(Debug)]
pub struct Sample {
    /// The instance.
    pub instance: InstanceId,
    /// Identifies the ingress and the port.
    pub source: String,
    /// The total of requests. It restarts with the data plane, and when the instance becomes ready again.
    pub requests: u64,
    /// Those that failed.
    pub errors: u64,
}

/// The requests to the new instances of one update, since it started or resumed.
#[derive(Debug, Default)]
pub(super) struct ErrorRate {
    /// When the latest measurement started.
    pub asked: Option<Instant>,
    pub is_running: bool,
    /// The latest totals of requests and errors.
    totals: BTreeMap<(InstanceId, String), (u64, u64)>,
    /// Whether the next samples include a pause, so that they only set the totals.
    was_paused: bool,
    requests: u64,
    errors: u64,
}

/// The limit in percent, if it applies now.
pub(super) fn limit(update: JudgedUpdate<'_>) -> Option<f64> {
    let goal = &update.row.goal;
    let limit = Decoded::of(&goal.spec).max_error_rate()?;
    (!update.is_paused && goal.former.is_some() && !goal.goes_back()).then_some(limit.0)
}

impl ErrorRate {
    pub fn add(&mut self, samples: Vec<Sample>) {
        for new in samples {
            let old = self
                .totals
                .insert((new.instance, new.source), (new.requests, new.errors));
            let old = old
                .filter(|it| it.0 <= new.requests && it.1 <= new.errors)
                .unwrap_or_default();
            if !self.was_paused {
                self.requests = self.requests.saturating_add(new.requests - old.0);
                self.errors = self.errors.saturating_add(new.errors - old.1);
            }
        }
        (self.is_running, self.was_paused) = (false, false);
    }

    pub fn pause(&mut self) {
        (self.requests, self.errors, self.was_paused) = (0, 0, true);
    }

    /// The failure of the update. Its task is that of the instance with the most errors.
    pub fn defect(&mut self, services: &Services, update: JudgedUpdate<'_>) -> Option<Defect> {
        self.totals
            .retain(|(id, _), _| services.instance(*id).is_some());
        let excess = self.excess(limit(update)?)?;
        let ((worst, _), _) = self.totals.iter().max_by_key(|(_, it)| it.1)?;
        let tasks = services
            .instance(*worst)?
            .placed()?
            .tasks(*worst, update.id);
        Some(Defect {
            task: tasks.first()?.to_string(),
            why: format!("the new instances of {} {excess}", update.id),
        })
    }

    fn excess(&self, limit: f64) -> Option<String> {
        let (requests, errors) = (self.requests, self.errors.min(self.requests));
        let rate = 100.0 * errors as f64 / requests as f64;
        // A small sample is padded with successes, unless most of it failed.
        let padded = 100.0 * errors as f64 / requests.max(ERROR_RATE_REQUESTS) as f64;
        let is_clear = errors >= ERROR_RATE_CLEAR_ERRORS && rate > limit.max(50.0);
        (is_clear || (errors >= ERROR_RATE_ERRORS && padded > limit)).then(|| {
            format!("failed {errors} of {requests} requests ({rate:.1}%), above the max_error_rate of {limit}%")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(rate: &mut ErrorRate, source: &str, (requests, errors): (u64, u64)) {
        let (instance, source) = (
            InstanceId {
                service: 1,
                number: 1,
            },
            source.to_owned(),
        );
        rate.add(vec![Sample {
            instance,
            source,
            requests,
            errors,
        }]);
    }

    #[test]
    fn a_small_sample_fails_only_if_the_failure_is_clear() {
        for (totals, fails) in [
            ((0, 0), false),
            ((2, 2), false),
            ((3, 3), true),
            ((6, 3), false),
            ((19, 5), true),
            ((20, 4), false),
            ((100, 5), false),
            ((99, 5), true),
        ] {
            let mut rate = ErrorRate::default();
            add(&mut rate, "a", totals);
            assert_eq!(rate.excess(5.0).is_some(), fails, "{totals:?}");
        }
    }

    #[test]
    fn each_request_counts_once_across_agents_restarts_and_pauses() {
        let mut rate = ErrorRate::default();
        for (source, totals) in [("a", (10, 1)), ("a", (30, 4)), ("b", (5, 5)), ("a", (5, 1))] {
            add(&mut rate, source, totals);
        }
        let text = "failed 10 of 40 requests (25.0%), above the max_error_rate of 5%";
        assert_eq!(rate.excess(5.0).unwrap(), text);
        rate.pause();
        add(&mut rate, "a", (500, 400));
        add(&mut rate, "a", (600, 401));
        assert_eq!((rate.requests, rate.errors), (100, 1));
    }
}
