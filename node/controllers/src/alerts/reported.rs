//! Decides which events a service has had, from its state and from what was reported before.

use prost::Message;
use shoal_ledger::records::Record;
use shoal_workload::model::ServiceEvent;

use crate::limits::{WATCH_FLAPPING, WATCH_HOLD};

/// What was last reported about a service. It is committed with the notifications, so a new leader repeats none.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Reported {
    /// The ledger's number of the service, which distinguishes it from an earlier one with the same id.
    #[prost(uint64, tag = "1")]
    pub service: u64,
    #[prost(bool, tag = "2")]
    is_down: bool,
    #[prost(bool, tag = "3")]
    is_crash_looping: bool,
    /// The ledger time of the last recovery, in seconds.
    #[prost(double, optional, tag = "4")]
    recovered: Option<f64>,
    /// Consecutive outages that began soon after a recovery.
    #[prost(uint32, tag = "5")]
    flaps: u32,
    /// The last deployment that was reported as failed.
    #[prost(uint64, optional, tag = "6")]
    failed: Option<u64>,
    /// The last deployment that was reported as succeeded or rolled back.
    #[prost(uint64, optional, tag = "7")]
    finished: Option<u64>,
}

impl Record for Reported {
    const KIND: u32 = 12;
}

/// Since when a service has been down or healthy, in seconds of ledger time. A new leader starts again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timers {
    down: Option<f64>,
    healthy: Option<f64>,
    /// When an event is due if the state stays as it is.
    pub due: Option<f64>,
}

/// The latest deployment of a service.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub deployment: u64,
    /// Whether it failed, or undoes one that failed.
    pub has_failed: bool,
    /// The event of its end, once it has ended.
    pub end: Option<ServiceEvent>,
}

impl Reported {
    /// The record of a service that starts to send notifications. `earlier` is a deployment that had ended by then.
    pub fn new(service: u64, earlier: Option<u64>) -> Reported {
        Reported {
            service,
            failed: earlier,
            finished: earlier,
            ..Reported::default()
        }
    }

    /// The events of the service's health, by its state in `shoal status`. `down` and `crash-loop` occur once in an
    /// outage, which lasts until `recovered`.
    pub fn health(
        &mut self,
        timers: &mut Timers,
        (state, is_looping): (&str, bool),
        wanted: &[ServiceEvent],
        now: f64,
    ) -> Vec<ServiceEvent> {
        // The moments in which a crashing instance runs do not interrupt the time that it is down.
        timers.down = match state {
            "down" => timers.down.or(Some(now)),
            _ => timers.down.filter(|_| is_looping),
        };
        timers.healthy = timers.healthy.or(Some(now)).filter(|_| state == "healthy");
        timers.due = None;
        let mut has_lasted = |since: Option<f64>, hold: f64| {
            let end = since.map(|at| at + hold);
            timers.due = timers.due.or(end.filter(|end| now < *end));
            end.is_some_and(|end| end <= now)
        };
        let (hold, longest) = (WATCH_HOLD.as_secs_f64(), WATCH_FLAPPING.as_secs_f64());
        // Only an event that the service subscribes to starts an outage. If it subscribes to
        // neither `down` nor `crash-loop`, both start one, so that `recovered` can still be sent.
        let causes = [ServiceEvent::Down, ServiceEvent::CrashLoop];
        let counts =
            |event| wanted.contains(&event) || !causes.iter().any(|it| wanted.contains(it));

        let (had_outage, mut events) = (self.is_down || self.is_crash_looping, Vec::new());
        if is_looping && !self.is_crash_looping && counts(ServiceEvent::CrashLoop) {
            self.is_crash_looping = true;
            events.push(ServiceEvent::CrashLoop);
        }
        let is_down = state == "down" && has_lasted(timers.down, hold);
        if is_down && !self.is_down && counts(ServiceEvent::Down) {
            self.is_down = true;
            events.push(ServiceEvent::Down);
        }
        if !had_outage && !events.is_empty() {
            let is_flapping = self.recovered.is_some_and(|at| now - at < longest);
            self.flaps = if is_flapping {
                self.flaps.saturating_add(1)
            } else {
                0
            };
        }
        let hold = (hold * f64::from(self.flaps).exp2()).min(longest);
        if had_outage && has_lasted(timers.healthy, hold) {
            (self.is_down, self.is_crash_looping, self.recovered) = (false, false, Some(now));
            events.push(ServiceEvent::Recovered);
        }
        events
    }

