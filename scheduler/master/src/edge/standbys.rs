//! Which agents of a site should hold the standbys of its services.
//!
//! Standbys are placed after the instances and replaced after an update, so a bad version never reaches them. A
//! standby that serves is left alone: its agent returns it to idle.

use std::collections::BTreeSet;

use shoal_api::{AgentId, FormatLevel, Resources, ServiceId, TaskState, Timestamp};
use shoal_builtin::services::{Fate, ServiceRow, feasibility};
use shoal_builtin::{Fleet, Spread};
use shoal_offers::TaskRef;

use super::Site;
use super::pins::{Changes, Missing};
use crate::limits::STANDBY_YIELD;
use crate::state::State;

/// Adds the standbys of a site that are missing or surplus.
pub(super) fn compare(state: &State, site: &Site<'_>, wall: Timestamp, changes: &mut Changes) {
    let is_wanted = |task: &TaskRef<'_>| {
        let own = task.row.assignment.spec.site_task();
        let row = own.and_then(|own| state.services.service(&own.service));
        row.is_some_and(|row| row.goal.instances > 0)
    };
    let unwanted = site.standbys.iter();
    let unwanted = unwanted.filter(|task| task.row.kill.is_none() && !is_wanted(task));
    changes.kill.extend(unwanted.map(|task| task.key.clone()));
    for (id, row) in &site.services {
        if row.goal.instances > 0 && !site.is_dark() && !state.services.is_dark(row.number) {
            Service::new(state, site, id, row).compare(wall, changes);
        }
    }
    // A service may have moved to another site, or may no longer declare one.
    let is_foreign = |task: &&TaskRef<'_>| {
        let own = task.row.assignment.spec.site_task();
        let mut services = site.services.iter();
        !services.any(|(id, _)| own.is_some_and(|own| own.service == **id))
    };
    let foreign = site.standbys.iter().filter(is_foreign);
    let foreign = foreign.filter(|task| is_wanted(task) && task.row.kill.is_none());
    changes.kill.extend(foreign.map(|task| task.key.clone()));
}

fn agent_of(task: &TaskRef<'_>) -> AgentId {
    task.row.assignment.agent
}

fn is_serving(task: &TaskRef<'_>) -> bool {
    task.row.reported == TaskState::Running
}

/// One service of a site.
struct Service<'a> {
    state: &'a State,
    site: &'a Site<'a>,
    row: &'a ServiceRow,
    /// The agent of each reachable instance.
    instances: Vec<AgentId>,
    /// The standbys on reachable agents.
    standbys: Vec<TaskRef<'a>>,
}

impl<'a> Service<'a> {
    fn new(state: &'a State, site: &'a Site<'a>, id: &ServiceId, row: &'a ServiceRow) -> Self {
        let placed = state.services.instances_of(row.number);
        let placed = placed.filter_map(|(_, one)| one.placed());
        let placed = placed.filter(|one| one.fate == Fate::Stays && one.lost.is_none());
        let standbys = site.standbys_of(id);
        let standbys = standbys.filter(|task| task.row.unreachable_since.is_none());
        Service {
            state,
            site,
            row,
            instances: placed.map(|one| one.agent).collect(),
            standbys: standbys.collect(),
        }
    }

    fn compare(&self, wall: Timestamp, changes: &mut Changes) {
        let (services, goal) = (&self.state.services, &self.row.goal);
        let instances = services.instances_of(self.row.number);
        if let Some(since) = instances.filter_map(|(_, one)| one.waits_since()).min() {
            let has_waited = shoal_builtin::has_elapsed(since, STANDBY_YIELD, wall);
            let in_the_way = self.in_the_way().filter(|_| has_waited);
            changes.kill.extend(in_the_way.map(|task| task.key.clone()));
            return;
        }
        if goal.former.is_some() {
            return;
        }
        let wanted = goal.spec.site().map_or(0, |policy| policy.standby) as usize;
        let (kept, mut surplus) = self.sort(wanted);
        let mut taken: Vec<AgentId> = kept.iter().map(agent_of).collect();
        let mut is_complete = kept
            .iter()
            .all(|one| one.row.reported != TaskState::Staging);
        while taken.len() < wanted {
            let Some(agent) = self.best_agent(&taken) else {
                break;
            };
            let pin = Missing::Standby {
                service: self.row.number,
                config: goal.spec.config,
                index: goal.instances + taken.len() as u32,
            };
            (changes.launch).push((agent, goal.spec.holding.role.clone(), pin));
            taken.push(agent);
            is_complete = false;
        }
        // Successors come first. Those that fit nowhere get the room of their predecessors.
        surplus.retain(|task| is_complete && !is_serving(task));
        changes
            .kill
            .extend(surplus.iter().map(|one| one.key.clone()));
    }

