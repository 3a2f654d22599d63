//! Reports whether the new instances of a deployment stay up.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::ServiceId;
use shoal_api::service::Verdict;
use shoal_builtin::limits::{CREATION_WATCH, STABLE_UPTIME};
use shoal_builtin::services::{ActionKind, DeploymentRow, ServiceRow};
use shoal_master::View;
use shoal_spec::stability::Rollout;
use shoal_workload::Decoded;
use shoal_workload::defaults::UPDATE_WATCH;

use super::unhealthy;

/// The report about one service, without its `indexes`.
pub fn rollout(view: &View, id: &ServiceId, row: &ServiceRow) -> Rollout {
    let services = &view.state.services;
    let (failures, uptime) = (row.goal.failures, services.uptime(row, view.time));
    let last_failure = services
        .definitions
        .last_crash(id, row)
        .filter(|_| failures > 0);
    Rollout {
        service: id.to_string(),
        failures,
        last_failure: last_failure.map(str::to_owned),
        backing_off: failures > 0 && view.time.since(row.delay.until) < STABLE_UPTIME,
        uptime_seconds: (uptime < Duration::MAX).then_some(uptime.as_secs_f64()),
        rolled_back: services.definitions.is_rolled_back(id, row),
        ..Rollout::default()
    }
}

/// The services that a deployment has reached, unless a later deployment has taken them over.
pub fn of_deployment<'a>(
    view: &'a View,
    deployment: &'a DeploymentRow,
) -> BTreeMap<&'a ServiceId, Rollout> {
    let mut rollouts = BTreeMap::new();
    for action in deployment.steps.iter().flatten() {
        let id = &action.service;
        let row = view.state.services.service(id);
        let Some(row) = row.filter(|row| row.goal.version == deployment.version) else {
            continue;
        };
        let found = rollouts.entry(id).or_insert_with(|| rollout(view, id, row));
        if deployment.undoes.is_none() {
            let watch = watch(row, action.kind).as_secs_f64();
            found.watch_seconds = found.watch_seconds.max(watch);
            let (services, spec) = (&view.state.services, &row.goal.spec);
            let exhaustion = services
                .indexes
                .exhaustion(row)
                .map(|it| format!("{id}: {it}"));
            found.unhealthy = exhaustion.or_else(|| unhealthy(services, id, row).map(|it| it.why));
            if action.kind == ActionKind::Restart && row.goal.configured == deployment.version {
                found.max_error_percent = Decoded::of(spec).max_error_rate().map(|it| it.0);
            }
            let is_limited = spec.restarts_per_index() && spec.restarts.limit.is_some();
            found.supervised = deployment.runs()
                && (is_limited || row.goal.tolerated_failures(action.kind).is_some());
        }
    }
    rollouts
}

/// How long instances must serve before an action can be trusted. The service's own watch time has priority.
fn watch(row: &ServiceRow, action: ActionKind) -> Duration {
    let trial = &row.goal.spec.trial;
    let is_explicit = trial.failures.is_some() || !trial.watch.is_zero();
    match (action, trial.verdict) {
        _ if is_explicit => trial.watch,
        (ActionKind::Restart, Verdict::Guarded { watch, .. }) => watch,
        (ActionKind::Restart, Verdict::Undo | Verdict::Pause) => UPDATE_WATCH,
        (ActionKind::Start, _) => CREATION_WATCH,
        (ActionKind::Scale | ActionKind::Stop, _) => Duration::ZERO,
    }
}
