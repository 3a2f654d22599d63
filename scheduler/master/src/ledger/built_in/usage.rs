//! The usage of quotas and of each agent, from which preemption chooses its victims.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, InstanceId, ServiceSpec, Slot, TaskKey};
use shoal_builtin::services::{Fate, InstanceRow, Occupancy};
use shoal_offers::{AgentRow, Offers, TaskRef};

use super::{runs_framework, services_framework};
use crate::ledger::state::State;

/// Whether one more instance fits in the quota of the service's role.
pub fn is_within_quota(offers: &Offers, spec: &ServiceSpec) -> bool {
    let role = spec.holding.role.top();
    let Some((_, quota)) = offers.quotas().find(|(of, _)| **of == role) else {
        return true;
    };
    let consumed = offers.consumed(&role);
    quota.limits.iter().all(|(name, most)| {
        let wanted = spec.task.resources.scalar(name).0;
        let has = consumed.get(name).unwrap_or_default().0;
        wanted == 0 || has.saturating_add(wanted) <= most.0
    })
}

/// The resource usage of each schedulable agent.
pub(crate) fn usage_by_agent(state: &State) -> Vec<Occupancy<'_>> {
    let offers = &state.offers;
    let agents = offers.agents();
    let agents = agents.filter(|(id, row)| row.has_room() && offers.orders(*id).is_none());
    agents.map(|(id, row)| occupancy(state, id, row)).collect()
}

fn occupancy<'a>(state: &'a State, agent: AgentId, row: &'a AgentRow) -> Occupancy<'a> {
    let offers = &state.offers;
    let mut occupancy = Occupancy {
        agent,
        info: &row.info,
        free: row.free.clone(),
        held: BTreeMap::new(),
        runs: Vec::new(),
    };
    // Parts of one agent do not overlap, so adding them cannot fail.
    for offer in offers.offers_on(agent) {
        let _ = occupancy.free.add(&offer.offer.resources);
    }
    let (services, runs) = (services_framework(), runs_framework());
    let mut hosts: BTreeSet<TaskKey> = BTreeSet::new();
    for task in offers.tasks_of_agent(agent).filter(|task| task.row.holds()) {
        let resources = &task.row.assignment.spec.resources;
        if task.key.framework == runs {
            add_slot(&mut occupancy, state, task);
        } else if task.key.framework == services {
            let instance = InstanceId::parse(task.key.task.as_str());
            let all = match instance.filter(|id| stays(state, *id)) {
                Some(id) => occupancy.held.entry(id).or_default(),
                None => &mut occupancy.free,
            };
            let _ = all.add(resources);
            // The executor of a pod ends with the last of its tasks.
            let host = task.row.assignment.host();
            let host = host.filter(|host| hosts.insert(host.clone()));
            if let Some(host) = host.and_then(|host| offers.task(&host)) {
                let _ = all.add(&host.assignment.spec.resources);
            }
        }
    }
    occupancy
}

fn stays(state: &State, instance: InstanceId) -> bool {
    let row = state.services.instance(instance);
    let placed = row.and_then(InstanceRow::placed);
    placed.is_some_and(|placed| placed.fate == Fate::Stays)
}

/// Adds the task of a run. It can be preempted only if the run has a priority.
fn add_slot(occupancy: &mut Occupancy<'_>, state: &State, task: TaskRef<'_>) {
    let resources = &task.row.assignment.spec.resources;
    if task.row.kill.is_some() {
        let _ = occupancy.free.add(resources);
        return;
    }
    let slot = Slot::of_task(&task.key.task);
    let run = slot.and_then(|slot| state.runs.run(slot.run));
    if let (Some(slot), Some(priority)) = (slot, run.and_then(|run| run.spec.priority)) {
        occupancy.runs.push((slot, priority, resources.clone()));
    }
}