    /// The standbys to keep, and the others: outdated, too many, or beside an instance although an agent is empty.
    fn sort(&self, wanted: usize) -> (Vec<TaskRef<'a>>, Vec<TaskRef<'a>>) {
        let mut all = self.standbys.clone();
        let is_beside = |task: &TaskRef<'_>| self.instances.contains(&agent_of(task));
        all.sort_by_key(|task| (!is_serving(task), is_beside(task), task.key.launch));
        let everywhere: Vec<AgentId> = all.iter().map(agent_of).collect();
        let empty = self.best_agent(&everywhere);
        let has_empty = empty.is_some_and(|agent| self.load(agent, &everywhere) == 0);
        let (mut kept, mut surplus) = (Vec::new(), Vec::new());
        for task in all {
            let own = task.row.assignment.spec.site_task();
            let is_current = own.is_some_and(|own| own.configured == self.row.goal.configured);
            let is_misplaced = has_empty && is_beside(&task) && !is_serving(&task);
            match is_current && !is_misplaced && kept.len() < wanted {
                true => kept.push(task),
                false => surplus.push(task),
            }
        }
        (kept, surplus)
    }

    /// The number of instances and of `standbys` on an agent.
    fn load(&self, agent: AgentId, standbys: &[AgentId]) -> usize {
        let all = self.instances.iter().chain(standbys);
        all.filter(|own| **own == agent).count()
    }

    /// The member with the fewest tasks of the service on which one more standby fits.
    fn best_agent(&self, standbys: &[AgentId]) -> Option<AgentId> {
        let members = self.site.members.iter().map(|(agent, _)| *agent);
        let fitting = members.filter(|agent| self.fits(*agent, standbys, &Resources::new()));
        fitting.min_by_key(|agent| self.load(*agent, standbys))
    }

    /// Whether one more task of the service fits on an agent once `freed` is free. Constraints count `standbys` too.
    fn fits(&self, agent: AgentId, standbys: &[AgentId], freed: &Resources) -> bool {
        let (fleet, spec) = (self.state.fleet(), &self.row.goal.spec);
        let others = self.instances.iter().chain(standbys);
        let others = others.filter_map(|agent| fleet.agent(*agent));
        let spread = Spread::new(&spec.task.constraints, others).in_region(fleet.home_region());
        let is_allowed = fleet.agent(agent).is_some_and(|info| {
            spread.allows(info) && FormatLevel::of_agent(&info.version) > FormatLevel::FIRST
        });
        if !is_allowed || !fleet.is_schedulable(agent) {
            return false;
        }
        let mut free = fleet.available(agent, None);
        free.add(freed).is_ok() && feasibility::claim(&free, spec).is_some()
    }

    /// An idle standby whose room a pending instance needs.
    fn in_the_way(&self) -> Option<&TaskRef<'a>> {
        let members: BTreeSet<AgentId> = self.site.members.iter().map(|(id, _)| *id).collect();
        let has_room = |agent: &AgentId| self.fits(*agent, &[], &Resources::new());
        if members.iter().any(has_room) {
            return None;
        }
        self.standbys.iter().find(|task| {
            !is_serving(task) && self.fits(agent_of(task), &[], &task.row.assignment.spec.resources)
        })
    }
}
