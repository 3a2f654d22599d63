//! What the cluster discards when a timeout expires.

use std::time::Duration;

use shoal_api::Timestamp;
use shoal_controllers::limits::NOTIFY_KEEP;
use shoal_controllers::notifications::ServiceNotification;
use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_master::is_built_in;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};
use crate::limits::STATUS_UNDELIVERED;

impl Inspector<'_> {
    pub(super) fn disconnected_frameworks(&self) -> Vec<Problem> {
        let offers = &self.view.state.offers;
        let visible = offers
            .failover_deadlines()
            .filter(|(_, id)| !is_built_in(id) && self.seen.framework(id));
        let problems = visible.filter_map(|(deadline, id)| {
            let tasks = offers.tasks_of_framework(id).filter(|it| it.row.holds());
            let name = &offers.framework(id)?.info.name;
            disconnected(name, tasks.count(), deadline.since(self.view.time))
        });
        problems.collect()
    }

    pub(super) fn delayed_notifications(&self) -> Option<Problem> {
        let state = &self.view.state;
        let of_services = state
            .records
            .list::<ServiceNotification>()
            .map(|(_, it)| Timestamp::from_nanos(it.time));
        let of_jobs = state.jobs.letters().map(|(_, it)| it.at);
        let oldest = of_services.take(1).chain(of_jobs.take(1)).min()?;
        delayed(oldest, shoal_host::clock::calendar())
    }
}

fn disconnected(name: &str, tasks: usize, left: Duration) -> Option<Problem> {
    let message = format!(
        "framework {name:.200} is disconnected; unless it subscribes within {} s, its tasks are \
         killed",
        left.as_secs()
    );
    let (condition, next) = (conditions::FRAMEWORK_DISCONNECTED, "shoal frameworks");
    (tasks > 0).then(|| problem(Severity::Warning, condition, message, next.to_owned()))
}

fn delayed(oldest: Timestamp, now: Timestamp) -> Option<Problem> {
    let message = format!(
        "a notification from {oldest} is undelivered, and is dropped after {} hours; check the \
         leader's log for a failing channel",
        NOTIFY_KEEP.as_secs() / 3_600
    );
    let (condition, next) = (conditions::NOTIFICATIONS_DELAYED, "shoal quorum list");
    let is_late = oldest + STATUS_UNDELIVERED < now;
    is_late.then(|| problem(Severity::Warning, condition, message, next.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disconnected_framework_is_a_problem_only_with_tasks() {
        let left = Duration::from_secs(90);
        assert!(
            disconnected("a", 1, left)
                .unwrap()
                .message
                .contains("within 90 s")
        );
        assert_eq!(disconnected("a", 0, left), None);
    }

    #[test]
    fn a_notification_is_a_problem_after_15_minutes() {
        let at = Timestamp::from_seconds;
        assert!(
            delayed(at(0.0), at(901.0))
                .unwrap()
                .message
                .contains("after 24 hours")
        );
        assert_eq!(delayed(at(0.0), at(899.0)), None);
    }
}
