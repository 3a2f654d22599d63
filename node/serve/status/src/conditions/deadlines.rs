//! What the cluster discards when a timeout expires.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::conditions;
use shoal_api::Timestamp;
use shoal_controllers::limits::NOTIFY_KEEP;
use shoal_controllers::notifications::{FailureRecord, ServiceNotification};
use shoal_master::is_built_in;
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::ApiTokenRecord;
use shoal_v1::status::{Problem, Severity};

use super::cluster::DAY;
use super::{Inspector, problem};
use crate::limits::STATUS_UNDELIVERED;

pub(super) fn disconnected_frameworks(inspector: &Inspector<'_>) -> Vec<Problem> {
    let offers = &inspector.view.state.offers;
    let visible = offers
        .failover_deadlines()
        .filter(|(_, id)| !is_built_in(id) && inspector.seen.framework(id));
    let problems = visible.filter_map(|(deadline, id)| {
        let tasks = offers.tasks_of_framework(id).filter(|it| it.row.holds());
        let name = &offers.framework(id)?.info.name;
        disconnected(name, tasks.count(), deadline.since(inspector.view.time))
    });
    problems.collect()
}

/// The frameworks with tasks whose last token expires soon. `expiring_credentials` omits short-lived tokens.
pub(super) fn expiring_frameworks(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, now) = (&inspector.view.state, to_seconds(inspector.observed.now));
    let tokens = state.records.list::<ApiTokenRecord>().map(|(_, it)| it);
    let expiring = seconds_left(tokens, now);
    let problems = state.offers.frameworks().filter_map(|(id, row)| {
        let token = row
            .info
            .principal
            .as_ref()?
            .as_str()
            .strip_prefix("token:")?;
        let minutes = expiring.get(token)?.div_ceil(60);
        let mut tasks = state.offers.tasks_of_framework(id);
        (inspector.seen.framework(id) && tasks.any(|it| it.row.holds())).then_some(())?;
        let message = format!(
            "the token of framework {:.200} expires within {minutes} min, and its tasks are \
             then killed after its `failover_timeout`; run `shoal token extend`, or sign in again",
            row.info.name
        );
        let (condition, next) = (conditions::TOKEN_EXPIRING, "shoal frameworks");
        Some(problem(
            Severity::Warning,
            condition,
            message,
            next.to_owned(),
        ))
    });
    problems.collect()
}

pub(super) fn delayed_notifications(inspector: &Inspector<'_>) -> Option<Problem> {
    let state = &inspector.view.state;
    let of_services = state
        .records
        .list::<ServiceNotification>()
        .map(|(_, it)| Timestamp::from_nanos(it.time));
    let of_jobs = state.jobs.letters().map(|(_, it)| it.at);
    let oldest = of_services.take(1).chain(of_jobs.take(1)).min()?;
    delayed(oldest, inspector.observed.now)
}

/// The heartbeats that cannot be delivered. The external monitor that expects them raises a false
/// alarm when its timeout expires.
pub(super) fn failing_heartbeats(inspector: &Inspector<'_>) -> Vec<Problem> {
    let failures = inspector.view.state.records.list::<FailureRecord>();
    let problems = failures
        .filter(|(_, it)| it.is_heartbeat)
        .map(|(name, it)| {
            let message = format!("heartbeat {name} keeps failing: {}", it.error);
            let (condition, next) = (conditions::HEARTBEAT_FAILING, "shoal quorum list");
            problem(Severity::Warning, condition, message, next.to_owned())
        });
    problems.collect()
}

/// The names whose last valid token is in the final quarter of its lifetime, and has less than a day left.
///
/// A client that renews its token in time never gets there.
fn seconds_left(tokens: impl Iterator<Item = ApiTokenRecord>, now: i64) -> BTreeMap<String, u64> {
    let mut last = BTreeMap::new();
    for token in tokens {
        let own = (token.expires.unwrap_or(i64::MAX), token.created);
        let known = last.entry(token.name).or_insert(own);
        *known = own.max(*known);
    }
    let expiring = last.into_iter().filter_map(|(name, (expires, created))| {
        let notice = (expires.saturating_sub(created) / 4).min(DAY);
        let left = expires.saturating_sub(now);
        (1..=notice)
            .contains(&left)
            .then(|| (name, left.cast_unsigned()))
    });
    expiring.collect()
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
    fn a_name_expires_with_its_last_token() {
        let left = |tokens: &[(i64, Option<i64>)], now| {
            let tokens = tokens.iter().map(|(created, expires)| ApiTokenRecord {
                created: *created,
                expires: *expires,
                ..ApiTokenRecord::default()
            });
            seconds_left(tokens, now).into_values().next()
        };
        let first = (0, Some(400));
        assert_eq!(
            [299, 300, 400].map(|now| left(&[first], now)),
            [None, Some(100), None]
        );
        assert_eq!(left(&[(200, Some(600)), first], 350), None);
        assert_eq!(left(&[first, (0, None)], 350), None);
        assert_eq!(left(&[(0, Some(90 * DAY))], 88 * DAY), None);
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
