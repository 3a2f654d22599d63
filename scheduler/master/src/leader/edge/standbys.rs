//! Which agents of a site should hold the standbys of its services.
//!
//! Standbys are placed after the instances and replaced after an update, so a bad version never reaches them. A
//! standby that serves is left alone, unless its room or its volumes are needed: its agent returns it to idle.

use std::collections::BTreeSet;

use shoal_api::{AgentId, Resources, ServiceId, ServiceSpec, TaskKey, TaskState};
use shoal_builtin::Fleet;
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs, Search, Target};
use shoal_builtin::services::{AgentFailures, Fate, ServiceRow};
use shoal_offers::TaskRef;

use super::pins::{Changes, Missing};
use crate::leader::scans::Deadlines;
use crate::ledger::sites::Site;
use crate::ledger::state::State;
use crate::limits::{STANDBY_REMOVAL_DELAY, STANDBY_YIELD};

/// Adds the standbys of a site that are missing or surplus.
pub(super) fn compare(
    state: &State,
    site: &Site<'_>,
    deadlines: &mut Deadlines,
    changes: &mut Changes,
) {
    let is_wanted = |task: &TaskRef<'_>| {
        let own = task.row.assignment.spec.site_task();
        let row = own.and_then(|own| state.services.service(&own.service));
        row.is_some_and(|row| row.goal.instances > 0)
    };
    let unwanted = site.standbys.iter();
    let unwanted = unwanted.filter(|task| task.row.kill.is_none() && !is_wanted(task));
    changes.kill.extend(unwanted.map(|task| task.key.clone()));
    for (id, row) in &site.services {
        if row.goal.instances > 0 && !site.is_dark() && !state.services.sites.is_dark(row.number) {
            Service::new(state, site, id, row).compare(deadlines, changes);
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
    // Sidecars stop with their main container.
    let kept = site.standbys.iter();
    let kept = kept.filter(|task| task.row.kill.is_none() && !changes.kill.contains(task.key));
    let pods: BTreeSet<_> = kept.map(|task| task.row.assignment.host()).collect();
    let left = site.sidecars.iter();
    let left =
        left.filter(|task| task.row.kill.is_none() && !pods.contains(&task.row.assignment.host()));
    changes.kill.extend(left.map(|task| task.key.clone()));
}

/// Gives the connected members of a dark site a standby for each instance on the other members.
///
/// A site is dark while fewer than half of its members have a session. Masters cannot distinguish dead members from
/// members without an uplink, so the site's agents decide whether a standby takes over. Once the site is not dark,
/// these standbys are surplus.
///
/// Only services that may start on a minority qualify. Each call adds at most one standby for each, so that they share
/// scarce capacity.
pub(super) fn rescue(state: &State, site: &Site<'_>, changes: &mut Changes) {
    let is_connected = |agent: AgentId| {
        state
            .offers
            .agent(agent)
            .is_some_and(|row| row.is_connected())
    };
    for (id, row) in &site.services {
        let (goal, instances) = (&row.goal, || {
            state.services.instances_of(row.number).map(|(_, one)| one)
        });
        // An update that waits for the site has not proved itself there.
        let oldest = instances()
            .filter(|one| one.placed().is_some())
            .map(|one| one.configured)
            .min();
        let spec = goal.definition(oldest.unwrap_or(goal.configured));
        let mut service = Service {
            spec,
            ..Service::new(state, site, id, row)
        };
        service.instances.retain(|agent| is_connected(*agent));
        let held = Vec::from_iter(
            service
                .standbys
                .iter()
                .map(agent_of)
                .filter(|agent| is_connected(*agent)),
        );
        let pending = instances().filter(|one| one.placed().is_none()).count();
        if service.instances.len() + pending + held.len() < goal.instances as usize
            && spec.site().is_some()
            && spec.may_start_on_minority()
            && goal.spec.may_start_on_minority()
            && let Some(agent) = service.best_agent(&held)
        {
            let pin = Missing::Standby {
                service: row.number,
                config: spec.config,
                index: goal.instances + site.standbys_of(id).count() as u32,
            };
            changes.launch.push((agent, spec.holding.role.clone(), pin));
        }
    }
}

fn wanted(spec: &ServiceSpec) -> usize {
    spec.site().map_or(0, |policy| policy.standby) as usize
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
    id: &'a ServiceId,
    row: &'a ServiceRow,
    /// The agent of each reachable instance.
    instances: Vec<AgentId>,
    /// The standbys on reachable agents.
    standbys: Vec<TaskRef<'a>>,
    /// The definition of new standbys.
    spec: &'a ServiceSpec,
    failures: AgentFailures,
}

impl<'a> Service<'a> {
    fn new(state: &'a State, site: &'a Site<'a>, id: &'a ServiceId, row: &'a ServiceRow) -> Self {
        let placed = state.services.instances_of(row.number);
        let placed = placed.filter_map(|(_, one)| one.placed());
        let placed = placed.filter(|one| one.fate == Fate::Stays && one.lost.is_none());
        let standbys = site.standbys_of(id);
        let standbys = standbys.filter(|task| task.row.unreachable_since.is_none());
        Service {
            state,
            site,
            id,
            row,
            instances: placed.map(|one| one.agent).collect(),
            standbys: standbys.collect(),
            spec: &row.goal.spec,
            failures: state.services.failures.by_agent(
                row.number,
                row.goal.configured,
                state.charter.time(),
            ),
        }
    }

    fn compare(&self, deadlines: &mut Deadlines, changes: &mut Changes) {
        let (services, goal) = (&self.state.services, &self.row.goal);
        let blocking = self.blocking_a_transfer();
        if !blocking.is_empty() {
            return changes.kill.extend(blocking);
        }
        let instances = services.instances_of(self.row.number);
        if let Some(since) = instances.filter_map(|(_, one)| one.waits_since()).min() {
            let has_waited = deadlines.has_elapsed(since, STANDBY_YIELD);
            let in_the_way = self.in_the_way().filter(|_| has_waited);
            changes.kill.extend(in_the_way.map(|task| task.key.clone()));
            return;
        }
        if goal.former.is_some() {
            return;
        }
        let wanted = self.wanted(deadlines);
        let (kept, mut surplus) = self.sort(wanted);
        let mut taken: Vec<AgentId> = kept.iter().map(agent_of).collect();
        let mut is_complete = kept
            .iter()
            .flat_map(|one| self.containers(*one))
            .all(|one| one.row.reported != TaskState::Staging);
        while taken.len() < wanted {
            let Some(agent) = self.best_agent(&taken) else {
                if taken.len() < self::wanted(self.spec) {
                    self.reclaim_ports(&taken, changes);
                }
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
        surplus.retain(|task| {
            is_complete && self.is_known_idle(task) && !self.was_just_reduced(deadlines)
        });
        changes
            .kill
            .extend(surplus.iter().map(|one| one.key.clone()));
    }

    /// A service with snapshots gets a standby without asking, so that root can restore it in a dark site. That one gives
    /// way to every instance that waits for room.
    fn wanted(&self, deadlines: &mut Deadlines) -> usize {
        let (services, declared) = (&self.state.services, wanted(self.spec));
        let Some(subject) = self.state.restorable_volume(self.site, self.row) else {
            let directory = services.directory_agent(self.id, self.spec, &self.state.fleet());
            return if self.spec.has_volumes() || directory.is_some() {
                0
            } else {
                declared
            };
        };
        let due = self
            .site
            .services
            .iter()
            .filter(|(_, row)| row.delay.until <= self.state.charter.time());
        let instances = due.flat_map(|(_, row)| services.instances_of(row.number));
        let since = instances.filter_map(|(_, one)| one.waits_since()).min();
        let has_room = since.is_none_or(|it| !deadlines.has_elapsed(it, STANDBY_YIELD));
        declared.max(usize::from(
            has_room && services.volumes.transfers.has_snapshots(&subject),
        ))
    }

    /// After a failover, a standby holds the current copy until it is replaced. A move stops only instances.
    fn blocking_a_transfer(&self) -> Vec<TaskKey> {
        let source = self.volume_agent();
        let beside = self
            .standbys
            .iter()
            .filter(|it| source == Some(agent_of(it)));
        let blocking = beside.filter(|task| {
            let blockers = self.state.transfer_blockers();
            self.containers(**task).any(|it| blockers.contains(it.key))
        });
        blocking.map(|it| it.key.clone()).collect()
    }

    /// The agent that has the service's named volumes.
    fn volume_agent(&self) -> Option<AgentId> {
        let first = self.spec.named_volumes().next()?;
        Some(self.state.services.volumes.named.get(&first.name)?.agent)
    }

    /// Whether a standby has served, and another agent has taken over since. Its copy is released only after it has ended.
    fn has_superseded_copy(&self, task: &TaskRef<'a>) -> bool {
        let all = self.state.services.volumes.transfers.superseded();
        let mut volumes = all
            .filter(|it| it.0 == agent_of(task))
            .flat_map(|it| it.2.volumes());
        volumes.any(|volume| {
            let mut used = self
                .containers(*task)
                .flat_map(|it| it.row.assignment.spec.volume_terms());
            used.any(|it| it == volume.terms)
        })
    }

    /// Frees the fixed ports of one more standby.
    fn reclaim_ports(&self, standbys: &[AgentId], changes: &mut Changes) {
        let filter = self.filter(standbys);
        let members = Vec::from_iter(self.site.members.iter().map(|(agent, _)| *agent));
        let obstacles = |it: &Target<'_>| filter.check(ANY_INSTANCE, it).err().unwrap_or_default();
        super::ports::reclaim(self.state, &members, obstacles, changes);
    }

    /// A disconnected agent may have started its standby since its last report.
    fn is_known_idle(&self, task: &TaskRef<'_>) -> bool {
        let agent = self.state.offers.agent(agent_of(task));
        !is_serving(task) && agent.is_some_and(|row| row.is_connected())
    }

    /// Whether `standby` was lowered so recently that the report of an earlier takeover may still arrive.
    fn was_just_reduced(&self, deadlines: &mut Deadlines) -> bool {
        let versions = || self.state.services.versions(self.id);
        versions()
            .zip(versions().skip(1))
            .any(|((_, old), (at, new))| {
                wanted(&new.spec) < wanted(&old.spec)
                    && !deadlines.has_elapsed(at, STANDBY_REMOVAL_DELAY)
            })
    }

    /// A standby and its sidecars.
    fn containers(&self, main: TaskRef<'a>) -> impl Iterator<Item = TaskRef<'a>> {
        let (pod, all) = (
            main.row.assignment.host(),
            self.site.sidecars.iter().copied(),
        );
        all.filter(move |task| task.row.assignment.host() == pod)
            .chain([main])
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
            let is_misplaced = (has_empty && is_beside(&task) && !is_serving(&task))
                || self.volume_agent() == Some(agent_of(&task))
                || self.has_superseded_copy(&task);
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
        let fleet = self.state.fleet();
        let members = self.site.members.iter().map(|(agent, _)| *agent);
        let members = members
            .filter(|agent| fleet.is_schedulable(*agent) && self.volume_agent() != Some(*agent));
        let mut all: Vec<_> = members.filter_map(|it| Target::of(&fleet, it)).collect();
        all.sort_by_key(|it| self.failures.on(it.agent));
        let found =
            Search::new(&all).find(&all, &mut self.filter(standbys), ANY_INSTANCE, |_, _| true);
        found.map(|(at, _)| all[at].agent)
    }

    /// The service's filter. Its constraints count `standbys` too.
    fn filter(&self, standbys: &[AgentId]) -> Filter<'a> {
        let placed = self.instances.iter().chain(standbys).copied();
        let mut needs = Needs::service(self.spec);
        // A standby has its own directories.
        needs.volumes.clear();
        Filter::new(needs, &self.state.fleet(), placed)
    }

    /// Whether one more instance fits on an agent once `freed` is free.
    fn fits(&self, agent: AgentId, freed: &Resources) -> bool {
        let (fleet, filter) = (self.state.fleet(), self.filter(&[]));
        let target = Target::of(&fleet, agent).filter(|_| {
            fleet.is_schedulable(agent) && self.volume_agent().is_none_or(|it| it == agent)
        });
        target.is_some_and(|mut it| {
            it.free.add(freed).is_ok() && filter.fit(ANY_INSTANCE, &it).is_some()
        })
    }

    /// An idle standby whose room a pending instance needs, because it fits nowhere else or keeps failing there. After a
    /// failover the serving one gives way too, because the instance can run only on its agent.
    fn in_the_way(&self) -> Option<&TaskRef<'a>> {
        let members = self.site.members.iter().map(|(agent, _)| *agent);
        let open = Vec::from_iter(members.filter(|agent| self.fits(*agent, &Resources::new())));
        // A failing update must not displace the standbys of the last good version.
        let is_better = |task: &&TaskRef<'a>| {
            open.iter().all(|agent| {
                self.row.goal.former.is_none() && self.failures.is_worse(*agent, agent_of(task))
            })
        };
        self.standbys.iter().filter(is_better).find(|task| {
            let executor = task
                .row
                .assignment
                .host()
                .and_then(|key| self.state.offers.task(&key));
            let rows = self.containers(**task).map(|one| one.row).chain(executor);
            let held = rows.flat_map(|row| row.assignment.spec.resources.iter().cloned());
            (!is_serving(task) || self.spec.has_volumes())
                && Resources::from_list(held).is_ok_and(|held| self.fits(agent_of(task), &held))
        })
    }
}
