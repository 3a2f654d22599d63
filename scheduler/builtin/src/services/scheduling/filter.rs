//! Builds the placement filter of a service from its instances.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, AgentInfo, Amount, InstanceId, Resources, ServiceId, ServiceSpec};

use super::stateful;
use crate::limits::BALANCE_WAIT;
use crate::placement::{ANY_INSTANCE, Affinity, Candidate, Cause, Filter, Needs, Obstacle, Target};
use crate::services::instances::is_inactive;
use crate::services::instances::table::IdentityRow;
use crate::services::launch::{Definition, Open};
use crate::services::volumes::resize::Resize;
use crate::services::{Context, Fate, InstanceRow, ServiceRow, Services, supports_level};

impl Services {
    /// The filter for the pending instances of a service that are to run `spec`.
    pub(crate) fn filter<'a>(
        &self,
        row: &ServiceRow,
        spec: &'a ServiceSpec,
        now: Context<'_>,
    ) -> Filter<'a> {
        let mut filter = Filter::new(Needs::service(spec), now.fleet, []);
        filter.is_system = row.goal.spec.kind == ServiceKind::Everywhere;
        filter.is_pinned = filter.is_system && self.indexes.active(row.number).next().is_some();
        self.find_affinities(&mut filter, row.number);
        if filter.is_system {
            let placed = self.instances_of(row.number);
            let placed = placed.filter_map(|(_, instance)| instance.placed());
            filter.occupied = placed.map(|placed| placed.agent).collect();
            for agent in now.fleet.agents() {
                if !filter.occupied.contains(&agent) && now.fleet.is_stopping(agent, row.number) {
                    filter.occupied.insert(agent);
                }
            }
        }
        let id = self.lookup(row.number).map(|(id, _)| id);
        if let Some(agent) = id.and_then(|id| self.directory_agent(id, spec, now.fleet)) {
            filter.stay_on(agent);
            // An instance that was unreachable may still run there.
            let mut placed = self.instances_of(row.number).filter_map(|it| it.1.placed());
            let is_pending = self.instances_of(row.number).any(|it| it.1.is_pending());
            if is_pending && placed.any(|it| it.agent == agent) {
                filter.occupied.insert(agent);
            }
        } else if let Some((path, why)) =
            id.and_then(|id| self.doubted_directory(id, spec, now.fleet))
        {
            filter.volumes.hold_back(path, why);
        }
        if let Some((name, why)) = self.doubted_seed(row.number, spec, now.fleet) {
            filter.volumes.hold_back(name, why);
        }
        if !filter.is_pinned {
            self.count_instances(&mut filter, row, now);
        }
        filter
    }

    fn find_affinities(&self, filter: &mut Filter<'_>, service: u64) {
        let mut by_index: BTreeMap<u32, Affinity> = BTreeMap::new();
        if filter.is_pinned {
            let rows = self.indexes.rows(service);
            let pins = rows.filter_map(|(index, row)| Some((index, row.agent?.into())));
            by_index.extend(pins.map(|(index, agent)| (index, Affinity::Only(agent))));
        }
        let source = self.volumes.carry_source(service);
        if let Some((source, agent)) = source.zip(self.volumes.carry_agent(service)) {
            by_index
                .entry(source.index)
                .or_insert(Affinity::Only(agent));
        }
        // A replacement is younger than the instance that it replaces, and so comes later.
        for (id, instance, identity) in self.instances.identified(service) {
            let Some(identity) = identity else { continue };
            match instance.placed() {
                Some(placed) if identity.is_migrating => {
                    let to = identity.destination.map(|to| Affinity::Only(to.into()));
                    by_index.insert(identity.index, to.unwrap_or(Affinity::Except(placed.agent)));
                }
                Some(_) => {}
                None => {
                    let affinity = by_index.get(&identity.index);
                    filter.affinities.extend(affinity.map(|own| (id, *own)));
                }
            }
        }
    }

    /// Counts the placed instances. Inactive and migrating ones do not count. Those that are stopping or have a
    /// replacement count for UNIQUE and MAX_PER but not for GROUP_BY or the ranking, so an update ends in balance.
    fn count_instances(&self, filter: &mut Filter<'_>, row: &ServiceRow, now: Context<'_>) {
        let is_counted = |(_, instance, identity): &(_, &InstanceRow, Option<IdentityRow>)| {
            let is_gone = |placed| is_inactive(placed, &row.goal.spec, now.time);
            !instance.placed().is_some_and(is_gone) && !identity.is_some_and(|own| own.is_migrating)
        };
        let all = Vec::from_iter(self.instances.identified(row.number).filter(is_counted));
        let holds_groups = filter.spread.has_groups() && self.instances.waits_for_balance(row, now);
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
                filter.add(agent, info);
                continue;
            }
            filter.spread.add_to_limits(info);
            if holds_groups && now.fleet.is_schedulable(agent) {
                filter.spread.add_empty_group(info);
            }
        }
    }

    /// The agents of a site service's site. An instance waits for an offer from the emptiest on which it fits.
    pub(super) fn awaited_agents<'a>(
        &self,
        row: &ServiceRow,
        spec: &ServiceSpec,
        now: Context<'a>,
    ) -> Vec<Target<'a>> {
        let is_system = row.goal.spec.kind == ServiceKind::Everywhere;
        let Some(policy) = spec
            .site()
            .filter(|_| !is_system && self.instances.waits_for_balance(row, now))
        else {
            return Vec::new();
        };
        let members = now.fleet.agents().into_iter().filter(|agent| {
            let site = now.fleet.agent(*agent).and_then(AgentInfo::site);
            site.as_ref() == Some(&policy.site) && now.fleet.is_schedulable(*agent)
        });
        members.filter_map(|it| Target::of(now.fleet, it)).collect()
    }

    /// A function that lists what keeps the service's next pending instance off an agent.
    pub fn diagnose<'a>(
        &self,
        row: &'a ServiceRow,
        now: Context<'_>,
    ) -> impl Fn(&Target<'_>) -> Vec<(Obstacle, Amount)> + use<'a> {
        let filter = self.filter(row, &row.goal.spec, now);
        let pinned = filter.pinned();
        let mut all = self.instances_of(row.number);
        let pending = all.find(|(_, one)| one.is_pending());
        let next = pending.map_or(ANY_INSTANCE, |(id, _)| id);
        let homes = stateful::pending_homes(self, row, next, now.fleet);
        let held_back = self.home_obstacle(row.number, &row.goal.spec, now.fleet);
        move |target| {
            if homes.is_empty() {
                if let Some(obstacle) = held_back(target.agent) {
                    return vec![(obstacle, Amount(0))];
                }
                let instance = pinned.get(&target.agent).copied().unwrap_or(next);
                return filter.check(instance, target).err().unwrap_or_default();
            }
            // An instance returns to its volumes regardless of its constraints, and has a reservation there.
            let Some(home) = homes.get(&target.agent) else {
                return vec![(Obstacle::VolumesElsewhere, Amount(0))];
            };
            if !supports_level(target.info, filter.needs.level) {
                return vec![(Obstacle::Outdated, Amount(0))];
            }
            if filter.needs.host_pid && !target.info.permits_host_pid() {
                return vec![(Obstacle::HostPid, Amount(0))];
            }
            if !filter.subnets.allows(target.agent) {
                return vec![(Obstacle::NoSubnet, Amount(0))];
            }
            if let Some(obstacle) = filter.volumes.obstacle(target.agent) {
                return vec![(obstacle, Amount(0))];
            }
            let resize = Resize::of(*home, &row.goal.spec, &target.info.resources, &target.free);
            let Some(Resize { growth, .. }) = resize else {
                return vec![(Obstacle::NoDisk, Amount(0))];
            };
            match target.free.contains(&growth) {
                true => Vec::new(),
                false => Needs::new(&growth, &[]).shortages(&target.info.resources, &target.free),
            }
        }
    }

    /// Makes a pending instance wait briefly for the agent of its companions or of its layer, if it fits there and is not
    /// `excluded`.
    pub(super) fn prefer(
        &self,
        (instance, definition): (InstanceId, Definition<'_>),
        filter: &mut Filter<'_>,
        open: &[Open<'_>],
        excluded: &[&BTreeSet<AgentId>],
        now: Context<'_>,
    ) {
        let Some((id, row)) = self.service_of(instance) else {
            return;
        };
        let (index, spec) = (definition.index, definition.spec);
        let layer = self
            .volumes
            .predecessor(instance.service, index, spec.config);
        let layer = layer.filter(|_| !spec.is_resident());
        let companions = self.companion_agents((id, spec), open, now.fleet);
        if layer.is_none() && companions.is_empty() {
            return;
        }
        let waits = (row.delay.until..row.delay.until + BALANCE_WAIT).contains(&now.time)
            || self.instances.waits_for_balance(row, now);
        let is_offered = |agent: &AgentId| {
            let mut own = open.iter().filter(|it| it.target.agent == *agent);
            own.any(|it| {
                it.is_open_to(&spec.holding.role) && filter.fit(instance, &it.target).is_some()
            })
        };
        let mut agents =
            Vec::from_iter(companions.into_iter().filter(|it| waits || is_offered(it)));
        if let Some(layer) = layer.filter(|_| waits) {
            // An older service that merely restarts keeps its agent and its files.
            let at = if self.is_older(id) { 0 } else { agents.len() };
            agents.insert(at, layer.agent.into());
        }
        let found = agents.into_iter().find(|agent| {
            excluded.iter().all(|it| !it.contains(agent))
                && now.fleet.is_schedulable(*agent)
                && Target::of(now.fleet, *agent)
                    .is_some_and(|it| filter.fit(instance, &it).is_some())
        });
        let affinity = found.map(|agent| (instance, Affinity::Only(agent)));
        filter.affinities.extend(affinity);
    }

    /// The agents that pending instances pass over, because a better one is `offered` or is about to be.
    pub(super) fn avoided_agents<'t>(
        &self,
        (row, definition): (&ServiceRow, Definition<'_>),
        filter: &Filter<'_>,
        offered: impl Iterator<Item = &'t Target<'t>>,
        now: Context<'_>,
    ) -> BTreeSet<AgentId> {
        let failures = self
            .failures
            .by_agent(row.number, definition.configured, now.time);
        if failures.0.values().all(|count| *count < 2) {
            return BTreeSet::new();
        }
        let fits = |it: &Target<'_>| filter.fit(ANY_INSTANCE, it).is_some();
        let waits = (row.delay.until..row.delay.until + BALANCE_WAIT).contains(&now.time)
            || self.instances.waits_for_balance(row, now);
        // An idle standby releases its resources during the wait, so an agent that is full now also counts.
        let has_standbys =
            row.goal.former.is_none() && definition.spec.site().is_some_and(|it| it.standby > 0);
        let awaited = waits.then(|| now.fleet.agents()).into_iter().flatten();
        let awaited = awaited
            .filter(|it| now.fleet.is_schedulable(*it))
            .filter_map(|it| Target::of(now.fleet, it));
        let awaited = awaited.filter(|it| {
            fits(it) || (has_standbys && filter.allows(ANY_INSTANCE, it.agent, it.info))
        });
        let all = offered
            .filter(|it| fits(it))
            .map(|it| it.agent)
            .chain(awaited.map(|it| it.agent));
        let mut avoided = BTreeSet::new();
        for other in all {
            avoided.extend(
                failures
                    .0
                    .keys()
                    .filter(|it| failures.is_worse(**it, other)),
            );
            if failures.on(other) == 0 {
                break;
            }
        }
        avoided
    }
}

/// The first cause that keeps a service's next instance off each of these agents, given what is free there.
pub fn obstacles<'a>(
    services: &Services,
    service: &ServiceId,
    free: impl IntoIterator<Item = (AgentId, &'a Resources)>,
    now: Context<'_>,
) -> Vec<Option<Cause>> {
    let Some(row) = services.service(service) else {
        return Vec::new();
    };
    let diagnose = services.diagnose(row, now);
    let causes = free.into_iter().map(|(agent, free)| {
        let (info, free) = (now.fleet.agent(agent)?, free.clone());
        Cause::of(&diagnose(&Target { agent, info, free }))
    });
    causes.collect()
}
