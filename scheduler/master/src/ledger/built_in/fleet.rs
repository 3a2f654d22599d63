//! The agents as the built-in schedulers see them, and the rules that keep those schedulers in step with agents.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::FrameworkUpdate;
use shoal_api::constraint::OfferConstraints;
use shoal_api::{
    AgentId, AgentInfo, Capability, Feature, FormatLevel, InstanceId, Resources, TaskKey,
    host_ports,
};
use shoal_builtin::placement::Subnets;
use shoal_builtin::services::{Consequence, Context, Moment, NamedVolumes, Recovery};
use shoal_builtin::{Fleet, Services};
use shoal_ledger::records::Records;
use shoal_offers::{Offers, OffersCommand};

use super::pins::{PINS_STREAM, pins_framework};
use super::{
    JOBS_STREAM, RUNS_STREAM, SERVICES_STREAM, jobs_framework, runs_framework, services_framework,
};
use crate::ledger::apply::Applier;
use crate::ledger::compat::{level1, level2};
use crate::ledger::state::State;

/// A view of the ledger's agents.
#[derive(Clone, Copy, Debug)]
pub struct Agents<'a> {
    offers: &'a Offers,
    records: &'a Records,
    volumes: &'a NamedVolumes,
    recovery: &'a Recovery,
    home_region: Option<&'a str>,
    level: FormatLevel,
}

impl Fleet for Agents<'_> {
    fn agents(&self) -> Vec<AgentId> {
        self.offers.agents().map(|(id, _)| id).collect()
    }

    fn agent(&self, id: AgentId) -> Option<&AgentInfo> {
        self.offers.agent(id).map(|row| &*row.info)
    }

    fn is_schedulable(&self, id: AgentId) -> bool {
        let row = self.offers.agent(id);
        row.is_some_and(|row| row.has_room() && self.offers.orders(id).is_none())
    }

    fn is_connected(&self, id: AgentId) -> bool {
        self.offers.agent(id).is_some_and(|row| row.is_connected())
    }

    fn available(&self, id: AgentId, replaced: Option<InstanceId>) -> Resources {
        let Some(row) = self.offers.agent(id) else {
            return Resources::default();
        };
        let services = services_framework();
        let is_replaced = |key: &TaskKey| {
            key.framework == services && InstanceId::parse(key.task.as_str()) == replaced
        };
        let mut leaving = BTreeSet::new();
        for task in self.offers.tasks_of_agent(id) {
            let is_own = replaced.is_some() && is_replaced(task.key);
            if is_own || task.row.kill.is_some() {
                leaving.insert(task.key.clone());
                // The executor of a pod exits with its tasks.
                let executor = task.row.assignment.host();
                leaving.extend(executor.filter(|key| key.framework == services));
            }
        }
        let leaving = leaving.iter().filter_map(|key| self.offers.task(key));
        let held = leaving.filter(|row| row.holds());
        let held = held.map(|row| &row.assignment.spec.resources);
        let offered = self.offers.offers_on(id).map(|row| &row.offer.resources);
        let mut free = row.free.clone();
        for part in held.chain(offered) {
            // Parts of one agent do not overlap, so adding them cannot fail.
            let _ = free.add(part);
        }
        match self.has_host_ports() {
            true => free,
            false => host_ports::without(&free),
        }
    }

    fn has_host_ports(&self) -> bool {
        self.level.supports(Feature::HostPorts)
    }

    fn sets_unreachable_timers(&self, spec: &shoal_api::ServiceSpec) -> bool {
        (shoal_workload::Decoded::of(spec).native()).is_some_and(|it| it.sets_unreachable_timers)
    }

    fn checks_every_move(&self) -> bool {
        self.level.supports(Feature::StartChecks)
    }

    fn checks_platforms(&self) -> bool {
        self.level.supports(Feature::ImagePlatforms)
    }

    fn image_architectures(&self, spec: &shoal_api::ServiceSpec) -> Vec<Vec<String>> {
        let decoded = shoal_workload::Decoded::of(spec);
        decoded
            .native()
            .map(|it| it.architectures.clone())
            .unwrap_or_default()
    }

    fn checks_host_pid(&self) -> bool {
        self.level.supports(Feature::HostPidPermissions)
    }

    fn has_host_directories(&self) -> bool {
        self.level.supports(Feature::HostDirectories)
    }

    fn is_stopping(&self, id: AgentId, service: u64) -> bool {
        self.offers.tasks_of_agent(id).any(|task| {
            task.row.kill.is_some()
                && task.row.holds()
                && task.key.framework == services_framework()
                && InstanceId::parse(task.key.task.as_str()).is_some_and(|it| it.service == service)
        })
    }

    fn matches_by_name(&self, value: &str) -> bool {
        !level2::ignores_agent_names(self.level)
            && (self.offers.agents()).all(|(_, row)| *row.info.http.host != *value)
    }

    fn subnets(&self) -> Subnets {
        crate::networks::subnets(self.offers, self.records)
    }

    fn volumes(&self) -> Option<&NamedVolumes> {
        Some(self.volumes)
    }

    fn recovery(&self) -> Option<&Recovery> {
        Some(self.recovery).filter(|it| it.was_restored() && self.level.supports(Feature::Rules6))
    }

    fn home_region(&self) -> Option<&str> {
        self.home_region
    }
}

