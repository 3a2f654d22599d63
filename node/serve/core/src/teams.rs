//! Checks the role and the priority of a new definition against the team of the caller's prefix, and its NFS
//! volumes against the teams of its own name.

use shoal_api::ServiceSpec;
use shoal_api::nfs::{self, NfsMount};
use shoal_api::task::Demand;
use shoal_auth::authorize::{Caller, Denied};
use shoal_master::state::State;
use shoal_master::teams::TeamRecord;

/// The role of a service with volumes that names none.
const VOLUME_ROLE: &str = "marathon";

/// Checks that the caller may start tasks in a role.
///
/// # Errors
/// [`Denied`].
pub fn may_take_role(caller: &Caller, state: &State, role: &str) -> Result<(), Denied> {
    let Some(prefix) = caller.prefix().filter(|_| role != "*") else {
        return Ok(());
    };
    let mut owners = state
        .records
        .list::<TeamRecord>()
        .filter(|(_, team)| team.has_role(role))
        .peekable();
    let is_unbound = owners.peek().is_none();
    let team = TeamRecord::of(&state.records, &prefix.to_string());
    if team.as_ref().map_or(is_unbound, |it| it.has_role(role))
        || owners.any(|(owner, _)| prefix.covers(owner))
    {
        return Ok(());
    }
    let advice = match team.unwrap_or_default().roles.join(", ") {
        own if own.is_empty() => "remove the role".to_owned(),
        own => format!("use one of its roles ({own})"),
    };
    Err(Denied::Token {
        error: format!("a token that is limited to {prefix} may not use the role '{role}'"),
        hint: format!("{advice}, or ask an admin to run `shoal team set`"),
    })
}

/// Checks that the caller may use a role for a job or a run.
///
/// # Errors
/// [`Denied`].
pub fn may_demand(caller: &Caller, state: &State, demands: &[Demand]) -> Result<(), Denied> {
    may_take_role(
        caller,
        state,
        shoal_builtin::placement::role_in(demands).as_str(),
    )
}

/// Checks the role and the priority of a service. It may keep the priority that `old` has.
pub(crate) fn may_define(
    caller: &Caller,
    state: &State,
    new: &ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Result<(), Denied> {
    let Some((grant, prefix)) = caller.grant.as_ref().zip(caller.prefix()) else {
        return Ok(());
    };
    // Volumes need a role, and are created from unreserved resources.
    let role = new.holding.role.as_str();
    if !new.is_resident() || role != VOLUME_ROLE {
        may_take_role(caller, state, role)?;
    }
    let highest =
        TeamRecord::of(&state.records, &prefix.to_string()).map_or(0, |it| it.max_priority);
    if i64::from(new.level()) <= highest.into() || old.is_some_and(|old| new.level() <= old.level())
    {
        return Ok(());
    }
    grant.require_unscoped(format_args!(
        "raise a priority above {highest}, which preempts the tasks of other prefixes"
    ))
}

/// Checks that a service or a job may mount these exports, whichever token defines it.
///
/// # Errors
/// [`Denied`].
pub fn may_mount<'a>(
    state: &State,
    name: &str,
    mut mounts: impl Iterator<Item = &'a NfsMount>,
) -> Result<(), Denied> {
    match mounts
        .find(|it| TeamRecord::allowing(&state.records, &path_of(name), &it.export).is_empty())
    {
        None => Ok(()),
        Some(NfsMount { export, .. }) => Err(Denied::Token {
            error: format!("{name} may not mount the NFS export {export}"),
            hint: "ask an admin to add it with `shoal team set PREFIX --nfs EXPORTS`".to_owned(),
        }),
    }
}

/// Why the exports of a team cannot shrink to `kept`. Tasks restart without another check, so every definition that can
/// launch one must stay allowed.
pub fn export_in_use(state: &State, prefix: &str, kept: &[String]) -> Option<String> {
    let conflict = |name: &str, mount: &NfsMount| {
        let (path, export) = (path_of(name), &*mount.export);
        let is_lost = kept.iter().all(|it| it != export)
            && TeamRecord::allowing(&state.records, &path, export) == [prefix];
        is_lost.then(|| format!("{name} still mounts the NFS export {export}"))
    };
    let service = state.services.services().find_map(|(id, row)| {
        let former = row.goal.former.iter().flat_map(|it| it.spec.nfs_volumes());
        let mut all = row
            .spec
            .nfs_volumes()
            .chain(row.goal.spec.nfs_volumes())
            .chain(former);
        all.find_map(|it| conflict(id.as_str(), it))
    });
    service.or_else(|| {
        state.jobs.jobs().find_map(|(name, row)| {
            nfs::mounts(state.jobs.demands_of(row.number))
                .find_map(|it| conflict(name.as_str(), it))
        })
    })
}

/// In the name of a job, an underscore stands for a slash.
fn path_of(name: &str) -> String {
    format!("/{}", name.trim_start_matches('/').replace('_', "/"))
}
