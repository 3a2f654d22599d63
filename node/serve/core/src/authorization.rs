//! Authorizes operations on resources, and the users that tasks run as, before a call reaches the
//! ledger.
//!
//! Source: Mesos. A framework is authorized under the principal that it subscribed with.

use std::sync::Arc;

use shoal_api::call::{Call, Launch};
use shoal_api::job::{JobName, JobSpec};
use shoal_api::operation::{Change, Flawed, Operation, Step};
use shoal_api::service::DeploymentId;
use shoal_api::task::Demand;
use shoal_api::{
    Feature, FrameworkId, FrameworkInfo, Principal, Reservation, Resource, Resources, Role,
    ServiceId, ServiceSpec, TaskId, TaskSpec, Weight, host_ports,
};
use shoal_auth::audit::request::deny;
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, Policy, Sight, user_of};
use shoal_auth::grant::SecretUse;
use shoal_auth::workload::Workload;
use shoal_builtin::placement::FixedPorts;
use shoal_builtin::{Jobs, Services};
use shoal_master::State;
use shoal_mesos::resources::asked_about;
use shoal_offers::{AgentOrder, QuotaChange};
use shoal_proxy::exposure::exposures;
use shoal_secrets::references::tls_secrets;

use crate::visibility::{Seen, covers_deployment};

/// Checks that a caller may make this change to resources.
///
/// # Errors
/// [`Denied`], for the first resource that is refused.
pub fn change(
    policy: &Policy,
    principal: Option<&Principal>,
    change: &Change,
) -> Result<(), Denied> {
    match refused(policy, principal, change) {
        None => Ok(()),
        Some(refused) => Err(refused.denied),
    }
}

/// The part of a change that is denied.
struct Refused<'a> {
    denied: Denied,
    /// The first refused resource and its ACL object name, if the check was per resource.
    resource: Option<(&'a Resource, Option<&'a str>)>,
}

fn refused<'a>(
    policy: &Policy,
    principal: Option<&Principal>,
    change: &'a Change,
) -> Option<Refused<'a>> {
    let (list, resources, name): (_, _, fn(&Resource) -> Option<&str>) = match change {
        Change::Reserve(all) => (List::ReserveResources, all, role_of),
        Change::Unreserve(all) => (List::UnreserveResources, all, reserver_of),
        Change::Create(all) => (List::CreateVolumes, all, role_of),
        Change::Destroy(all) => (List::DestroyVolumes, all, creator_of),
        Change::Grow { volume, .. } | Change::Shrink { volume, .. } => {
            (List::ResizeVolumes, volume, role_of)
        }
        Change::Exchange { source, target } => {
            let denied = exchange(policy, principal, source, target).err()?;
            let resource = None;
            return Some(Refused { denied, resource });
        }
    };
    resources.iter().find_map(|resource| {
        let name = name(resource);
        let object = name.map_or(Object::Everything, Object::Named);
        let denied = policy.ask(list, principal, object).err()?;
        let resource = Some((resource, name));
        Some(Refused { denied, resource })
    })
}

/// Checks that a principal may undo the reservations of `source` down to the prefix that it shares
/// with `target`, and then make the remaining ones of `target`. Source: Mesos.
fn exchange(
    policy: &Policy,
    principal: Option<&Principal>,
    source: &Resources,
    target: &Resources,
) -> Result<(), Denied> {
    let (before, after) = (reservations(source), reservations(target));
    let both = before.iter().zip(after).take_while(|(old, new)| old == new);
    let both = both.count();
    before[both..].iter().rev().try_for_each(|old| {
        let maker = old.principal.as_ref().map(Principal::as_str);
        let object = maker.map_or(Object::Everything, Object::Named);
        policy.ask(List::UnreserveResources, principal, object)
    })?;
    // A change without effect still rescinds offers, so it needs authorization too.
    let kept = match before == after {
        true => both.saturating_sub(1),
        false => both,
    };
    after[kept..].iter().try_for_each(|new| {
        let object = Object::Named(new.role.as_str());
        policy.ask(List::ReserveResources, principal, object)
    })
}

/// The reservations of the first resource. The ledger rejects resources whose reservations differ.
fn reservations(resources: &Resources) -> &[Reservation] {
    let first = resources.iter().next();
    let terms = first.and_then(|resource| resource.terms.as_deref());
    terms.map_or(&[][..], |terms| &terms.reservations)
}

