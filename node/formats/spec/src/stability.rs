//! Detects crash loops in successive reports about a deployment. `--wait` and the stages of project operations share it.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_builtin::limits::CRASH_LOOP_FAILURES;
use shoal_marathon::STANDARD_WATCH;

use crate::limits::CRASH_ROUND;

/// How the newest definition of one service is doing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// The service id.
    pub service: String,
    /// Failures of its instances since the last deployment began.
    pub failures: u32,
    /// How an instance last failed, if `failures` is not 0.
    pub last_failure: Option<String>,
    /// Whether a failure delayed a launch within the last 30 seconds.
    pub backing_off: bool,
    /// How long all of its instances have served without interruption; absent if there are none.
    pub uptime_seconds: Option<f64>,
    /// The uptime after which the requested deployment can be trusted; 0 without `?deployment`.
    pub watch_seconds: f64,
    /// Whether the requested deployment will pause or roll back by itself after too many failures.
    pub supervised: bool,
    /// Why an instance of the requested deployment has spent the retries of a health check that does not kill it.
    pub unhealthy: Option<String>,
    /// Whether the last change of the service was an automatic rollback.
    pub rolled_back: bool,
    /// The indexes, such as `0-2,5`, to which the last update was limited.
    pub indexes: Option<String>,
    /// The `update.max_error_rate` in percent, if it applies to the requested deployment.
    pub max_error_percent: Option<f64>,
}

/// What the reports so far say about the services of a deployment. Later variants are worse.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stability {
    /// No instance is failing, and all have served for their watch time.
    Stable,
    /// No instance has failed, but some have not served for their watch time.
    Unproven,
    /// Instances failed, and their replacements are not stable yet.
    Crashed(String),
    /// Instances failed repeatedly, and no update policy will act on it.
    CrashLoop(String),
}

/// The crashes seen of each service.
#[derive(Debug, Default)]
pub struct Detector {
    services: BTreeMap<String, Crashes>,
}

#[derive(Debug)]
struct Crashes {
    failures: u32,
    /// Failures within [`CRASH_ROUND`] of the first are one round.
    rounds: u32,
    round_began: Duration,
}

impl Detector {
    /// Takes in a report. `now` is the time since the wait began, and `since_success` the time since the deployment
    /// succeeded.
    pub fn observe(
        &mut self,
        rollouts: &[Rollout],
        now: Duration,
        since_success: Duration,
    ) -> Stability {
        let each = rollouts.iter().map(|rollout| {
            let rounds = self.count_rounds(rollout, now);
            stability(rollout, rounds, since_success)
        });
        each.max().unwrap_or(Stability::Stable)
    }

    fn count_rounds(&mut self, rollout: &Rollout, now: Duration) -> u32 {
        let entry = self.services.entry(rollout.service.clone());
        let crashes = entry.or_insert_with(|| Crashes {
            failures: rollout.failures,
            rounds: u32::from(rollout.backing_off),
            round_began: now,
        });
        let is_apart = crashes.rounds == 0 || now >= crashes.round_began + CRASH_ROUND;
        if rollout.failures > crashes.failures && is_apart {
            crashes.rounds += 1;
            crashes.round_began = now;
        }
        crashes.failures = rollout.failures;
        crashes.rounds
    }
}

fn stability(rollout: &Rollout, rounds: u32, since_success: Duration) -> Stability {
    if let Some(why) = rollout.unhealthy.clone().filter(|_| !rollout.supervised) {
        return Stability::CrashLoop(why);
    }
    let uptime = rollout.uptime_seconds.unwrap_or(f64::INFINITY);
    if rounds == 0 {
        // An instance that waits for another reason, such as a lost agent, does not prolong the watch.
        return match uptime.max(since_success.as_secs_f64()) >= rollout.watch_seconds {
            true => Stability::Stable,
            false => Stability::Unproven,
        };
    }
    if uptime >= rollout.watch_seconds.max(STANDARD_WATCH.as_secs_f64()) {
        return Stability::Stable;
    }
    let service = &rollout.service;
    let last = rollout.last_failure.as_deref().unwrap_or("unknown reason");
    match rounds >= CRASH_LOOP_FAILURES && !rollout.supervised {
        true => Stability::CrashLoop(format!(
            "{service} is in a crash loop after {} failures: {last}",
            rollout.failures
        )),
        false => Stability::Crashed(format!("an instance of {service} failed: {last}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result after one report per second, each with a failure count and an uptime.
    fn after(reports: &[(u32, f64)], supervised: bool) -> Stability {
        let mut detector = Detector::default();
        let results = (0..).zip(reports).map(|(second, (failures, uptime))| {
            let rollout = Rollout {
                service: "/a".to_owned(),
                failures: *failures,
                last_failure: Some("exit 1".to_owned()),
                uptime_seconds: Some(*uptime),
                watch_seconds: 2.0,
                supervised,
                ..Rollout::default()
            };
            let now = Duration::from_secs(second);
            detector.observe(&[rollout], now, now)
        });
        results.collect::<Vec<_>>().pop().unwrap()
    }

    #[test]
    fn only_repeated_crashes_are_a_loop() {
        let crashed = Stability::Crashed("an instance of /a failed: exit 1".to_owned());
        assert_eq!(after(&[(0, 0.0), (0, 1.0)], false), Stability::Unproven);
        assert_eq!(after(&[(0, 2.0)], false), Stability::Stable);
        assert_eq!(after(&[(0, 0.0), (20, 0.0), (20, 3.0)], false), crashed);
        assert_eq!(after(&[(0, 0.0), (1, 5.0)], false), Stability::Stable);
        let looping = [(0, 0.0), (1, 0.0), (2, 0.0), (3, 0.0)];
        let why = "/a is in a crash loop after 3 failures: exit 1".to_owned();
        assert_eq!(after(&looping, false), Stability::CrashLoop(why));
        assert_eq!(after(&looping, true), crashed);
    }

    #[test]
    fn old_failures_and_pending_instances_do_not_block() {
        assert_eq!(after(&[(9, 0.0); 3], false), Stability::Stable);
    }
}
