//! How a change relates to the deployments in progress for its services.

use std::collections::BTreeSet;

use shoal_api::ServiceId;
use shoal_api::service::DeploymentId;
use shoal_builtin::Services;
use shoal_builtin::services::{ActionKind, DeploymentRow, ServiceChange};

/// The deployments in progress that lock a service.
pub(super) fn locking<'a>(
    services: &'a Services,
    id: &'a ServiceId,
) -> impl Iterator<Item = (DeploymentId, &'a DeploymentRow)> {
    let all = services.deployments();
    all.filter(move |(_, row)| row.runs() && row.before.iter().any(|(own, _)| own == id))
}

/// Whether a deployment in progress already rolls out this definition, to the same indexes.
pub(super) fn is_in_progress(
    services: &Services,
    change: &ServiceChange,
    indexes: Option<&[(u32, u32)]>,
) -> bool {
    let row = services.service(&change.service);
    row.zip(change.wanted.spec()).is_some_and(|(row, new)| {
        let (old, range) = (&row.spec, services.update_range(row.number));
        (old.config, &old.definition, old.instances) == (new.config, &new.definition, new.instances)
            && range.as_deref() == indexes
            && locking(services, &change.service).next().is_some()
    })
}

/// Why a change of `replaced` must not cancel a deployment. Cancelling would leave any other service partly updated,
/// and would let a new service start beside the instances of a removed one.
pub(super) fn objection(
    deployment: &DeploymentRow,
    replaced: &BTreeSet<&ServiceId>,
) -> Option<String> {
    let remaining = deployment.steps.iter().skip(deployment.current as usize);
    remaining.flatten().find_map(|action| {
        let id = &action.service;
        match action.kind == ActionKind::Stop {
            true => Some(format!("is still removing {id}")),
            false => (!replaced.contains(id)).then(|| format!("also changes {id}")),
        }
    })
}

/// Whether deployments lock these services, and the changes may cancel all of them.
pub(super) fn can_supersede(services: &Services, changes: &[ServiceChange]) -> bool {
    let replaced: BTreeSet<&ServiceId> = changes.iter().map(|one| &one.service).collect();
    let mut locks = (replaced.iter().flat_map(|id| locking(services, id))).peekable();
    locks.peek().is_some() && locks.all(|(_, row)| objection(row, &replaced).is_none())
}