fn role_of(resource: &Resource) -> Option<&str> {
    resource.terms.as_ref()?.role().map(Role::as_str)
}

fn reserver_of(resource: &Resource) -> Option<&str> {
    let top = resource.terms.as_ref()?.reservations.last()?;
    top.principal.as_ref().map(Principal::as_str)
}

fn creator_of(resource: &Resource) -> Option<&str> {
    let volume = resource.terms.as_ref()?.volume()?;
    volume.principal.as_ref().map(Principal::as_str)
}

/// Checks that a caller may remove a framework. The ACL object is the framework's principal.
///
/// # Errors
/// [`Denied`].
pub fn teardown(
    policy: &Policy,
    caller: &Caller,
    state: &State,
    framework: &FrameworkId,
) -> Result<(), Denied> {
    let row = state.offers.framework(framework);
    let owner = row.and_then(|row| row.info.principal.as_ref());
    let object = Object::Named(owner.map_or("", Principal::as_str));
    policy.authorize(caller, Action::Ruled(List::TeardownFrameworks), object)
}

/// Whether a caller may manage a job, by its name and by the user, role, privileges and secrets of its tasks.
///
/// # Errors
/// [`Denied`].
pub fn job(
    policy: &Policy,
    caller: &Caller,
    (name, spec): (&JobName, &JobSpec),
    demands: &[Demand],
) -> Result<(), Denied> {
    let caller = &caller.as_manager();
    let action = format_args!("change the job '{name}'");
    caller.check_prefix(action, |prefix| prefix.covers_name(name.as_str()))?;
    run_as(policy, caller, spec.task.user.as_deref())?;
    demanded_role(policy, caller, demands)?;
    caller.may_run(&Workload {
        secrets: &spec.secrets,
        ..Workload::of_template(&spec.task, demands)
    })
}

/// Whether a caller may use the role of a job or a run.
///
/// # Errors
/// [`Denied`].
pub fn demanded_role(policy: &Policy, caller: &Caller, demands: &[Demand]) -> Result<(), Denied> {
    match shoal_builtin::placement::role_in(demands).as_str() {
        "*" => Ok(()),
        role => use_role(policy, caller, &[List::RegisterFrameworks], role),
    }
}

/// Whether a caller that may manage a job may also remove it. Its children inherit its parents, so they must be within
/// the caller's prefix too.
///
/// # Errors
/// [`Denied`].
pub fn remove_job(caller: &Caller, jobs: &Jobs, name: &JobName) -> Result<(), Denied> {
    let action = format!("remove the job '{name}', which a job outside it depends on");
    caller.check_prefix(action, |prefix| {
        let mut children = jobs.jobs().filter(|(_, row)| row.parents().contains(name));
        children.all(|(child, _)| prefix.covers_name(child.as_str()))
    })
}

/// Checks that a caller may run a service's tasks as their users, and use resources in the
/// service's role.
///
/// # Errors
/// [`Denied`], for the first user that is refused, or for the role.
pub fn serve(
    policy: &Policy,
    caller: &Caller,
    id: &ServiceId,
    spec: &ServiceSpec,
) -> Result<(), Denied> {
    let caller = &caller.as_manager();
    caller.may_change(id.as_str())?;
    Workload::of_service(spec).try_for_each(|task| caller.may_run(&task))?;
    let mut users = spec.users();
    users.try_for_each(|user| run_as(policy, caller, user))?;
    let role = &spec.holding.role;
    let lists: &[List] = match spec.is_resident() {
        true => VOLUME_LISTS,
        false if *role != Role::any() => &[List::RegisterFrameworks],
        false => &[],
    };
    use_role(policy, caller, lists, role.as_str())
}

/// Whether these ACLs allow a caller the role of a service. [`crate::teams`] limits the roles of a token.
///
/// # Errors
/// [`Denied`].
pub fn use_role(
    policy: &Policy,
    caller: &Caller,
    lists: &[List],
    role: &str,
) -> Result<(), Denied> {
    let (policy, principal) = (policy.for_caller(caller), caller.principal.as_ref());
    let mut lists = lists.iter();
    lists.try_for_each(|list| policy.ask(*list, principal, Object::Named(role)))
}

