//! A cluster that runs only services, under routine operations: scaling, updates, kills, changes of agent attributes,
//! backups and restores.
//!
//! After the faults each service must converge to its definition. Then all of them are removed.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::service::{Constraint, Field, Rule, ServiceKind, Unreachable, Upgrade};
use shoal_api::task::Demand;
use shoal_api::{
    Amount, Attribute, AttributeValue, FormatLevel, Incarnation, Instant, Prng, Resources,
    ServiceId, ServiceSpec,
};
use shoal_builtin::Services;
use shoal_builtin::services::{
    InstanceRow, Others, Scale, ServiceChange, ServiceRow, ServicesCommand, Steer, Wanted,
};

use super::builtin::{any, as_pod, steady_service, toggle_sidecar, with_volume};
use super::controllers::records::is_member;
use super::operator::{DESK, Order};
use super::restore::Backup;
use super::whole::{self, Feature, Features};
use super::{AGENTS, Cluster, Driver, Event, HOSTS, MASTERS, NODES, Packet};
use crate::bug::Bug;
use crate::disk::Loss;
use crate::faults::{self, Targets};
use crate::invariants::{Fact, Watch};
use crate::network::{Death, Host, Weather, between};

const SECOND: Duration = Duration::from_secs(1);
/// The time to converge after the faults. It exceeds the hold after a restore plus a rolling update.
const CONVERGES_WITHIN: Duration = Duration::from_secs(180);
/// The attribute that the system service may be constrained to.
const ATTRIBUTE: &str = "tier";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Operating,
    Converging,
    Removing,
}

/// The operator of this world.
#[derive(Debug)]
pub(super) struct Workload {
    rng: Prng,
    phase: Phase,
    /// The first definition of each service.
    services: Vec<(ServiceId, ServiceSpec)>,
    backup: Option<Backup>,
    takes_backups: bool,
    toggles_sidecars: bool,
    pub(super) restores: u64,
}

impl Workload {
    pub(super) fn new(mut rng: Prng, features: &Features) -> Workload {
        let web = definition(&mut rng, features);
        let database = with_volume(definition(&mut rng, features));
        let mut system = definition(&mut rng, features);
        system.kind = ServiceKind::Everywhere;
        system.task.constraints.push(Constraint {
            field: Field::Attribute(Arc::from(ATTRIBUTE)),
            rule: Rule::Unlike(Arc::from("edge")),
        });
        let cache = ServiceSpec {
            kind: ServiceKind::Everywhere,
            ..with_volume(system.clone())
        };
        let wiki = whole::with_named(web.clone(), "/pages");
        let services = [
            ("/web", web, Feature::Services),
            ("/db", database, Feature::Volumes),
            ("/logs", system, Feature::Services),
            ("/cache", cache, Feature::Combinations),
            ("/wiki", wiki, Feature::Combinations),
        ];
        let services = services.into_iter().filter(|(.., it)| features.has(*it));
        let services =
            services.map(|(path, spec, _)| (ServiceId::new(path).expect("a path"), spec));
        Workload {
            rng,
            phase: Phase::Operating,
            services: services.collect(),
            backup: None,
            takes_backups: features.has(Feature::Restores),
            toggles_sidecars: features.has(Feature::Combinations),
            restores: 0,
        }
    }

    /// Whether a service is one of this workload.
    pub(super) fn owns(&self, id: &ServiceId) -> bool {
        self.services.iter().any(|(own, _)| own == id)
    }

    /// The incarnation that the last restore began.
    fn incarnation(&self) -> Incarnation {
        Incarnation(1 + self.restores)
    }

    /// Creates a service that is missing, or else changes one.
    fn next_command(&mut self, services: &Services, level: FormatLevel) -> Option<ServicesCommand> {
        let rng = &mut self.rng;
        if self.phase == Phase::Removing {
            // A rollout removes its own services.
            if let Some((id, _)) = services.volumes.stopped.iter().next() {
                return Some(ServicesCommand::DiscardStopped(id.clone()));
            }
            let (id, row) = services
                .services()
                .find(|(id, _)| !is_member(id.as_str()))?;
            return Some(change(id, Some(row), Wanted::Nothing));
        }
        let combines = level.supports(shoal_api::Feature::Batches);
        let mut all = self.services.iter().filter(|(_, spec)| {
            let is_cache = spec.is_resident() && spec.kind == ServiceKind::Everywhere;
            combines || !(is_cache || spec.named_volumes().next().is_some())
        });
        if let Some((id, spec)) = all.find(|(id, _)| services.service(id).is_none()) {
            if let Some(stopped) = services.volumes.stopped.get(id) {
                return Some(match rng.chance(200) {
                    true => ServicesCommand::DiscardStopped(id.clone()),
                    false => change(id, None, Wanted::Spec(Box::new((*stopped.spec).clone()))),
                });
            }
            let mut spec = spec.clone();
            if combines && self.toggles_sidecars {
                whole::join_network(id, &mut spec);
            }
            return Some(change(id, None, Wanted::Spec(Box::new(spec))));
        }
        if self.phase == Phase::Converging {
            return self.resume(services);
        }
        if self.services.is_empty() {
            return None;
        }
        let (id, _) = &self.services[rng.below(self.services.len() as u64) as usize];
        let row = services.service(id)?;
        let mut spec = ServiceSpec::clone(&row.spec);
        match rng.below(20) {
            0 => return Some(change(id, Some(row), Wanted::Nothing)),
            1 if spec.is_resident() => {
                return Some(change(id, Some(row), Wanted::stopping_at(level, &spec)));
            }
            1..8 => return Some(kill(rng, services, row)),
            8..14 if spec.kind == ServiceKind::Counted => spec.instances = 1 + rng.below(4) as u32,
            14..16 if combines && self.toggles_sidecars && spec.is_resident() => {
                whole::resize(rng, &mut spec)
            }
            16.. if combines && self.toggles_sidecars && spec.named_volumes().next().is_none() => {
                spec = toggle_sidecar(spec);
                spec.config += 1;
            }
            8.. => spec.config += 1,
        }
        if combines && self.toggles_sidecars && spec.config != row.spec.config {
            whole::join_network(id, &mut spec);
        }
        Some(change(id, Some(row), Wanted::Spec(Box::new(spec))))
    }

