//! Keeps a single instance with its host directories, and the *companions* of a service on one agent. Writes nothing.
//!
//! Companions are services of one group that stay on overlapping directories, or that share the host's network in one
//! Compose project. A directory is a rule; a companion's agent is only a preference.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::host_paths::overlap;
use shoal_api::task::Demand;
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec};

use super::planner::planned;
use crate::fleet::Fleet;
use crate::placement::VolumeState;
use crate::placement::spread::Spread;
use crate::services::counters::Counter;
use crate::services::definitions::has_native_format;
use crate::services::launch::Open;
use crate::services::transfers::Subject;
use crate::services::volumes::directories::{Keys, Location, is_single};
use crate::services::{Fate, ServiceRow, Services};

impl Services {
    /// Whether it matters where the host directories of a definition are. `stay_on_agent = false` says that it does not.
    pub fn tracks_directories(spec: &ServiceSpec) -> bool {
        Keys::of(spec).stay_on_agent != Some(false)
    }

    /// Whether a definition is a single-instance Compose service in the host's network, whatever `colocate` says.
    pub fn shares_loopback(spec: &ServiceSpec) -> bool {
        loopback_keys(spec).is_some()
    }

    /// Whether a service would stay on its agent once it has started on a local host directory. It need not exist.
    pub fn stays_on_agent(&self, id: &ServiceId, spec: &ServiceSpec, fleet: &dyn Fleet) -> bool {
        fleet.has_host_directories() && self.wants_to_stay(id, spec)
    }

    fn wants_to_stay(&self, id: &ServiceId, spec: &ServiceSpec) -> bool {
        is_single(spec) && !spec.host_directories().is_empty() && {
            let keys = Keys::of(spec);
            let is_default = match self.counters.get(Counter::StaysByDefault) {
                0 => keys.project.is_some() && !self.is_older(id),
                // A native file with `standby` asks for a takeover by another agent.
                _ => {
                    let has_standby = spec.site().is_some_and(|it| it.standby > 0);
                    has_native_format(spec) && (keys.project.is_some() || !has_standby)
                }
            };
            keys.stay_on_agent.unwrap_or(is_default)
        }
    }

    /// Whether a service was created before the ledger recorded host directories.
    pub(super) fn is_older(&self, id: &ServiceId) -> bool {
        let last = self.counters.get(Counter::LastOlderService);
        self.service(id).is_some_and(|row| row.number <= last)
    }

    /// Whether the replacement of a service's instance uses the same directories, and so must not run beside it.
    pub(crate) fn hands_over_directories(&self, service: u64, spec: &ServiceSpec) -> bool {
        let id = self.lookup(service).map(|(id, _)| id);
        id.is_some_and(|id| self.own_location(id).is_some() && self.wants_to_stay(id, spec))
    }

    /// The only agent on which a service may start because of its host directories. The service need not exist.
    pub fn directory_agent(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<AgentId> {
        if !self.stays_on_agent(id, spec, fleet) {
            return None;
        }
        let location = (self.own_location(id)).or_else(|| self.shared_location(id, spec, fleet));
        // An agent that is down for maintenance has no description.
        let agent = location.map(Location::agent).filter(|agent| {
            let mut paths = spec.host_directories().into_iter();
            (fleet.agent(*agent)).is_none_or(|info| paths.any(|it| info.is_local_path(it)))
        })?;
        // Volumes on another agent take precedence, because the instance could otherwise start nowhere.
        let mut others = self.volume_agents_of(id, spec);
        others.all(|it| it == agent).then_some(agent)
    }

    /// A host directory that a service may have left on an agent since a restored backup, and why that is unknown.
    pub(crate) fn doubted_directory<'a>(
        &self,
        id: &ServiceId,
        spec: &'a ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<(&'a str, VolumeState)> {
        let recovery = fleet.recovery()?;
        if self.own_location(id).is_some() || !self.stays_on_agent(id, spec, fleet) {
            return None;
        }
        let is_local = |path: &&str| {
            let mut all = fleet.agents().into_iter();
            all.any(|it| fleet.agent(it).is_some_and(|it| it.is_local_path(path)))
        };
        let path = spec.host_directories().into_iter().find(is_local)?;
        let spread = Spread::new(&spec.task.constraints).in_fleet(fleet);
        Some((path, recovery.doubt(path, &spread, fleet)?))
    }

    /// Whether a placed instance cannot leave its agent because of its host directories.
    pub fn is_tied_by_directories(&self, instance: InstanceId, fleet: &dyn Fleet) -> bool {
        let found = self
            .service_of(instance)
            .zip(self.instances.placed(instance));
        found.is_some_and(|((id, row), placed)| {
            self.directory_agent(id, &row.goal.spec, fleet) == Some(placed.agent)
        })
    }

    /// Whether an agent has volumes, host directories or files to carry over that tie the service's instances to it.
    pub(crate) fn has_data_on(&self, row: &ServiceRow, agent: AgentId, fleet: &dyn Fleet) -> bool {
        let spec = &row.goal.spec;
        self.lookup(row.number).is_some_and(|(id, _)| {
            self.volume_agents_of(id, spec).any(|it| it == agent)
                || self.directory_agent(id, spec, fleet) == Some(agent)
                || self.volumes.carry_agent(row.number) == Some(agent)
        })
    }

    fn own_location(&self, id: &ServiceId) -> Option<&Location> {
        self.volumes.directories.of(id).next().map(|(_, it)| it)
    }