/// Whether a new definition stays within the caller's prefix. It may keep what the `old` one has.
///
/// # Errors
/// [`Denied`].
pub fn define(
    caller: &Caller,
    state: &State,
    new: &ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Result<(), Denied> {
    crate::values::refuse_placeholder(&new.definition)?;
    let caller = &caller.as_manager();
    let known = old.map_or(&[][..], |old| &old.dependencies);
    depend(caller, &new.dependencies, known)?;
    publish(caller, new, old)?;
    let kept = Vec::from_iter(old.into_iter().flat_map(FixedPorts::of));
    let mut added = FixedPorts::of(new).filter(|it| !kept.contains(it));
    added.try_for_each(|port| host_port(caller, state, port))?;
    for name in tls_secrets(new).values() {
        caller.may_use_secret(SecretUse::Mount, name)?;
    }
    for options in shoal_workload::Decoded::of(new).all_http() {
        if let Some(name) = &options.basic_auth {
            caller.may_use_secret(SecretUse::Mount, name)?;
        }
        if let Some(path) = options.forward_auth.as_ref().map(|it| &it.0.service) {
            let action = format_args!("use the service '{path}' for forward authentication");
            caller.check_prefix(action, |prefix| prefix.covers(path))?;
        }
        for path in options.middlewares.keys() {
            let action = format_args!("use the middlewares of the service '{path}'");
            caller.check_prefix(action, |prefix| prefix.covers(path))?;
        }
    }
    let running = old.into_iter().flat_map(Workload::of_service);
    crate::loaded_images::may_run(caller, state, Workload::of_service(new), running)?;
    crate::teams::may_define(caller, state, new, old)
}

/// Whether the caller may write this definition of a job. It may keep the host ports that `old` has.
///
/// # Errors
/// [`Denied`].
pub fn define_job(
    caller: &Caller,
    state: &State,
    new: &JobSpec,
    old: Option<&JobSpec>,
) -> Result<(), Denied> {
    crate::values::refuse_placeholder(&new.definition)?;
    let is_kept =
        |port| old.is_some_and(|it| host_ports::includes(&it.task.resources, "ports", port));
    host_ports::ranges(&new.task.resources, "ports")
        .flat_map(|it| (it.begin..=it.end).map_while(|port| u16::try_from(port).ok()))
        .filter(|port| !is_kept(*port))
        .try_for_each(|port| host_port(caller, state, port))
}

/// A fixed host port needs a grant, unless any task could receive it as a dynamic port.
fn host_port(caller: &Caller, state: &State, port: u16) -> Result<(), Denied> {
    let is_in = |name: &str| {
        let mut agents = state.offers.agents();
        agents.any(|(_, row)| host_ports::includes(&row.info.resources, name, port))
    };
    caller.may_publish(port, None).or_else(|denied| {
        let is_guarded = state.level().supports(Feature::HostPorts) && is_in(host_ports::NAME);
        let is_open = !is_guarded && (host_ports::is_dynamic(port) || is_in("ports"));
        is_open.then_some(()).ok_or(denied)
    })
}

/// Whether the caller may publish the ports of a definition, apart from those that `old` has on the same agents.
fn publish(caller: &Caller, new: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Denied> {
    let published = |spec| {
        let mut listeners = shoal_master::listeners::of(spec);
        exposures(spec).into_iter().filter_map(move |(name, it)| {
            let listener = listeners.remove(&name).unwrap_or_default();
            Some((
                it.publish?,
                listener.address,
                (it.publish_on, listener.udp, listener.omits_tcp),
            ))
        })
    };
    let old: Vec<_> = old.into_iter().flat_map(published).collect();
    let mut added = published(new).filter(|it| !old.contains(it));
    added.try_for_each(|(port, address, _)| caller.may_publish(port, address.parse().ok()))
}

/// Whether the dependencies of a service or a group, apart from the `known` ones, are within the caller's prefix.
///
/// # Errors
/// [`Denied`].
pub fn depend(caller: &Caller, wanted: &[Arc<str>], known: &[Arc<str>]) -> Result<(), Denied> {
    wanted.iter().try_for_each(|path| {
        let action = format_args!("depend on {path}");
        caller.check_prefix(action, |prefix| prefix.covers(path) || known.contains(path))
    })
}

/// The ACLs that must allow the role of a service with persistent volumes.
pub const VOLUME_LISTS: &[List] = &[
    List::RegisterFrameworks,
    List::ReserveResources,
    List::CreateVolumes,
];

fn run_as(policy: &Policy, caller: &Caller, user: Option<&str>) -> Result<(), Denied> {
    let user = Object::Named(user.unwrap_or_default());
    policy.authorize(caller, Action::Ruled(List::RunTasks), user)
}

/// Checks that a caller may cancel, pause or resume a deployment. It checks the old and the new
/// definition of every affected service. An unknown deployment passes, and the ledger reports it.
///
/// # Errors
/// [`Denied`], for the first service that is refused.
pub fn deployment(
    policy: &Policy,
    caller: &Caller,
    services: &Services,
    deployment: DeploymentId,
) -> Result<(), Denied> {
    let row = services.deployment(deployment);
    let action = format_args!("change deployment {deployment}, which reaches beyond that prefix");
    caller.check_prefix(action, |prefix| {
        row.is_none_or(|row| covers_deployment(prefix, row))
    })?;
    let mut touched = row.into_iter().flat_map(|row| &row.before);
    touched.try_for_each(|(id, before)| {
        let now = services.service(id).map(|row| &row.spec);
        let mut both = now.into_iter().chain(before);
        both.try_for_each(|spec| serve(policy, caller, id, spec))
    })
}

/// Checks that a caller may read a task's sandbox. The ACL object is the task's user. The user of a
/// task that the ledger has pruned is unknown, so that needs permission for all sandboxes.
///
/// # Errors
/// [`Denied`].
pub fn sandbox(
    policy: &Policy,
    caller: &Caller,
    state: &State,
    framework: &FrameworkId,
    task: &TaskId,
) -> Result<(), Denied> {
    let everything = Sight::default();
    let seen = Seen::new(state, &everything);
    let user = seen.assignment(framework, task.as_str()).map(user_of);
    let object = user.map_or(Object::Everything, Object::Named);
    policy.authorize(caller, Action::Ruled(List::AccessSandboxes), object)
}

/// Checks that a caller may give this order for an agent. Marking it gone after a drain needs its
/// own permission.
///
/// # Errors
/// [`Denied`].
pub fn order(policy: &Policy, caller: &Caller, order: &AgentOrder) -> Result<(), Denied> {
    let lists: &[List] = match order {
        AgentOrder::Gone { .. } | AgentOrder::GoneDrained { .. } => &[List::MarkAgentsGone],
        AgentOrder::Deactivate { .. } => &[List::DeactivateAgents],
        AgentOrder::Reactivate { .. } | AgentOrder::CancelDrain { .. } => &[List::ReactivateAgents],
        AgentOrder::Drain {
            mark_gone: false, ..
        }
        | AgentOrder::FinishDrain {
            mark_gone: false, ..
        } => &[List::DrainAgents],
        AgentOrder::Drain {
            mark_gone: true, ..
        }
        | AgentOrder::FinishDrain {
            mark_gone: true, ..
        } => &[List::DrainAgents, List::MarkAgentsGone],
    };
    let may = |list: &List| policy.authorize(caller, Action::Ruled(*list), Object::Everything);
    lists.iter().try_for_each(may)
}

/// Checks that a caller may set the weights of these roles.
///
/// # Errors
/// [`Denied`], for the first role that is refused.
pub fn weights(
    policy: &Policy,
    principal: Option<&Principal>,
    weights: &[(Role, Weight)],
) -> Result<(), Denied> {
    weights.iter().try_for_each(|(role, _)| {
        policy.ask(List::UpdateWeights, principal, Object::Named(role.as_str()))
    })
}

/// Checks that a caller may change these quotas.
///
/// # Errors
/// [`Denied`], for the first role that is refused.
pub fn quotas(
    policy: &Policy,
    principal: Option<&Principal>,
    change: &QuotaChange,
) -> Result<(), Denied> {
    let may = |role: &Role| policy.ask(List::UpdateQuotas, principal, Object::Named(role.as_str()));
    match change {
        QuotaChange::Update { quotas, .. } => quotas.iter().try_for_each(|(role, _)| may(role)),
        QuotaChange::Set { role, .. } | QuotaChange::Remove { role } => may(role),
    }
}

/// Checks that a framework may register with its roles. A framework without roles needs permission
/// for at least one role.
///
/// # Errors
/// The error message for the framework, as Mesos words it.
pub fn framework(policy: &Policy, caller: &Caller, info: &FrameworkInfo) -> Result<(), String> {
    let allowed = caller.may_run(&Workload::of_user(&info.user));
    allowed
        .map_err(|denied| format!("Not authorized to register framework: {}", explain(&denied)))?;
    let policy = policy.for_caller(caller);
    let principal = info.principal.as_ref();
    let may = |object| policy.ask(List::RegisterFrameworks, principal, object);
    let none = info.roles.is_empty().then_some(Object::Something);
    let all = info.roles.iter().map(|role| Object::Named(role.as_str()));
    if all.chain(none).all(|object| may(object).is_ok()) {
        return Ok(());
    }
    let roles: Vec<&str> = info.roles.iter().map(Role::as_str).collect();
    Err(format!(
        "Not authorized to register framework {} with roles {{ {} }}",
        id_of(info),
        roles.join(", ")
    ))
}

/// A refusal as one sentence, for dialects whose errors have no hint.
pub fn explain(denied: &Denied) -> String {
    match denied {
        Denied::Token { error, hint } => format!("{error}; {hint}"),
        Denied::Stranger(_) | Denied::Ruled { .. } => denied.to_string(),
    }
}

/// The id of a framework, if it has one.
fn id_of(info: &FrameworkInfo) -> &str {
    info.id.as_ref().map_or("", FrameworkId::as_str)
}

/// Marks each unauthorized task and operation in an ACCEPT as denied. The others proceed.
pub fn accept(policy: &Policy, caller: &Caller, info: &FrameworkInfo, call: &mut Call) {
    let policy = &policy.for_caller(caller);
    match call {
        Call::Accept { launches, .. } => {
            for launch in launches {
                check_launch(policy, caller, info, launch);
            }
        }
        Call::Operate { steps, .. } => {
            for step in steps {
                match step {
                    Step::Launch(launch) => check_launch(policy, caller, info, launch),
                    Step::Operation(operation) => check_operation(policy, info, operation),
                }
            }
        }
        Call::Teardown
        | Call::Decline { .. }
        | Call::Revive(_)
        | Call::Suppress(_)
        | Call::Kill { .. }
        | Call::Acknowledge { .. }
        | Call::Reconcile(_)
        | Call::AcknowledgeOperation { .. }
        | Call::ReconcileOperations(_)
        | Call::AnswerInverse { .. }
        | Call::Words(..)
        | Call::Shutdown { .. }
        | Call::Update(_) => {}
    }
}

fn check_launch(policy: &Policy, caller: &Caller, info: &FrameworkInfo, launch: &mut Launch) {
    let refused = |spec: &TaskSpec| {
        if let Err(denied) = caller.may_run(&Workload::of_task(spec, &info.user)) {
            return Some(format!(": {}", explain(&denied)));
        }
        let user = spec.user.as_ref().unwrap_or(&info.user);
        let asked = policy.ask(List::RunTasks, info.principal.as_ref(), Object::Named(user));
        asked.err().map(|_| format!(" under user '{user}'"))
    };
    if let Launch::Hosted(hosted) = launch {
        let of_executor = refused(&hosted.executor);
        // For a task group, the last denial is reported, as in Mesos.
        let denied = hosted.tasks.iter().rev().find_map(|spec| {
            let why = refused(spec).or_else(|| of_executor.clone())?;
            let deed = launch_of(info, &spec.id, &why);
            Some(match hosted.grouped {
                true => format!("Task '{}' is not authorized to{deed}", spec.id),
                false => not_authorized(info, &deed),
            })
        });
        hosted.denied = denied.inspect(|why| deny(why)).map(Arc::from);
        return;
    }
    let (Launch::Task { agent, spec } | Launch::TaskIn { agent, spec, .. }) = launch else {
        // This launch is already rejected.
        return;
    };
    if let Some(why) = refused(spec) {
        deny(&format!("not authorized to launch task {}", spec.id));
        *launch = Launch::Unauthorized {
            task: Arc::from(spec.id.as_str()),
            agent: agent.clone(),
            why: Arc::from(not_authorized(info, &launch_of(info, &spec.id, &why))),
        };
    }
}

fn launch_of(info: &FrameworkInfo, task: &TaskId, why: &str) -> String {
    let framework = id_of(info);
    format!("launch task {task} of framework {framework}{why}")
}

/// The error message for an unauthorized framework, identical to that of Mesos.
fn not_authorized(info: &FrameworkInfo, deed: &str) -> String {
    let principal = info.principal.as_ref().map_or("", Principal::as_str);
    format!("Principal '{principal}' no authorized to {deed}")
}

fn check_operation(policy: &Policy, info: &FrameworkInfo, operation: &mut Operation) {
    let Ok(wanted) = &operation.change else {
        return;
    };
    let Some(refused) = refused(policy, info.principal.as_ref(), wanted) else {
        return;
    };
    let (action, unnamed) = match wanted {
        Change::Reserve(_) | Change::Exchange { .. } => ("RESERVE_RESOURCES", Some("*")),
        Change::Unreserve(_) => ("UNRESERVE_RESOURCES", None),
        Change::Create(_) => ("CREATE_VOLUME", Some("*")),
        Change::Destroy(_) => ("DESTROY_VOLUME", Some("")),
        Change::Grow { .. } | Change::Shrink { .. } => ("RESIZE_VOLUME", Some("*")),
    };
    let object = refused.resource.and_then(|(resource, name)| {
        // A framework with a single role receives offers only for that role.
        let only = info.roles.first().filter(|_| info.roles.len() == 1);
        let role = operation.allocated.as_deref().or(only.map(Role::as_str));
        Some(asked_about(name.or(unnamed)?, resource, role))
    });
    let object = object.map_or("ANY object".to_owned(), |object| format!("object {object}"));
    let deed = format!("perform action {action} on {object}");
    deny(&format!("not authorized to perform {action}"));
    let flawed = Flawed {
        kind: wanted.kind(),
        why: Arc::from(not_authorized(info, &deed)),
    };
    operation.change = Err(flawed);
}

#[cfg(test)]
mod tests {
    use shoal_api::terms::{Disk, ReservationKind, Volume};
    use shoal_api::{Amount, Terms, Value};

    use super::*;
    use shoal_auth::acls::Acls;
    use shoal_auth::authorize::Reach;

    fn policy(text: &str) -> Policy {
        Policy {
            reach: Reach::Loopback,
            local_user: None,
            acls: Some(Arc::new(Acls::parse(text).unwrap())),
        }
    }

    #[test]
    fn each_change_is_asked_about_by_its_own_list() {
        let ops = Principal::new("ops").unwrap();
        let volume = Volume {
            id: "v".into(),
            principal: Some(ops.clone()),
            container_path: "v".into(),
            created: 0,
        };
        let terms = Terms {
            reservations: vec![Reservation {
                kind: ReservationKind::Dynamic,
                principal: Some(ops.clone()),
                ..Reservation::fixed(Role::new("web").unwrap())
            }],
            disk: Some(Disk {
                source: None,
                volume: Some(volume),
            }),
            ..Terms::default()
        };
        let disk = Resource {
            terms: Some(Arc::new(terms)),
            ..Resource::plain("disk", Value::Scalar(Amount(8000)))
        };
        let all = |disk: Resources| {
            [
                ("reserve_resources", "roles", Change::Reserve(disk.clone())),
                (
                    "reserve_resources",
                    "roles",
                    Change::Exchange {
                        source: disk.clone(),
                        target: disk.clone(),
                    },
                ),
                (
                    "unreserve_resources",
                    "reserver_principals",
                    Change::Unreserve(disk.clone()),
                ),
                ("create_volumes", "roles", Change::Create(disk.clone())),
                (
                    "destroy_volumes",
                    "creator_principals",
                    Change::Destroy(disk.clone()),
                ),
                (
                    "resize_volumes",
                    "roles",
                    Change::Shrink {
                        volume: disk,
                        subtract: Amount(1000),
                    },
                ),
            ]
        };
        for (list, objects, wanted) in all(Resources::from_list([disk]).unwrap()) {
            let name = if objects == "roles" { "web" } else { "ops" };
            for (values, expected) in [(name, true), ("other", false)] {
                let text = format!(
                    r#"{{"permissive": false, "{list}":
                        [{{"principals": {{"values": ["ops"]}}, "{objects}": {{"values": ["{values}"]}}}}]}}"#
                );
                let may = change(&policy(&text), Some(&ops), &wanted).is_ok();
                assert_eq!(may, expected, "{text}");
            }
        }
    }
}
