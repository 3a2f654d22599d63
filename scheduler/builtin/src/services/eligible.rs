//! Which agents a pending instance may be placed on, apart from their resources.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, AgentInfo, FormatLevel, InstanceId, ServiceSpec};

use super::index::IdentityRow;
use super::settle::is_inactive;
use super::system::has_room;
use super::{Context, Fate, InstanceRow, ServiceRow, Services};
use crate::limits::BALANCE_WAIT;
use crate::spread::Spread;

/// A restriction of one instance, in addition to the constraints of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Affinity {
    /// The agent of a system service's index, or the destination of a migration.
    Only(AgentId),
    /// The agent that a migration leaves.
    Except(AgentId),
}

/// The placement rules for the pending instances of one service.
pub(super) struct Eligibility<'a> {
    spread: Spread<'a>,
    affinities: BTreeMap<InstanceId, Affinity>,
    is_system: bool,
    /// Whether each instance has its own agent. `system.rs` has then applied UNIQUE and MAX_PER already.
    is_pinned: bool,
    /// The agents that hold an instance of a system service.
    occupied: BTreeSet<AgentId>,
    task_level: FormatLevel,
    /// Of a site service: the agents that have room for an instance, each with its number of instances. The emptiest
    /// get the next ones. The preference lapses after [`BALANCE_WAIT`].
    site_loads: BTreeMap<AgentId, (&'a AgentInfo, u32)>,
}

/// Whether an agent is new enough for tasks of this [level](ServiceSpec::task_level).
pub(crate) fn supports_level(info: &AgentInfo, level: FormatLevel) -> bool {
    level == FormatLevel::FIRST || FormatLevel::of_agent(&info.version) >= level
}