    /// The events of the latest deployment. Each occurs once.
    pub fn deployment(&mut self, outcome: Outcome) -> Vec<ServiceEvent> {
        let (id, mut events) = (Some(outcome.deployment), Vec::new());
        if outcome.has_failed && self.failed != id {
            self.failed = id;
            events.push(ServiceEvent::DeploymentFailed);
        }
        if let Some(event) = outcome.end.filter(|_| self.finished != id) {
            self.finished = id;
            events.push(event);
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use ServiceEvent::{CrashLoop, DeploymentFailed, DeploymentRolledBack, Down, Recovered};

    use super::*;

    /// The events and their seconds, for phases of a state and a length. `looping` is a running instance that crashes.
    fn play(wanted: &[ServiceEvent], phases: &[(&str, usize)]) -> Vec<(usize, ServiceEvent)> {
        let (mut reported, mut timers) = (Reported::default(), Timers::default());
        let states = phases
            .iter()
            .flat_map(|(state, length)| vec![*state; *length]);
        let mut previous = "";
        let events = states.enumerate().flat_map(|(second, state)| {
            let is_woken = std::mem::replace(&mut previous, state) != state
                || timers.due == Some(second as f64);
            let seen = match state {
                "looping" => ("degraded", true),
                "backoff" => ("down", true),
                "election" => {
                    timers = Timers::default();
                    ("down", false)
                }
                other => (other, false),
            };
            let events = reported.health(&mut timers, seen, wanted, second as f64);
            assert!(is_woken || events.is_empty(), "no deadline at {second}");
            events.into_iter().map(move |event| (second, event))
        });
        events.collect()
    }

    #[test]
    fn an_outage_is_reported_once_also_across_an_election() {
        let phases = [("down", 30), ("election", 1), ("down", 29), ("healthy", 60)];
        assert_eq!(
            play(&ServiceEvent::ALL, &phases),
            [(10, Down), (70, Recovered)]
        );
    }

    #[test]
    fn a_restart_a_suspension_and_a_dark_site_are_no_outage() {
        let phases = [
            ("down", 9),
            ("healthy", 1),
            ("down", 9),
            ("suspended", 60),
            ("dark", 60),
        ];
        assert_eq!(play(&ServiceEvent::ALL, &phases), []);
    }

    #[test]
    fn a_crash_loop_is_down_although_its_instances_run_briefly() {
        let phases = [("backoff", 3), ("looping", 1)].repeat(100);
        assert_eq!(
            play(&ServiceEvent::ALL, &phases),
            [(0, CrashLoop), (10, Down)]
        );
        assert_eq!(
            play(&[Down, Recovered], &[("looping", 60), ("healthy", 60)]),
            []
        );
    }

    #[test]
    fn a_flapping_service_stops_sending() {
        let phases = [("down", 20), ("healthy", 30)].repeat(100);
        let expected = [
            (10, Down),
            (30, Recovered),
            (60, Down),
            (90, Recovered),
            (110, Down),
        ];
        assert_eq!(play(&ServiceEvent::ALL, &phases), expected);
    }

    #[test]
    fn a_fast_rollback_reports_the_failure_too() {
        let outcome = |deployment| Outcome {
            deployment,
            has_failed: true,
            end: Some(DeploymentRolledBack),
        };
        let mut reported = Reported::new(1, Some(4));
        assert_eq!(reported.deployment(outcome(4)), []);
        assert_eq!(
            reported.deployment(outcome(6)),
            [DeploymentFailed, DeploymentRolledBack]
        );
        assert_eq!(reported.deployment(outcome(6)), []);
    }
}
