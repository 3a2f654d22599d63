//! System services (`kind = "everywhere"`): one index per matching agent.
//!
//! This file binds indexes to agents and records whether each can be started or replaced. It runs when a
//! deployment begins, and when the leader sees that the agents have changed. `rolling.rs` does the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Feature, FormatLevel, InstanceId, ServiceSpec};

use super::rolling::{Generation, Member, Progress};
use crate::fleet::Fleet;
use crate::placement::spread::Spread;
use crate::placement::{ANY_INSTANCE, Needs};
use crate::services::instances::indexes::{IndexRow, Readiness};
use crate::services::scheduling::stateful;
use crate::services::{Consequence, Context, ServiceRow, Services};

/// The minimum healthy count among `agents` agents. One instance may always stop, because an agent cannot
/// run the old and the new instance at once.
pub(super) fn minimum_healthy(spec: &ServiceSpec, agents: usize) -> u32 {
    let agents = u32::try_from(agents).unwrap_or(u32::MAX);
    if let Some(batch) = spec.trial.batch.filter(|_| spec.stops_whole_batch()) {
        return agents.saturating_sub(batch.of(agents).max(1));
    }
    let (least, _) = spec.upgrade.bounds(agents);
    least.min(agents.saturating_sub(1))
}

/// Whether an instance of `spec` could start on an agent once `replaced` has stopped.
pub(crate) fn has_room(
    fleet: &dyn Fleet,
    agent: AgentId,
    spec: &ServiceSpec,
    replaced: Option<InstanceId>,
) -> bool {
    fleet.is_schedulable(agent)
        && Needs::service(spec)
            .fit(&fleet.available(agent, replaced), ANY_INSTANCE)
            .is_some()
}

/// As [`has_room`] for a system service, which may have volumes on the agent or need a newer agent.
pub(super) fn can_start(
    fleet: &dyn Fleet,
    agent: AgentId,
    (service, spec): (u64, &ServiceSpec),
    replaced: Option<InstanceId>,
) -> bool {
    let (info, level) = (fleet.agent(agent), spec.task_level());
    // Release 0.2 ignores the agent's version here, so its definitions must too.
    if level.supports(Feature::Rules3)
        && info.is_some_and(|info| FormatLevel::of_agent(&info.version) < level)
    {
        return false;
    }
    info.filter(|_| spec.is_resident() && fleet.is_schedulable(agent))
        .and_then(|info| {
            stateful::can_return(info, &fleet.available(agent, replaced), service, spec)
        })
        .unwrap_or_else(|| has_room(fleet, agent, spec, replaced))
}

/// The wanted state of a system service.
#[derive(Debug, PartialEq, Eq)]
struct Layout {
    rows: BTreeMap<u32, IndexRow>,
    /// The number of agents that run an instance or should start one; at least 1 unless the service is suspended.
    instances: u32,
}

impl Services {
    /// The least number of available instances, and the greatest number of instances, during an update.
    pub fn update_bounds(&self, row: &ServiceRow) -> (u32, u32) {
        if self.hands_over_directories(row.number, &row.goal.spec) {
            return (0, row.goal.instances);
        }
        if row.goal.spec.kind != ServiceKind::Everywhere {
            return row.goal.bounds();
        }
        let rows = self.indexes.rows(row.number);
        let ready = rows.filter(|(_, row)| row.readiness() == Readiness::Ready);
        (minimum_healthy(&row.goal.spec, ready.count()), u32::MAX)
    }

    /// The system services that need [`ServicesCommand::SyncAgents`](crate::services::ServicesCommand::SyncAgents).
    pub fn outdated_system_services(&self, now: Context<'_>) -> Vec<u64> {
        if self.recovery.is_on_hold(*now) {
            return Vec::new();
        }
        let all = self.services().map(|(_, row)| row);
        let system = all.filter(|row| row.goal.spec.kind == ServiceKind::Everywhere);
        let outdated = system.filter(|row| {
            let stored = Layout {
                rows: self.indexes.rows(row.number).collect(),
                instances: row.goal.instances,
            };
            // An update passes over a disconnected agent, which can return before its layout is stored.
            let is_stalled = || {
                let members = self.members(row, now.time, now.level);
                !self.next_actions(row, &members, now).stop.is_empty()
            };
            self.layout(row, now) != stored || row.goal.former.is_some() && is_stalled()
        });
        outdated.map(|row| row.number).collect()
    }