    /// A failed download pauses a deployment until an operator resumes it.
    fn resume(&self, services: &Services) -> Option<ServicesCommand> {
        let is_own = |id: &ServiceId| self.services.iter().any(|it| it.0 == *id);
        let (deployment, _) = services.deployments().find(|(_, row)| {
            row.runs() && row.paused.is_some() && row.step().iter().any(|it| is_own(&it.service))
        })?;
        let how = Steer::Resume;
        Some(ServicesCommand::Steer { deployment, how })
    }
}

/// A service whose instances are small enough to fit on every agent.
fn definition(rng: &mut Prng, features: &Features) -> ServiceSpec {
    let mut spec = steady_service(rng, 2);
    spec.task.constraints.clear();
    spec.task.resources = Resources::scalar_of("cpus", Amount(10));
    spec.upgrade = Upgrade {
        minimum: any(rng, [500, 1000]),
        surplus: any(rng, [500, 1000]),
    };
    if rng.chance(300) {
        spec.unreachable = Unreachable::Wait;
    }
    if features.has(Feature::Secrets) {
        spec.demands.push(Demand::Secrets(vec![whole::secret()]));
    }
    if !rng.chance(250) || !features.has(Feature::Sidecars) {
        return spec;
    }
    let tasks = [spec.task.clone(), spec.task.clone()];
    as_pod(spec, tasks)
}

pub(super) fn change(
    service: &ServiceId,
    known: Option<&ServiceRow>,
    wanted: Wanted,
) -> ServicesCommand {
    ServicesCommand::Change {
        changes: vec![ServiceChange {
            service: service.clone(),
            known: known.map(|row| row.version),
            wanted,
        }],
        groups: Vec::new(),
        others: Others::Cancel,
    }
}

/// Kills most instances of a service at once, so that several volumes are vacant together.
fn kill(rng: &mut Prng, services: &Services, row: &ServiceRow) -> ServicesCommand {
    let all = services.instances_of(row.number).map(|(id, _)| id);
    ServicesCommand::Kill {
        instances: all.filter(|_| rng.chance(700)).collect(),
        scale: match rng.chance(200) {
            true => Scale::Wipe,
            false => Scale::Keep,
        },
    }
}

impl Cluster {
    /// A cluster that runs only services, with faults for the duration `faulty`.
    pub fn of_services(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let rng = Prng::new(seed).child("services");
        let targets = Targets {
            hosts: HOSTS,
            nodes: NODES,
            wipeable: MASTERS,
        };
        let (begin, end) = (Instant::ZERO + 10 * SECOND, Instant::ZERO + faulty);
        let plan = faults::draw(&mut rng.child("faults"), targets, begin, end);
        let features = [
            Feature::Services,
            Feature::Sidecars,
            Feature::Volumes,
            Feature::Restores,
        ];
        let workload = Workload::new(rng.child("workload"), &Features::of(features));
        let mut world = Cluster::build(seed, plan, bug, (None, None, Some(workload)));
        world.watch = Watch::of_services();
        world
    }

    /// Runs the faults, the convergence and the removal.
    pub(super) fn live_with_services(&mut self, calm: Instant) {
        self.run_until(calm);
        self.network.set_weather(Weather::FAIR);
        self.enter(Phase::Converging);
        // The second round gives the leader's periodic decisions time to act on the result of the first.
        let end = calm + CONVERGES_WITHIN;
        let open = self
            .settle_by(end, Cluster::unconverged)
            .or_else(|| self.settle_by(end, Cluster::unconverged));
        self.converged();
        self.enter(Phase::Removing);
        let end = self.queue.now() + CONVERGES_WITHIN;
        if let Some(what) = open.or_else(|| self.settle_by(end, Cluster::unremoved)) {
            self.tell(&Fact::Unsettled(what));
        }
    }