    /// The location of an overlapping directory of another single-instance service. Existing services come first.
    fn shared_location(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<&Location> {
        let paths = spec.host_directories();
        let spread = Spread::new(&spec.task.constraints).in_fleet(fleet);
        let mut found = None;
        for (other, location) in self.volumes.directories.beside(id) {
            let is_shared =
                (location.paths.iter()).any(|it| paths.iter().any(|own| overlap(own, it)));
            if !is_shared || (fleet.agent(location.agent())).is_some_and(|it| !spread.allows(it)) {
                continue;
            }
            match self.service(other).map(|row| &row.spec) {
                None => found = found.or(Some(location)),
                Some(spec) if is_single(spec) && Services::tracks_directories(spec) => {
                    return Some(location);
                }
                Some(_) => {}
            }
        }
        found
    }

    /// The agents that have the named and the sized volumes of a definition.
    fn volume_agents_of(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
    ) -> impl Iterator<Item = AgentId> {
        let named = spec.named_volumes();
        let named = named.filter_map(|it| Some(self.volumes.named.get(&it.name)?.agent));
        let row = self.service(id).filter(|_| spec.is_resident());
        let homes = (row.into_iter()).flat_map(|row| self.volumes.live_homes(row.number));
        named.chain(homes.map(|(_, home)| home.agent))
    }

    fn companions(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Vec<(&ServiceId, &ServiceRow)> {
        let project = |spec| {
            loopback_keys(spec)
                .filter(|it| it.colocate != Some(false))?
                .project
        };
        let own = project(spec).filter(|_| fleet.has_host_directories());
        let mut paths = spec.host_directories();
        if !self.stays_on_agent(id, spec, fleet) {
            paths.clear();
        }
        if own.is_none() && paths.is_empty() {
            return Vec::new();
        }
        let group = id.parent();
        let others = self
            .definitions
            .below(group.as_ref().map_or("", ServiceId::as_str));
        let others = others.filter(|(other, row)| {
            *other != id && other.parent() == group && row.spec.instances > 0
        });
        let found = others.filter(|(other, row)| {
            let mut theirs = row.spec.host_directories().into_iter();
            (own.is_some() && project(&row.spec) == own)
                || (theirs.any(|it| paths.iter().any(|own| overlap(own, it)))
                    && self.wants_to_stay(other, &row.spec))
        });
        found.collect()
    }

    /// The agents on which the service with this number would join its companions, the best first.
    pub fn agents_of_companions(&self, service: u64, fleet: &dyn Fleet) -> Vec<AgentId> {
        let found = self.lookup(service);
        found.map_or_else(Vec::new, |(id, row)| {
            self.companion_agents((id, &row.spec), &[], fleet)
        })
    }

    /// The agents on which a service would join its companions, the best first: those to which a companion is tied or
    /// is moving, those on which one is placed, also in `open`, and those that the constraints of all of them allow.
    pub(super) fn companion_agents(
        &self,
        (id, spec): (&ServiceId, &ServiceSpec),
        open: &[Open<'_>],
        fleet: &dyn Fleet,
    ) -> Vec<AgentId> {
        let companions = self.companions(id, spec, fleet);
        let mut agents = Vec::new();
        if companions.is_empty() {
            return agents;
        }
        for (id, row) in &companions {
            let named = row.spec.named_volumes();
            let moves = named.map(|it| Subject::Named(it.name.to_string()));
            agents.extend(moves.filter_map(|it| Some(self.volumes.transfers.running(&it)?.to())));
            agents.extend(self.volume_agents_of(id, &row.spec));
            agents.extend(self.directory_agent(id, &row.spec, fleet));
        }
        let numbers = BTreeSet::from_iter(companions.iter().map(|(_, row)| row.number));
        let instances = numbers.iter().flat_map(|it| self.instances_of(*it));
        let placed = instances.filter_map(|(_, it)| it.placed());
        // A companion that is stopping may be about to return to the same agent.
        let (staying, stopping): (Vec<_>, Vec<_>) = placed.partition(|it| it.fate == Fate::Stays);
        agents.extend(staying.iter().map(|it| it.agent));
        let planned = planned(open).filter(|(_, service)| numbers.contains(service));
        agents.extend(planned.map(|(at, _)| open[at].target.agent));
        agents.extend(stopping.iter().map(|it| it.agent));
        let constraints = companions.iter().map(|(_, row)| &row.spec.task.constraints);
        let spreads = constraints.filter(|it| !it.is_empty());
        let spreads = Vec::from_iter(spreads.map(|it| Spread::new(it).in_fleet(fleet)));
        if !spreads.is_empty() {
            agents.extend(fleet.agents().into_iter().filter(|agent| {
                (fleet.agent(*agent)).is_some_and(|info| spreads.iter().all(|it| it.allows(info)))
            }));
        }
        agents
    }
}

/// The keys of a single-instance Compose service in the host's network.
fn loopback_keys(spec: &ServiceSpec) -> Option<Keys> {
    let main = spec.containers().first();
    let (task, demands) = main.map_or((&spec.task, &spec.demands), |it| (&it.task, &it.demands));
    let is_cut_off = |(name, value): &(Arc<str>, Arc<str>)| (&**name, &**value) == NO_NETWORK;
    let is_shared = is_single(spec)
        && spec.networks.is_empty()
        && spec.main_settings().docker_rules
        && !demands.contains(&Demand::NoNetwork)
        && !task.environment.iter().any(is_cut_off);
    let keys = is_shared.then(|| Keys::of(spec));
    keys.filter(|it| it.project.is_some())
}

/// The variable with which `network = "none"` disables the network of a single container.
const NO_NETWORK: (&str, &str) = ("CONTAINER_ISOLATION", "network/none");
