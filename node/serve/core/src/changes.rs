//! The rules for changing services and jobs that the native, Marathon and Chronos routes share.

use std::collections::BTreeSet;

use shoal_api::job::Trigger;
use shoal_api::service::{Deployed, DeploymentId};
use shoal_api::{Feature, FormatLevel, ServiceId};
use shoal_auth::authorize::{Caller, Denied, Policy};
use shoal_auth::workload::Workload;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::{ActionKind, Attribution, DeploymentRow, ServiceChange};
use shoal_builtin::{Services, ServicesCommand};
pub use shoal_consequences::releases::locking;
use shoal_master::Request;
use shoal_master::state::State;
use shoal_master_shell::drive::mailbox::Mailbox;

use crate::authorization;

/// The hint of a native route for a service that a deployment locks.
pub const LOCKED_HINT: &str =
    "wait until it ends, or cancel it with --force (`\"force\": true` in the request)";

/// Checks that the caller may manage a service before and after a change.
///
/// # Errors
/// [`Denied`].
pub fn may_change_service(
    policy: &Policy,
    caller: &Caller,
    state: &State,
    change: &ServiceChange,
) -> Result<(), Denied> {
    let old = state
        .services
        .service(&change.service)
        .map(|row| &*row.spec);
    let new = change.wanted.spec();
    // A new service takes over the data of a stopped one.
    let stopped = state.services.volumes.stopped.get(&change.service);
    for spec in old
        .into_iter()
        .chain(stopped.map(|row| &*row.spec))
        .chain(new)
    {
        authorization::serve(policy, caller, &change.service, spec)?;
    }
    let mounts = new.into_iter().flat_map(|it| it.nfs_volumes());
    crate::teams::may_mount(state, change.service.as_str(), mounts)?;
    new.map_or(Ok(()), |new| authorization::define(caller, state, new, old))
}

/// Checks that the caller may write a job, depend on its new parents, and replace the job of that name.
///
/// # Errors
/// [`Denied`].
pub fn may_write_job(
    policy: &Policy,
    caller: &Caller,
    state: &State,
    job: &shoal_chronos::Job,
) -> Result<(), Denied> {
    let jobs = &state.jobs;
    let may = |spec, demands| authorization::job(policy, caller, (&job.name, spec), demands);
    may(&job.spec, &job.demands[..])?;
    crate::teams::may_demand(caller, state, &job.demands)?;
    crate::teams::may_mount(
        state,
        job.name.as_str(),
        shoal_api::nfs::mounts(&job.demands),
    )?;
    let old = jobs.job(&job.name);
    let task = Workload::of_template(&job.spec.task, &job.demands);
    let known = old.map(|it| Workload::of_template(&it.spec.task, jobs.demands_of(it.number)));
    crate::loaded_images::may_run(caller, state, [task], known)?;
    authorization::define_job(caller, state, &job.spec, old.map(|it| &*it.spec))?;
    if let Trigger::Parents(parents) = &job.spec.trigger {
        let known = old.map_or(&[][..], JobRow::parents);
        for parent in parents.iter().filter(|parent| !known.contains(parent)) {
            let action = format_args!("depend on the job '{parent}'");
            caller.check_prefix(action, |it| it.covers_name(parent.as_str()))?;
        }
    }
    old.map_or(Ok(()), |old| may(&old.spec, jobs.demands_of(old.number)))
}

/// Whether a change turns an app into a pod, or the reverse.
pub fn changes_kind(services: &Services, change: &ServiceChange) -> bool {
    let both = services.service(&change.service).zip(change.wanted.spec());
    both.is_some_and(|(old, new)| old.spec.is_pod() != new.is_pod())
}

/// Checks that an update can be limited to these instance indexes.
///
/// # Errors
/// The reason why it cannot.
pub fn check_indexes(
    services: &Services,
    changes: &[ServiceChange],
    ranges: &[(u32, u32)],
) -> Result<(), &'static str> {
    let one = changes.first().filter(|_| changes.len() == 1);
    let one = one.and_then(|one| services.service(&one.service).zip(one.wanted.spec()));
    let (row, spec) = one.ok_or("only an update of one existing service can be limited")?;
    let instances = services.instances_of(row.number);
    let mut used = (instances.filter_map(|(id, _)| services.index_of(id))).peekable();
    let is_selected = |index| ranges.iter().any(|it| (it.0..=it.1).contains(&index));
    if spec.instances <= row.spec.instances && used.peek().is_some() && !used.any(is_selected) {
        return Err("no instance of the service has one of them");
    }
    Ok(())
}

/// The newest version of these services, and the deployment that is in progress for them or that made it. The
/// deployment id is zero if that deployment has been pruned.
pub fn last_deployed<'a>(
    services: &'a Services,
    ids: impl Iterator<Item = &'a ServiceId> + Clone,
) -> Option<Deployed> {
    let rows = ids.clone().filter_map(|id| services.service(id));
    let version = rows.map(|row| row.version).max()?;
    let running = ids.flat_map(|id| locking(services, id));
    let all = services.deployments.all();
    let mut made = running.chain(all.filter(|(_, row)| row.version == version));
    Some(Deployed {
        deployment: made.next().map_or(DeploymentId(0), |(id, _)| id),
        version,
    })
}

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
            ..Attribution::default()
        });
        let _optional = master.ask(Request::ChangeServices(command)).await;
    }
}

/// Whether a deployment in progress already rolls out this definition, to the same indexes.
pub fn is_in_progress(
    services: &Services,
    change: &ServiceChange,
    indexes: Option<&[(u32, u32)]>,
) -> bool {
    let row = services.service(&change.service);
    row.zip(change.wanted.spec()).is_some_and(|(row, new)| {
        let (old, range) = (
            services.declared(&change.service, row),
            services.update_range(row.number),
        );
        (old.config, &old.definition, old.instances) == (new.config, &new.definition, new.instances)
            && range.as_deref() == indexes
            && !services.indexes.awaits_retry(row)
            && !services.is_paused_at_gate(row.number)
            && locking(services, &change.service).next().is_some()
    })
}

/// Why a change of `replaced` must not cancel a deployment. Cancelling would leave any other service partly updated,
/// and would let a new service start beside the instances of a removed one.
pub fn objection(deployment: &DeploymentRow, replaced: &BTreeSet<&ServiceId>) -> Option<String> {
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
pub fn can_supersede(services: &Services, changes: &[ServiceChange]) -> bool {
    let replaced: BTreeSet<&ServiceId> = changes.iter().map(|one| &one.service).collect();
    let mut locks = (replaced.iter().flat_map(|id| locking(services, id))).peekable();
    locks.peek().is_some() && locks.all(|(_, row)| objection(row, &replaced).is_none())
}