    /// Reports to the invariants that services have had the time to converge.
    pub(super) fn converged(&mut self) {
        let agents = self.agents.iter().map(|agent| &agent.info);
        let agents: Vec<_> = agents.filter(|info| !info.is_confined()).collect();
        let fact = Fact::Converged {
            state: &self.newest.1,
            agents: &agents,
        };
        self.watch.tell(self.queue.now(), &fact);
        self.settled_at = self.queue.now();
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        if let Some(workload) = &mut self.workload {
            workload.phase = phase;
            if phase == Phase::Converging {
                self.admit_system_services();
            }
        }
    }

    /// Removes the attribute from one agent if it excludes the system services from all. They would stay down.
    fn admit_system_services(&mut self) {
        let is_excluded = |at: usize| {
            let mut attributes = self.agents[at].info.attributes.iter();
            attributes.any(|it| &*it.name == ATTRIBUTE)
        };
        let mut central = (0..AGENTS).filter(|at| !self.agents[*at].info.is_confined());
        if central.clone().all(is_excluded)
            && let Some(agent) = central.next()
        {
            self.toggle_attribute(agent);
        }
    }

    /// Performs the next operation.
    pub(super) fn operate_services(&mut self) {
        self.report_volumes();
        let Some(workload) = &mut self.workload else {
            return;
        };
        let wait = between(&mut workload.rng, SECOND / 10, 2 * SECOND);
        self.queue
            .push(self.queue.now() + wait, Event::Operate(Driver::Services));
        let is_operating = workload.phase == Phase::Operating;
        // Level 1 neither waits for agents after a restore nor adopts their tasks.
        let may_back_up = workload.takes_backups && self.newest.1.level() > FormatLevel::FIRST;
        // Sites and drains need a longer time between restores to reach their later states.
        let may_restore = self.whole.is_none() || workload.rng.chance(200);
        match workload.rng.below(20) {
            0..=3 if is_operating && may_back_up && workload.backup.is_none() => {
                workload.backup = Some(self.newest.clone());
            }
            4 | 5 if is_operating && workload.backup.is_some() && may_restore => {
                workload.restores += 1;
                let backup = workload.backup.take().expect("the guard checked it");
                let incarnation = workload.incarnation();
                self.restore(backup, incarnation);
            }
            6 | 7 if is_operating => {
                let agent = workload.rng.below(AGENTS as u64) as usize;
                self.toggle_attribute(agent);
            }
            _ => {
                let to = Host(workload.rng.below(MASTERS as u64) as usize);
                if let Some(command) =
                    workload.next_command(&self.newest.1.services, self.newest.1.level())
                {
                    self.send_datagram(DESK, to, Packet::Order(Order::Services(command)));
                }
            }
        }
    }

    /// Restarts an agent with or without the attribute that excludes the system service.
    fn toggle_attribute(&mut self, agent: usize) {
        let attributes = &mut self.agents[agent].info.attributes;
        if attributes.pop_if(|it| &*it.name == ATTRIBUTE).is_none() {
            attributes.push(Attribute {
                name: Arc::from(ATTRIBUTE),
                value: AttributeValue::Text(Arc::from("edge")),
            });
        }
        let host = Host(MASTERS + agent);
        if self.hosts.get(host).up {
            self.crash(host, Death::Process, Loss::UnderWay);
            self.queue
                .push(self.queue.now() + SECOND / 2, Event::Start { host });
        }
    }

    /// The first difference between the services and their definitions.
    pub(super) fn unconverged(&self) -> Option<String> {
        let state = &self.newest.1;
        let workload = self.workload.as_ref()?;
        if state.incarnation() != workload.incarnation() {
            return Some("the restored masters have not started".to_owned());
        }
        let connected = state.offers.agents().filter(|(_, row)| row.is_connected());
        if connected.count() != AGENTS {
            return Some("an agent is not connected".to_owned());
        }
        if let Some(hold) = state.services.hold() {
            return Some(format!("services are on hold: {hold:?}"));
        }
        for (id, _) in &workload.services {
            let Some(row) = state.services.service(id) else {
                return Some(format!("{id} does not exist"));
            };
            let is_current = |one: &InstanceRow| {
                one.configured == row.configured && one.placed().is_some_and(|at| at.serves())
            };
            let all: Vec<_> = state.services.instances_of(row.number).collect();
            let is_system = row.spec.kind == ServiceKind::Everywhere;
            let has_all = is_system || all.len() == row.spec.instances as usize;
            if !has_all || !all.iter().all(|(_, one)| is_current(one)) {
                return Some(format!("{id} wants {:?} and has {all:?}", row.goal));
            }
        }
        None
    }

    /// The first thing that is left of the removed services.
    pub(super) fn unremoved(&self) -> Option<String> {
        let services = &self.newest.1.services;
        if let Some((id, _)) = services.services().next() {
            return Some(format!("{id} is not removed"));
        }
        if services.volumes.has_homes() {
            return Some("a volume is not destroyed".to_owned());
        }
        self.unsettled_tasks().or_else(|| self.unsettled_world())
    }
}
