//! Frees a fixed host port that another task received as a dynamic port before the port was declared.
//!
//! This happens only for an instance or a standby that fits nowhere else, and never interrupts the holder's service.

use std::collections::BTreeSet;

use shoal_api::network::Outside;
use shoal_api::service::ServiceKind;
use shoal_api::{
    AgentId, Amount, InstanceId, Resources, ServiceSpec, TaskKey, TaskState, Timestamp,
};
use shoal_builtin::Fleet;
use shoal_builtin::placement::{ANY_INSTANCE, Filter, FixedPorts, Needs, Obstacle, Scope, Target};
use shoal_builtin::services::{Moment, Move, keeps_layers};
use shoal_offers::TaskRef;

use super::pins::Changes;
use crate::ledger::built_in::services_framework;
use crate::ledger::state::State;

/// How the holder of a port releases it.
enum Release {
    /// An idle standby is killed, and then placed again.
    Kill(TaskKey),
    Migrate(Move),
    InProgress,
}

/// Frees the fixed ports of the next pending instance of each service.
pub(super) fn reclaim_for_instances(state: &State, wall: Timestamp, changes: &mut Changes) {
    let (services, fleet) = (&state.services, state.fleet());
    let mut now = Moment::new(state.charter.time(), wall);
    now.level = state.level();
    for (_, row) in services.waiting(now.time) {
        let spec = &row.goal.spec;
        if FixedPorts::of(spec).next().is_none() {
            continue;
        }
        let placed = services.instances_of(row.number);
        let own = BTreeSet::from_iter(placed.filter_map(|(_, it)| Some(it.placed()?.agent)));
        let mut agents = candidates(&fleet, spec);
        agents.retain(|it| !own.contains(it));
        reclaim(
            state,
            &agents,
            services.diagnose(row, now.with(&fleet)),
            changes,
        );
    }
}

/// If a task fits on none of `agents`, frees its ports on the first where they are the only obstacles.
pub(super) fn reclaim(
    state: &State,
    agents: &[AgentId],
    obstacles: impl Fn(&Target<'_>) -> Vec<(Obstacle, Amount)>,
    changes: &mut Changes,
) {
    let (fleet, mut found) = (state.fleet(), None);
    let agents = agents.iter().filter(|it| fleet.is_schedulable(**it));
    for target in agents.filter_map(|it| Target::of(&fleet, *it)) {
        let obstacles = obstacles(&target);
        if obstacles.is_empty() {
            return;
        }
        let releases = obstacles.iter().map(|(obstacle, _)| {
            let Obstacle::Port(Scope::Free, port) = obstacle else {
                return None;
            };
            let mut tasks = state.offers.tasks_of_agent(target.agent);
            tasks.find_map(|task| release(state, task, *port))
        });
        found = found.or_else(|| releases.collect::<Option<Vec<_>>>());
    }
    for release in found.unwrap_or_default() {
        match release {
            Release::Kill(task) => changes.kill.push(task),
            Release::Migrate(one) => changes.moves.push(one),
            Release::InProgress => {}
        }
    }
}

/// `None` unless the task holds `port` as a dynamic port, and can be replaced without downtime or loss of data.
fn release(state: &State, task: TaskRef<'_>, port: u16) -> Option<Release> {
    let (services, assignment) = (&state.services, &task.row.assignment);
    if !task.row.holds() || task.row.kill.is_some() {
        return None;
    }
    if let Some(own) = assignment.spec.site_task().filter(|it| it.is_standby) {
        let goal = &services.service(&own.service)?.goal;
        let can_yield = own.ports.iter().any(|it| it.1 == port)
            && task.row.reported != TaskState::Running
            && goal.former.is_none()
            && !FixedPorts::of(&goal.spec).any(|it| it == port)
            && has_other_ports(state, &goal.spec, assignment.agent);
        return can_yield.then(|| Release::Kill(task.key.clone()));
    }
    let instance = InstanceId::parse(task.key.task.as_str())?;
    let placed = services.instance(instance)?.placed()?;
    let goal = &services.numbered(instance.service)?.goal;
    let spec = &*goal.spec;
    let mut held = spec.ports.iter().zip(&placed.ports);
    if !held.any(|(wanted, own)| *own == port && wanted.outside() == Outside::Any)
        || task.key.framework != services_framework()
    {
        return None;
    }
    if services.instances.is_migrating(instance) {
        return Some(Release::InProgress);
    }
    if !placed.serves() || goal.former.is_some() || !can_overlap(spec) {
        return None;
    }
    let (fleet, all) = (state.fleet(), services.instances_of(instance.service));
    let taken = all.filter_map(|(_, it)| Some(it.placed()?.agent));
    let filter = Filter::new(Needs::service(spec), &fleet, taken);
    let mut agents = [placed.agent].into_iter().chain(candidates(&fleet, spec));
    let to = agents.find(|agent| {
        Target::of(&fleet, *agent).is_some_and(|it| filter.fit(instance, &it).is_some())
            && has_other_ports(state, spec, *agent)
    })?;
    Some(Release::Migrate(Move { instance, to }))
}

/// Whether a replacement starts before its predecessor stops, and needs none of its data.
fn can_overlap(spec: &ServiceSpec) -> bool {
    spec.kind != ServiceKind::Everywhere
        && !spec.has_volumes()
        && !spec.hands_over_export()
        && !keeps_layers(spec)
        && !spec.is_exclusive()
        && !spec.upgrade.is_strict()
}

/// The schedulable agents, or those of the service's site.
fn candidates(fleet: &dyn Fleet, spec: &ServiceSpec) -> Vec<AgentId> {
    let mut agents = fleet.agents();
    if let Some(policy) = spec.site() {
        agents
            .retain(|it| fleet.agent(*it).and_then(|it| it.site()).as_ref() == Some(&policy.site));
    }
    agents.retain(|it| fleet.is_schedulable(*it));
    agents
}

/// Whether an agent has enough undeclared ports for a replacement, which would otherwise be in the way again.
fn has_other_ports(state: &State, spec: &ServiceSpec, agent: AgentId) -> bool {
    let (fixed, nothing) = (FixedPorts::new(&state.services), Resources::new());
    let mut needs = Needs::service(spec);
    (needs.resources, needs.avoided_ports) = (&nothing, Some(&fixed));
    let fit = needs.fit(&state.fleet().available(agent, None), ANY_INSTANCE);
    fit.is_some_and(|fit| {
        let mut ports = spec.ports.iter().zip(fit.ports);
        ports.all(|(wanted, port)| wanted.outside() != Outside::Any || !fixed.contains(port))
    })
}