    /// Matches these system services to the current agents.
    pub(crate) fn sync_all_agents(
        &mut self,
        services: Vec<u64>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        if now.bugs.has(shoal_api::Bug::IgnoreAgentChanges) {
            return;
        }
        for service in services {
            self.sync_agents(service, now, out);
            self.reconcile(service, now, out);
        }
    }

    /// Stores the layout of a system service, and stops the instances on agents outside it.
    pub(crate) fn sync_agents(
        &mut self,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let found = self
            .lookup(service)
            .filter(|_| !self.recovery.is_on_hold(*now));
        let Some((id, _)) = found.filter(|(_, row)| row.goal.spec.kind == ServiceKind::Everywhere)
        else {
            return;
        };
        let id = id.clone();
        self.assign_missing_indexes(service);
        let Some(layout) = self.numbered(service).map(|row| self.layout(row, now)) else {
            return;
        };
        self.indexes.replace(service, &layout.rows);
        let misplaced = self
            .instances
            .identified(service)
            .filter(|(_, instance, identity)| {
                let row = identity.and_then(|identity| layout.rows.get(&identity.index));
                let agent = row.and_then(|row| row.agent).map(AgentId::from);
                instance
                    .placed()
                    .is_some_and(|own| Some(own.agent) != agent)
            });
        let misplaced: Vec<InstanceId> = misplaced.map(|(id, ..)| id).collect();
        for instance in misplaced {
            self.stop(instance, out);
        }
        self.definitions.update(&id, |row| {
            row.goal.instances = layout.instances;
            let is_on = row.spec.kind == ServiceKind::Everywhere && row.spec.instances > 0;
            if is_on && layout.instances > 0 && row.spec.instances != layout.instances {
                Arc::make_mut(&mut row.spec).instances = layout.instances;
                if row.goal.spec.config == row.spec.config {
                    row.goal.spec = Arc::clone(&row.spec);
                }
            }
        });
    }

    fn layout(&self, row: &ServiceRow, now: Context<'_>) -> Layout {
        let mut layout = Layout {
            rows: BTreeMap::new(),
            instances: 0,
        };
        if row.goal.instances == 0 {
            return layout;
        }
        let members = self.members(row, now.time, now.level);
        let mut running: BTreeMap<AgentId, Member> = BTreeMap::new();
        for member in members
            .iter()
            .filter(|one| one.progress > Progress::Pending)
        {
            if let Some(agent) = member.agent {
                running.entry(agent).or_insert(*member);
            }
        }
        let stored = self.indexes.rows(row.number);
        let stored = stored.filter_map(|(index, row)| Some((AgentId::from(row.agent?), index)));
        let stored: BTreeMap<AgentId, u32> = stored.collect();
        let used = self.instances.identified(row.number);
        let used = used.filter_map(|(.., identity)| Some(identity?.index));
        let used: BTreeSet<u32> = used.chain(stored.values().copied()).collect();
        let volumes = self.volumes.volume_agents(row);
        let at_home: BTreeMap<AgentId, u32> = volumes
            .iter()
            .rev()
            .map(|(index, at)| (*at, *index))
            .collect();
        let mut free =
            (0..=u32::MAX).filter(|index| !used.contains(index) && !volumes.contains_key(index));
        // Agents that have an instance come first, so that UNIQUE and MAX_PER do not move it.
        let mut agents = now.fleet.agents();
        agents.sort_by_key(|id| (!running.contains_key(id), !stored.contains_key(id)));
        let mut matcher = Matcher::new(row, now.fleet);
        for agent in agents {
            let member = running.get(&agent);
            let Some(readiness) = matcher.readiness(agent, member) else {
                continue;
            };
            let own = member.map(|member| member.index).into_iter();
            let mut own = own.chain(
                [&stored, &at_home]
                    .into_iter()
                    .filter_map(|it| it.get(&agent).copied()),
            );
            let own = own.find(|index| {
                !layout.rows.contains_key(index) && volumes.get(index).is_none_or(|at| *at == agent)
            });
            let is_wanted = member.is_some() || readiness != Readiness::Frozen;
            let Some(index) = own.or_else(|| is_wanted.then(|| free.next())?) else {
                continue;
            };
            let row = IndexRow {
                agent: Some(agent.into()),
                readiness: readiness.into(),
            };
            layout.rows.insert(index, row);
            layout.instances += u32::from(is_wanted);
        }
        layout.instances = layout.instances.max(1);
        layout
    }

