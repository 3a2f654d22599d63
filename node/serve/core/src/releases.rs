//! The releases of a service: their authors, and the one that a plain rollback restores.

use shoal_api::service::Deployed;
use shoal_api::{Feature, FormatLevel, ServiceId, ServiceSpec};
use shoal_auth::authorize::Caller;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Attribution, Revision};
use shoal_master::{Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_workload::model::{Restart, Service};

use crate::changes::locking;

/// Records the caller as the author of deployments. They have started, so a refusal only leaves the author unknown.
pub async fn attribute(
    master: &Mailbox,
    caller: &Caller,
    level: FormatLevel,
    started: &[Deployed],
) {
    let principal = caller.principal.as_ref();
    if let Some(author) =
        principal.filter(|_| level.supports(Feature::ReleaseAuthors) && !started.is_empty())
    {
        let command = ServicesCommand::from(Attribution {
            author: author.to_string(),
            versions: started.iter().map(|it| it.version.as_nanos()).collect(),
        });
        let _optional = master.ask(Request::ChangeServices(command)).await;
    }
}

/// The version that a rollback without a number restores: the last different release that was healthy.
///
/// A definition in Marathon's format goes back to the last version that did not fail. After an automatic rollback, the
/// result is the running release, so that `apply --wait || rollback` does not go back twice.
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

/// Whether two versions differ at most in their scale, their update policy and `restart.on_apply`.
pub fn is_same_release(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let release = |spec: &ServiceSpec| {
        Service::stored(&spec.definition).map(|it| Service {
            update: Default::default(),
            digests: Default::default(),
            restart: Restart {
                on_apply: None,
                ..it.restart
            },
            ..it
        })
    };
    one.config == other.config && release(one).zip(release(other)).is_none_or(|(a, b)| a == b)
}
