//! The releases of a service, and the one that a plain rollback restores.

use shoal_api::service::DeploymentId;
use shoal_api::{ServiceId, ServiceSpec, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_builtin::services::{DeploymentRow, Revision, ServiceRow};
use shoal_master::View;
use shoal_workload::model::{Restart, Service};

/// The version that a rollback without a number restores: the last different release that was healthy.
///
/// A definition in Marathon's format rolls back to the last version that did not fail. After an
/// automatic rollback, the result is the running release, so that `apply --wait || rollback` does
/// not roll back twice.
pub fn rollback_target<'a>(view: &'a View, id: &ServiceId) -> Option<Revision<'a>> {
    let services = &view.state.services;
    let mut history = services.history(id, view.time);
    let current = history.pop()?;
    let is_restart =
        locking(services, id).any(|(it, _)| services.is_revertible_restart(it, view.state.level()));
    let is_foreign = Service::stored(&current.spec.definition).is_none();
    history.into_iter().rfind(|it| {
        let is_candidate = || {
            current.is_rollback
                || is_restart && it.spec.config == current.spec.config
                || !is_same_release(it.spec, current.spec)
        };
        it.failure.is_none() && (is_foreign || !it.is_incomplete && is_candidate())
    })
}

/// Whether a plain rollback has nothing to do, although the service has an earlier version that did not fail.
pub fn has_only_same_release(view: &View, id: &ServiceId) -> bool {
    let history = view.state.services.history(id, view.time);
    history.iter().rev().skip(1).any(|it| it.failure.is_none())
        && rollback_target(view, id).is_none()
}

/// The restart in progress that a rollback to `version` must revert. A restart has the definition of the version before
/// it, so writing that again would change nothing.
pub fn undone_restart(
    view: &View,
    (id, row): (&ServiceId, &ServiceRow),
    version: Timestamp,
) -> Option<DeploymentId> {
    let services = &view.state.services;
    let (deployment, _) = locking(services, id).next()?;
    let (_, past) = services.versions(id).find(|(at, _)| *at == version)?;
    let is_before = past.spec.config == row.spec.config && past.configured < row.configured;
    (is_before && services.is_revertible_restart(deployment, view.state.level()))
        .then_some(deployment)
}

/// What a plain rollback to `past` writes. The scale of a native service is not part of a release, unless the two releases
/// count their instances in different ways.
pub fn at_current_scale(
    services: &Services,
    (id, row): (&ServiceId, &ServiceRow),
    past: &ServiceSpec,
) -> ServiceSpec {
    let mut spec = past.clone();
    if row.spec.definition.starts_with(WORKLOAD_PREFIX.as_bytes()) && spec.kind == row.spec.kind {
        spec.instances = match spec.supervision().is_oneshot {
            true => 0,
            false => services.declared(id, row).instances,
        };
    }
    spec
}

/// Whether two versions differ at most in their scale, their update policy, `expose` and `restart.on_apply`.
pub fn is_same_release(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let release = |spec: &ServiceSpec| {
        Service::stored(&spec.definition).map(|it| Service {
            update: Default::default(),
            digests: Default::default(),
            expose: Vec::new(),
            restart: Restart {
                on_apply: None,
                ..it.restart
            },
            ..it
        })
    };
    one.config == other.config && release(one).zip(release(other)).is_none_or(|(a, b)| a == b)
}

/// The deployments in progress that lock a service.
pub fn locking<'a>(
    services: &'a Services,
    id: &'a ServiceId,
) -> impl Iterator<Item = (DeploymentId, &'a DeploymentRow)> {
    let all = services.deployments();
    all.filter(move |(_, row)| row.runs() && row.before.iter().any(|(own, _)| own == id))
}