impl<'a> Eligibility<'a> {
    pub(super) fn new(
        services: &Services,
        row: &ServiceRow,
        spec: &'a ServiceSpec,
        now: Context<'a>,
    ) -> Eligibility<'a> {
        let is_system = row.goal.spec.kind == ServiceKind::Everywhere;
        let mut rules = Eligibility {
            spread: Spread::new(&spec.task.constraints, []).in_region(now.fleet.home_region()),
            affinities: BTreeMap::new(),
            is_system,
            is_pinned: is_system && services.indexes_of(row.number).next().is_some(),
            occupied: BTreeSet::new(),
            task_level: spec.task_level(),
            site_loads: BTreeMap::new(),
        };
        rules.find_affinities(services, row.number);
        if is_system {
            let placed = services.instances_of(row.number);
            let placed = placed.filter_map(|(_, instance)| instance.placed());
            rules.occupied = placed.map(|placed| placed.agent).collect();
            for agent in now.fleet.agents() {
                if !rules.occupied.contains(&agent) && now.fleet.is_stopping(agent, row.number) {
                    rules.occupied.insert(agent);
                }
            }
        }
        if let Some(policy) = spec.site().filter(|_| !is_system && !spec.is_resident()) {
            let members = now.fleet.agents().into_iter().filter_map(|agent| {
                let info = now.fleet.agent(agent)?;
                let is_open = info.site().as_ref() == Some(&policy.site)
                    && supports_level(info, rules.task_level)
                    && has_room(now.fleet, agent, spec, None);
                is_open.then_some((agent, (info, 0)))
            });
            rules.site_loads = members.collect();
        }
        if !rules.is_pinned && !spec.task.constraints.is_empty() {
            rules.count_instances(services, row, now);
        }
        rules
    }

    fn find_affinities(&mut self, services: &Services, service: u64) {
        let mut by_index: BTreeMap<u32, Affinity> = BTreeMap::new();
        if self.is_pinned {
            let rows = services.index_rows(service);
            let pins = rows.filter_map(|(index, row)| Some((index, row.agent?.into())));
            by_index.extend(pins.map(|(index, agent)| (index, Affinity::Only(agent))));
        }
        // A replacement is younger than the instance that it replaces, and so comes later.
        for (id, instance, identity) in services.identified(service) {
            let Some(identity) = identity else { continue };
            match instance.placed() {
                Some(placed) if identity.is_migrating => {
                    let to = identity.destination.map(|to| Affinity::Only(to.into()));
                    by_index.insert(identity.index, to.unwrap_or(Affinity::Except(placed.agent)));
                }
                Some(_) => {}
                None => {
                    let affinity = by_index.get(&identity.index);
                    self.affinities.extend(affinity.map(|own| (id, *own)));
                }
            }
        }
    }

    /// Counts the placed instances. Inactive and migrating ones do not count. Those that are stopping or have a
    /// replacement count for UNIQUE and MAX_PER but not for GROUP_BY, so an update ends in balance.
    fn count_instances(&mut self, services: &Services, row: &ServiceRow, now: Context<'_>) {
        let is_counted = |(_, instance, identity): &(_, &InstanceRow, Option<IdentityRow>)| {
            let is_gone = |placed| is_inactive(placed, &row.goal.spec, now.time);
            !instance.placed().is_some_and(is_gone) && !identity.is_some_and(|own| own.is_migrating)
        };
        let all: Vec<_> = services.identified(row.number).filter(is_counted).collect();
        let since = all.iter().filter_map(|(_, one, _)| one.waits_since()).min();
        let holds_groups = !since.is_some_and(|it| crate::has_elapsed(it, BALANCE_WAIT, now.wall));
        if !holds_groups {
            self.site_loads.clear();
        }
        let mut seen = BTreeSet::new();
        for (_, instance, identity) in all.into_iter().rev() {
            let placed = instance.placed();
            let stays = placed.is_none_or(|placed| placed.fate == Fate::Stays);
            let is_final = stays && identity.is_none_or(|own| seen.insert(own.index));
            let Some(agent) = placed.map(|placed| placed.agent) else {
                continue;
            };
            let Some(info) = now.fleet.agent(agent) else {
                continue;
            };
            if is_final {
                self.spread.add(info);
                self.site_loads
                    .entry(agent)
                    .and_modify(|(_, load)| *load += 1);
                continue;
            }
            self.spread.add_to_limits(info);
            if holds_groups && now.fleet.is_schedulable(agent) {
                self.spread.add_empty_group(info);
            }
        }
    }

    pub(super) fn into_spread(self) -> Spread<'a> {
        self.spread
    }

    pub(super) fn affinity(&self, instance: InstanceId) -> Option<Affinity> {
        self.affinities.get(&instance).copied()
    }

    /// The pending instance that may run only on this agent.
    pub(super) fn pinned(&self) -> BTreeMap<AgentId, InstanceId> {
        let all = self.affinities.iter();
        let pinned = all.filter_map(|(instance, affinity)| match affinity {
            Affinity::Only(agent) => Some((*agent, *instance)),
            Affinity::Except(_) => None,
        });
        pinned.collect()
    }

    pub(super) fn allows(&self, instance: InstanceId, agent: AgentId, info: &AgentInfo) -> bool {
        if !supports_level(info, self.task_level) {
            return false;
        }
        let is_allowed = match self.affinity(instance) {
            // A rebalance has chosen the group, and its moves may run in any order.
            Some(Affinity::Only(own)) if !self.is_system => {
                return own == agent && self.spread.allows_unbalanced(info);
            }
            Some(Affinity::Only(own)) => own == agent,
            Some(Affinity::Except(own)) => own != agent,
            None => !self.is_pinned,
        };
        is_allowed && !self.occupied.contains(&agent) && self.spread.allows(info)
    }

    /// Whether an instance of a site service should wait for an offer of an agent that has fewer of them.
    pub(super) fn is_crowded(&self, instance: InstanceId, agent: AgentId) -> bool {
        let own = self.site_loads.get(&agent).map_or(0, |(_, load)| *load);
        let mut others = self.site_loads.iter();
        others.any(|(other, (info, load))| *load < own && self.allows(instance, *other, info))
    }

    /// Whether an agent belongs to a GROUP_BY group that has no instance yet.
    pub(super) fn is_in_empty_group(&self, info: &AgentInfo) -> bool {
        self.spread.is_in_empty_group(info)
    }

    /// Records a placement.
    pub(super) fn add(&mut self, agent: AgentId, info: &AgentInfo) {
        if self.is_system {
            self.occupied.insert(agent);
        }
        self.site_loads
            .entry(agent)
            .and_modify(|(_, load)| *load += 1);
        if !self.is_pinned {
            self.spread.add(info);
        }
    }
}