    /// Whether an update of a system service is done: every agent that can take the newest definition serves it,
    /// and at least one does.
    pub(super) fn is_system_reached(&self, row: &ServiceRow, now: Context<'_>) -> bool {
        let range = self.indexes.range_of(row);
        let (mut available, mut stopping) = (BTreeSet::new(), BTreeSet::new());
        for member in self.members(row, now.time, now.level) {
            let is_in_range = range.is_none_or(|range| range.contains(member.index));
            let is_newest = member.generation == Generation::Newest;
            if member.progress == Progress::Available && is_newest == is_in_range {
                available.insert(member.index);
            } else if member.progress == Progress::Stopping {
                stopping.insert(member.index);
            }
        }
        if row.goal.instances == 0 {
            return stopping.is_empty();
        }
        let mut rows = self.indexes.rows(row.number);
        !available.is_empty()
            && rows.all(|(index, row)| {
                row.readiness() != Readiness::Ready || available.contains(&index)
            })
    }
}

/// Evaluates the constraints of a system service for one agent after another.
struct Matcher<'a> {
    service: u64,
    spec: &'a ServiceSpec,
    fleet: &'a dyn Fleet,
    needs_host_pid: bool,
    platforms: crate::placement::Platforms,
    subnets: Option<crate::placement::Subnets>,
    newest: Spread<'a>,
    former: Option<Spread<'a>>,
}

impl<'a> Matcher<'a> {
    fn new(row: &'a ServiceRow, fleet: &'a dyn Fleet) -> Matcher<'a> {
        let spread = |spec: &'a ServiceSpec| Spread::new(&spec.task.constraints).in_fleet(fleet);
        Matcher {
            service: row.number,
            spec: &row.goal.spec,
            fleet,
            needs_host_pid: fleet.checks_host_pid() && row.goal.spec.needs_host_pid(),
            platforms: crate::placement::Platforms::of(Some(&row.goal.spec), None, fleet),
            subnets: row.goal.spec.private_networks().map(|_| fleet.subnets()),
            newest: spread(&row.goal.spec),
            former: row.goal.former.as_ref().map(|former| spread(&former.spec)),
        }
    }

    /// `None` if the agent must not run the service. `member` is its current instance.
    fn readiness(&mut self, agent: AgentId, member: Option<&Member>) -> Option<Readiness> {
        let info = self.fleet.agent(agent)?;
        let generation = member.map(|member| member.generation);
        let is_forbidden = (self.needs_host_pid && !info.permits_host_pid()
            || self.platforms.obstacle(info).is_some())
            && generation != Some(Generation::Newest);
        if is_forbidden || !self.newest.allows(info) {
            // The old instance stays until the update has succeeded, in case the new constraints are wrong.
            let matched = self.former.as_ref().is_some_and(|old| old.allows(info));
            let stays = matched && generation == Some(Generation::Former);
            return stays.then_some(Readiness::Frozen);
        }
        let is_schedulable = self.fleet.is_schedulable(agent);
        if is_schedulable || member.is_some() {
            self.newest.add_to_limits(info);
        }
        let replaced = member.map(|member| member.id);
        Some(if !is_schedulable {
            Readiness::Frozen
        } else if generation == Some(Generation::Newest)
            || self.subnets.as_ref().is_none_or(|it| it.allows(agent))
                && can_start(self.fleet, agent, (self.service, self.spec), replaced)
        {
            Readiness::Ready
        } else {
            Readiness::NoRoom
        })
    }
}