impl State {
    /// The agents, for the built-in schedulers.
    pub fn fleet(&self) -> Agents<'_> {
        Agents {
            offers: &self.offers,
            records: &self.records,
            volumes: &self.services.volumes.named,
            recovery: &self.services.recovery,
            home_region: self.charter.region(),
            level: self.level(),
        }
    }
}

impl Applier<'_> {
    /// Changes the services module, and carries out the consequences.
    pub(crate) fn change_services<R>(
        &mut self,
        change: impl FnOnce(&mut Services, Context<'_>, &mut Vec<Consequence>) -> R,
    ) -> R {
        let (now, mut consequences) = (self.moment(), Vec::new());
        let volumes = &self.state.services.volumes.named.clone();
        let recovery = &self.state.services.recovery.clone();
        let fleet = Agents {
            volumes,
            recovery,
            offers: &self.state.offers,
            records: &self.state.records,
            home_region: self.state.charter.region(),
            level: self.header.level(),
        };
        let result = change(
            &mut self.state.services,
            now.with(&fleet),
            &mut consequences,
        );
        self.apply_consequences(consequences);
        result
    }

    /// Records the host directories of running instances, and which services stay with them, as the raised level requires.
    pub(crate) fn begin_directories(&mut self, before: FormatLevel) {
        let (level, feature) = (self.state.level(), Feature::HostDirectories);
        if level.supports(feature) && !before.supports(feature) {
            self.change_services(|services, now, _| {
                services.begin_directories(Moment { level, ..*now }.with(now.fleet));
            });
        }
        if level.supports(Feature::Rules6) {
            self.state.services.stay_by_default();
        }
    }

    /// Runs the jobs that deployments wait for. Returns whether a deployment has continued or failed.
    pub(crate) fn run_gate_jobs(&mut self) -> bool {
        let (now, mut consequences) = (self.moment(), Vec::new());
        let volumes = &self.state.services.volumes.named.clone();
        let recovery = &self.state.services.recovery.clone();
        let fleet = Agents {
            volumes,
            recovery,
            offers: &self.state.offers,
            records: &self.state.records,
            home_region: self.state.charter.region(),
            level: self.header.level(),
        };
        let (services, jobs) = (&mut self.state.services, &mut self.state.jobs);
        let has_acted = services.run_gate_jobs(jobs, now.with(&fleet), &mut consequences);
        self.apply_consequences(consequences);
        has_acted
    }

    /// Updates the address of the instances on an agent whose session changed.
    pub(crate) fn follow_address(&mut self, agent: AgentId) {
        let offers = &self.state.offers;
        let row = offers.agent(agent);
        let Some(row) = row.filter(|_| !level1::keeps_stale_addresses(self.header.level())) else {
            return;
        };
        let (host, framework) = (Arc::clone(&row.info.http.host), services_framework());
        let tasks = offers.tasks_of_agent(agent);
        let tasks = tasks.filter(|task| task.key.framework == framework);
        let instances = tasks.filter_map(|task| InstanceId::parse(task.key.task.as_str()));
        let instances: Vec<InstanceId> = instances.collect();
        self.change_services(|services, _, out| {
            for instance in instances {
                services.set_host(instance, &host, out);
            }
        });
    }

    /// Once the masters' region is in the ledger, the built-in frameworks receive offers from all regions. Their
    /// planners use remote agents only where a constraint asks for them.
    pub(crate) fn enable_regions(&mut self) {
        if self.state.charter.region().is_none() {
            return;
        }
        let has_runs = !level2::ignores_placement_demands(self.header.level());
        let runs = has_runs.then(|| (runs_framework(), RUNS_STREAM));
        let others = [
            (services_framework(), SERVICES_STREAM),
            (jobs_framework(), JOBS_STREAM),
            (pins_framework(), PINS_STREAM),
        ];
        for (framework, stream) in others.into_iter().chain(runs) {
            let row = self.state.offers.framework(&framework);
            let Some(row) = row.filter(|row| !row.info.can(Capability::RegionAware)) else {
                continue;
            };
            let mut info = (**row.info.content()).clone();
            info.suppressed.clone_from(&row.suppressed);
            info.capabilities.insert(Capability::RegionAware);
            let update = Box::new(FrameworkUpdate {
                info,
                constraints: OfferConstraints::default(),
            });
            let command = OffersCommand::FrameworkUpdated {
                framework,
                stream,
                update,
            };
            self.offers(command)
                .expect("a built-in framework may gain a capability");
        }
    }
}
