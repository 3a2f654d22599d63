//! What the ledger knows about tasks that wait for the lease of an exclusive service.

use shoal_api::site::LEASE_WAIT;
use shoal_api::{ServiceId, TaskId};
use shoal_builtin::services::ServiceRow;
use shoal_master::{State, pins_framework, services_framework};

/// Why the instance or the standby with this task id waits, as its agent reported last.
pub fn of_task(state: &State, task: &str) -> Option<String> {
    let (id, frameworks) = (
        TaskId::new(task).ok()?,
        [services_framework(), pins_framework()],
    );
    let found = frameworks
        .iter()
        .find_map(|it| state.offers.find_task(it, &id))?;
    let message = &found.row.statuses.last()?.message;
    message.starts_with(LEASE_WAIT).then(|| message.to_string())
}

/// Why a reachable instance of a service waits.
pub fn of_service(state: &State, id: &ServiceId, row: &ServiceRow) -> Option<String> {
    row.goal.spec.is_exclusive().then_some(())?;
    state
        .services
        .instances_of(row.number)
        .find_map(|(instance, one)| {
            let placed = one.placed().filter(|it| it.lost.is_none())?;
            of_task(state, placed.tasks(instance, id).first()?)
        })
}
