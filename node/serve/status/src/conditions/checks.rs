//! Why a running instance does not pass its checks.

use shoal_api::check::Found;
use shoal_api::{InstanceId, Reason, ServiceId, TaskId, TaskState};
use shoal_builtin::services::{Fate, Placed, ServiceRow};
use shoal_master::services_framework;

use super::Inspector;

impl Inspector<'_> {
    /// The failing check of the first instance that has one.
    pub(super) fn any_check_failure(
        &self,
        service: &ServiceId,
        row: &ServiceRow,
    ) -> Option<String> {
        let mut instances = self.view.state.services.instances_of(row.number);
        instances.find_map(|(id, one)| self.check_failure(service, id, one.placed()?))
    }

    /// The failing check, the restarting sidecar or the awaited dependency of an instance, as its agent reported it.
    pub(super) fn check_failure(
        &self,
        service: &ServiceId,
        id: InstanceId,
        placed: &Placed,
    ) -> Option<String> {
        let state = &self.view.state;
        if placed.serves() {
            return None;
        }
        let wait = placed.tasks(id, service).first().and_then(|task| {
            let found = state
                .offers
                .find_task(&services_framework(), &TaskId::new(task).ok()?)?;
            let message = &found.row.statuses.last()?.message;
            message
                .starts_with(shoal_api::dependencies::DEPENDENCY_WAIT)
                .then(|| message.to_string())
        });
        if wait.is_some() {
            return wait;
        }
        if let Some(health) = state
            .services
            .instances
            .health(id)
            .filter(|it| it.failures > 0)
        {
            return Some(health.cause.to_string());
        }
        if placed.state != TaskState::Running || placed.fate == Fate::Ends {
            return None;
        }
        placed
            .tasks(id, service)
            .iter()
            .enumerate()
            .find_map(|(position, task)| {
                let found = state
                    .offers
                    .find_task(&services_framework(), &TaskId::new(task).ok()?)?;
                let (last, findings) = (found.row.statuses.last()?, found.row.findings());
                let is_of_health = last.reason == Some(Reason::HealthCheckStatusUpdated);
                let is_of_check = last.reason == Some(Reason::CheckStatusUpdated);
                let cause = if !is_of_check
                    && findings.healthy.map_or(is_of_health, |healthy| !healthy)
                {
                    last.message.to_string()
                } else if placed.ready || position > 0 {
                    return None;
                } else if is_of_check && !last.message.is_empty() && !findings.check?.is_good() {
                    format!("the readiness check failed: {}", last.message)
                } else if let Some(Found::Http(Some(status))) = findings.check {
                    format!("the readiness check failed: the response has status {status}")
                } else {
                    return None;
                };
                Some(match InstanceId::container(task) {
                    Some(name) => format!("container {name}: {cause}"),
                    None => cause,
                })
            })
    }
}
