//! How long a new instance may be unhealthy or unreachable before its update fails.

use std::time::Duration;

use shoal_api::{ServiceId, TaskState};
use shoal_builtin::Services;
use shoal_builtin::services::{Defect, Fate, ServiceRow};
use shoal_workload::defaults::{HEALTH_FAILURES, HEALTH_GRACE};
use shoal_workload::model::{Check, Container, Health, Service};

use crate::limits::{ROLLOUT_ERROR_BYTES, UPDATE_PATIENCE, UPDATE_PATIENCE_MIN};

/// An instance of the newest definition that has spent the retries of a health check which never kills it.
///
/// An agent reports no failure during the start period, so neither that nor a download counts. Neither do the checks before
/// a dependency in `wait_for_start` has passed its own.
pub fn unhealthy(services: &Services, id: &ServiceId, row: &ServiceRow) -> Option<Defect> {
    let service = std::cell::LazyCell::new(|| Service::stored(&row.goal.spec.definition));
    let mut new = services
        .instances_of(row.number)
        .filter(|(_, it)| it.configured == row.goal.configured);
    new.find_map(|(instance, one)| {
        let placed = one.placed().filter(|it| {
            it.healthy == Some(false) && it.state == TaskState::Running && it.fate == Fate::Stays
        })?;
        let service = service.as_ref()?;
        let containers = placed
            .containers
            .iter()
            .map(|it| (Some(&*it.name), it.health.as_ref()));
        containers
            .chain([(None, services.instances.health(instance))])
            .find_map(|(name, health)| {
                let own = name
                    .and_then(|it| service.sidecars.get(it).cloned())
                    .unwrap_or_else(|| service.container());
                let limit = tolerated_failures(&own)?;
                let health = health.filter(|it| it.failures >= limit)?;
                let intervals = own
                    .health
                    .0
                    .iter()
                    .map(|it| Check::from(it).interval().to_std());
                let retries = intervals.max()?.saturating_mul(limit.saturating_sub(1));
                let (at, passed) = (health.last_bad?, services.last_first_pass(id));
                if services.is_early(id, at)
                    || passed.is_some_and(|it| placed.staged < it && at < it + retries)
                {
                    return None;
                }
                let cause = &health.cause;
                let task = name.map_or_else(
                    || instance.task_id(id).ok(),
                    |it| instance.container_task(id, it).ok(),
                )?;
                Some(Defect {
                    task: task.as_str().to_owned(),
                    why: format!(
                        "a new instance of {id} is unhealthy: {cause:.ROLLOUT_ERROR_BYTES$}"
                    ),
                })
            })
    })
}

/// The ledger counts the failures of all checks of a container together. `None` if each check kills the task.
fn tolerated_failures(own: &Container) -> Option<u32> {
    let all = &own.health.0;
    all.iter().any(|it| it.failures == Some(0)).then(|| {
        all.iter()
            .map(|it| retries(own, it))
            .fold(0, u32::saturating_add)
    })
}

fn retries(own: &Container, health: &Health) -> u32 {
    let image = own.image.as_ref().map(|it| &it.0);
    let of_image = image
        .and_then(|it| it.inspected.as_ref()?.retries)
        .filter(|_| health.image);
    let known = health
        .failures
        .filter(|it| *it > 0)
        .or(health.update_failures)
        .or(of_image);
    // A Compose service with the earlier rules has lost its `retries`.
    let is_unknown = health.image || image.is_some_and(|it| it.docker_defaults && !it.docker_rules);
    let fitting = UPDATE_PATIENCE.div_duration_f64(Check::from(health).interval().to_std()) as u32;
    known.unwrap_or(if is_unknown {
        fitting.max(HEALTH_FAILURES)
    } else {
        HEALTH_FAILURES
    })
}

/// How long a healthy instance may refuse connections: the start period and the retries of its checks.
pub(super) fn unreachable_for(service: &Service) -> Duration {
    let own = service.container();
    let explicit = own
        .health
        .0
        .iter()
        .filter(|it| !it.image || it.grace.is_some());
    let times = explicit.map(|it| {
        let retrying = Check::from(it)
            .interval()
            .to_std()
            .saturating_mul(retries(&own, it));
        it.grace
            .unwrap_or(HEALTH_GRACE)
            .to_std()
            .saturating_add(retrying)
    });
    times
        .max()
        .unwrap_or(UPDATE_PATIENCE)
        .max(UPDATE_PATIENCE_MIN)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_limits_follow_the_checks() {
        let image = json!({ "name": "web", "inspected": { "retries": 7 } });
        for (health, failures, seconds) in [
            (json!([]), None, 300),
            (json!({ "tcp": true }), None, 75),
            (
                json!({ "tcp": true, "failures": 0, "grace": "1s", "interval": "1s" }),
                Some(3),
                10,
            ),
            (
                json!({ "tcp": true, "failures": 0, "update_failures": 20 }),
                Some(20),
                160,
            ),
            (json!({ "image": true, "failures": 0 }), Some(7), 300),
        ] {
            let service: Service =
                serde_json::from_value(json!({ "image": image, "health": health })).unwrap();
            assert_eq!(
                tolerated_failures(&service.container()),
                failures,
                "{health}"
            );
            assert_eq!(unreachable_for(&service).as_secs(), seconds, "{health}");
        }
    }
}
