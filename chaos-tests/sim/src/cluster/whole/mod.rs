//! The whole system: each seed combines a random subset of the other worlds' workloads and faults.
//!
//! Snapshots of the ledger are read back at random indexes. After the faults every service must become healthy. Then
//! everything is removed.

mod admin;
pub(super) mod alerts;
pub(crate) mod autoscaler;
pub(super) mod certificates;
mod clock;
mod directories;
pub(super) mod evictions;
mod failover;
mod features;
mod files;
mod gates;
pub(super) mod images;
mod lanes;
mod layers;
pub(super) mod members;
mod mesos;
pub(super) mod networks;
pub(crate) mod notifications;
mod outputs;
mod projects;
pub(super) mod reboots;
mod seeds;
pub(super) mod serversets;
mod shards;
mod snapshots;
mod status;
mod volumes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::JobName;
use shoal_api::{FaultDomain, FormatLevel, Incarnation, Instant, Prng, ServiceId};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_ledger::Entry;
use shoal_master::{State, is_built_in};
use shoal_offers::TaskRef;
use shoal_quorum::{Batch, EntryKind};

use super::builtin::any;
use super::controllers::shell::Shells;
use super::controllers::{Controllers, records};
use super::operator::Order;
use super::services::{self, Workload};
use super::sites::{self, Sites};
use super::{AGENTS, CALM, Cluster};
use crate::bug::Bug;
use crate::coverage::Coverage;
use crate::invariants::{Fact, Watch};
use crate::network::{Host, Weather, between};
pub(super) use admin::secret;
pub(super) use features::{Feature, Features};
pub(super) use files::is_torn;
pub(super) use lanes::LaneClients;
pub(super) use mesos::{any_host, reserve_and_unreserve};
pub(super) use networks::join_network;
pub(super) use volumes::{resize, with_named};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The chance per mille that the ledger is written and read back at an index.
const SNAPSHOTS: u16 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Operating,
    /// Only the services and jobs that must converge are left.
    Converging,
    Removing,
}

/// The state of this world.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) features: Features,
    pub(super) coverage: Coverage,
    pub(super) snapshots: u64,
    rng: Prng,
    phase: Phase,
    /// The version that a node reports when it starts.
    installed: &'static str,
    /// When each remaining master restarts with this build.
    upgrades: Vec<(Instant, Host)>,
    jump: Option<clock::Jump>,
    fired: clock::Fired,
    /// The subnet of private networks that each agent has stored.
    subnets: std::collections::BTreeMap<shoal_api::NodeId, shoal_site::network::Subnet>,
    /// The snapshots of volumes that agents store, oldest first.
    stored: Vec<shoal_controllers::snapshots::record::SnapshotRecord>,
    /// The newest ledger when the latest round of each master's image controller began.
    image_rounds: [Option<State>; super::MASTERS],
    /// The numbers of the services that the ledger has known since the last restore.
    known: (Incarnation, BTreeSet<u64>),
}

/// The fault domain of the masters.
pub(super) fn domain() -> FaultDomain {
    FaultDomain {
        region: Arc::from("west"),
        zone: Arc::from("w1"),
    }
}

/// Whether a task is an orphan of an external framework that the ledger does not know.
fn is_of_stranger(state: &State, task: &TaskRef<'_>) -> bool {
    let framework = &task.key.framework;
    !is_built_in(framework) && state.offers.framework(framework).is_none()
}

/// Whether a one-off run may be created. Below level 3, a restore can start it twice.
fn may_run(features: &Features, state: &State) -> bool {
    !features.has(Feature::Restores) || state.level().supports(shoal_api::Feature::RestoreRecovery)
}

impl Whole {
    fn new(mut rng: Prng, features: Features, faulty: Duration) -> Whole {
        let (mut installed, mut upgrades) = (VERSION, Vec::new());
        if features.has(Feature::Upgrade) {
            // Sites need level 2.
            installed = match features.has(Feature::Sites) {
                true => any(&mut rng, ["0.2.0", "0.3.0", "0.4.0", "0.5.0"]),
                false => any(&mut rng, ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"]),
            };
            let mut at = Instant::ZERO + between(&mut rng, faulty / 8, faulty);
            for host in (0..super::MASTERS).map(Host) {
                upgrades.push((at, host));
                at = at + Duration::from_secs(rng.below(8));
            }
        }
        let jump = clock::Jump::draw(&mut rng, faulty);
        Whole {
            known: (Incarnation(1), BTreeSet::new()),
            jump: features.has(Feature::WrongClock).then_some(jump),
            fired: clock::Fired::new(),
            subnets: Default::default(),
            stored: Vec::new(),
            image_rounds: Default::default(),
            features,
            coverage: Coverage::of_ledger(),
            snapshots: 0,
            rng,
            phase: Phase::Operating,
            installed,
            upgrades,
        }
    }
}

impl Cluster {
    /// A cluster with a random subset of all features, and with faults for the duration `faulty`.
    pub fn whole(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let rng = Prng::new(seed).child("whole");
        let features = Features::draw(&mut rng.child("features"));
        let sites = features
            .has(Feature::Sites)
            .then(|| Sites::of_whole(rng.child("sites"), &features));
        let mut plan = Cluster::plan(seed, faulty);
        if let Some(sites) = &sites {
            plan.extend(sites.faults(&mut rng.child("site faults"), Instant::ZERO + faulty));
        }
        let mut world = Cluster::assemble(seed, plan, bug, AGENTS);
        for agent in &mut world.agents {
            agent.info.version = Arc::from(VERSION);
        }
        for framework in &mut world.frameworks {
            framework.operates = true;
        }
        let count = sites.as_ref().map_or(0, Sites::count);
        world.controllers = Some(Controllers::new(
            rng.child("controllers"),
            features.clone(),
            count,
        ));
        world.shells = Some(Shells::new(seed, faulty));
        if let Some(sites) = sites {
            world.add_sites(sites);
        }
        if features.has(Feature::Store) {
            world.add_kv_clients();
        }
        world.workload = Some(Workload::new(rng.child("workload"), &features));
        world.whole = Some(Whole::new(rng.child("admin"), features, faulty));
        world.watch = Watch::of_whole();
        world.begin();
        world
    }

    /// Runs the faults, the convergence and the removal.
    pub(super) fn live_whole(&mut self, calm: Instant) {
        let ends = self.plan.iter().map(|planned| planned.at + planned.lasts);
        self.run_until(ends.fold(calm, Instant::max));
        self.network.set_weather(Weather::FAIR);
        self.frameworks.iter_mut().for_each(|it| it.calm_down());
        self.operator.calm_down();
        self.begin_phase(Phase::Converging);
        // The second round gives the leader's periodic decisions time to act on the result of the first.
        for _ in 0..2 {
            self.lanes.succeeded.clear();
            self.whole.iter_mut().for_each(|whole| whole.fired.clear());
            self.expect_within(CALM, Cluster::unconverged_whole);
        }
        self.converged();
        if let Some(what) = self.stuck_kv_clients() {
            self.tell(&Fact::Unsettled(what));
        }
        self.kv = None;
        self.oversubscribe();
        self.begin_phase(Phase::Removing);
        self.expect_within(CALM, Cluster::unremoved_whole);
        self.reboot_machines();
        self.lose_member();
        self.evict_nodes();
        self.expect_within(CALM, |world| world.first_agent_differs(None));
        self.check_snapshot();
    }

    fn begin_phase(&mut self, phase: Phase) {
        let (of_services, of_sites) = match phase {
            Phase::Operating => (services::Phase::Operating, sites::Phase::Operating),
            Phase::Converging => (services::Phase::Converging, sites::Phase::Watching),
            Phase::Removing => (services::Phase::Removing, sites::Phase::Removing),
        };
        self.enter(of_services);
        self.controllers
            .iter_mut()
            .for_each(|it| it.enter(of_services));
        self.enter_phase(of_sites);
        if let Some(whole) = &mut self.whole {
            whole.phase = phase;
        }
    }

    /// The first difference between the cluster and its definitions.
    fn unconverged_whole(&self) -> Option<String> {
        let state = &self.newest.1;
        if state.level() != FormatLevel::NEWEST {
            return Some(format!("the ledger is at level {}", state.level()));
        }
        if let Some((agent, _)) = state.offers.all_orders().next() {
            return Some(format!("agent {agent} is still cordoned"));
        }
        if let Some((id, _)) = state
            .services
            .services()
            .find(|(id, _)| !self.must_converge(id))
        {
            return Some(format!("{id} is not removed"));
        }
        self.unsettled_masters()
            .or_else(|| self.unconverged())
            .or_else(|| self.stopped_schedule())
            .or_else(|| self.undelivered_notification())
            .or_else(|| self.missing_certificate())
            .or_else(|| self.stuck_lane())
            .or_else(|| self.unfinished_operation())
            .or_else(|| self.unconverged_networks())
            .or_else(|| self.unconverged_serversets())
            .or_else(|| self.unconverged_images())
            .or_else(|| self.unconverged_sites())
            .or_else(|| self.unfinished_controllers())
            .or_else(|| self.unsettled_runs())
            .or_else(|| self.has_frameworks().then(|| self.unsettled_frameworks())?)
            .or_else(|| self.unexplained_problem())
            .or_else(|| self.unresolved_incident())
    }

    /// The first thing that is left after the removal.
    ///
    /// A restore leaves two things on purpose: the volumes of a service that the ledger never knew, and the last status
    /// of a task whose framework it does not know, in case that framework returns.
    fn unremoved_whole(&self) -> Option<String> {
        let (state, whole) = (&self.newest.1, self.whole.as_ref()?);
        if let Some((id, _)) = state.services.services().next() {
            return Some(format!("{id} is not removed"));
        }
        let mut homes = whole
            .known
            .1
            .iter()
            .flat_map(|it| state.services.homes_of(*it));
        if let Some((home, _)) = homes.next() {
            return Some(format!("the volumes of {home:?} are not destroyed"));
        }
        let left = state
            .offers
            .tasks()
            .find(|task| task.row.holds() || !is_of_stranger(state, task));
        let left = left.map(|task| format!("task {} still has a row: {:?}", task.key, task.row));
        self.unremoved_rollout().or(left).or_else(|| {
            let mut processes = self
                .agents
                .iter()
                .flat_map(|agent| agent.keeper.processes());
            let left = processes
                .find(|it| it.runs() || state.offers.task(&it.assignment.key).is_none())?;
            Some(format!("a keeper still knows {}", left.assignment.key))
        })
    }

    /// Whether a service belongs to the workloads that must become healthy. The others have random definitions, which may
    /// not fit or may crash.
    fn must_converge(&self, id: &ServiceId) -> bool {
        self.workload.iter().any(|workload| workload.owns(id))
            || records::owns(id)
            || self.sites.iter().any(|sites| sites.owns(id))
    }

    /// Whether a job is kept until the cluster has converged.
    fn must_resume(&self, job: &JobName) -> bool {
        clock::JOBS.iter().any(|(own, _)| *own == job.as_str())
            || self.sites.iter().any(|sites| sites.owns_job(job))
    }

    /// Whether an order of the general operator is within the features, and leaves the other workloads alone.
    pub(super) fn permits(&self, order: &Order) -> bool {
        let Some(Whole { features, .. }) = &self.whole else {
            return true;
        };
        let services = &self.newest.1.services;
        match order {
            Order::Create(_) => {
                features.has(Feature::Frameworks) && may_run(features, &self.newest.1)
            }
            Order::Kill(_) => true,
            Order::File(..) => features.has(Feature::Services) && features.has(Feature::Jobs),
            Order::Maintain(_) | Order::Drains(_) => features.has(Feature::Drains),
            Order::Services(_) if !features.has(Feature::Services) => false,
            Order::Services(ServicesCommand::Change { changes, .. }) => {
                !changes.iter().any(|it| self.must_converge(&it.service))
            }
            Order::Services(
                ServicesCommand::Cancel { deployment, .. }
                | ServicesCommand::Steer { deployment, .. },
            ) => (services.deployment(*deployment)).is_some_and(|row| {
                !row.steps
                    .iter()
                    .flatten()
                    .any(|it| self.must_converge(&it.service))
            }),
            // Kill no instance of a site: its invariants would blame the masters for the kill.
            Order::Services(ServicesCommand::Kill { instances, .. }) => {
                let mut of_sites = services
                    .services()
                    .filter(|(_, row)| row.spec.site().is_some());
                !of_sites.any(|(_, row)| instances.iter().any(|it| it.service == row.number))
            }
            Order::Services(_) => true,
            Order::Jobs(JobsCommand::Remove(job)) if self.must_resume(job) => false,
            Order::Jobs(JobsCommand::Remove(job)) if records::is_member(job.as_str()) => false,
            Order::Jobs(_) => features.has(Feature::Jobs),
        }
    }

    /// The version that a starting node reports in its gossip tags.
    pub(super) fn installed_version(&self) -> &'static str {
        self.whole.as_ref().map_or(VERSION, |whole| whole.installed)
    }

    /// May give a starting agent an unused address, or exchange its address with that of a stopped agent. Only the
    /// address of its tasks changes: the simulated network delivers by host.
    pub(super) fn move_agent(&mut self, host: Host) {
        let whole = self
            .whole
            .as_mut()
            .filter(|it| it.features.has(Feature::Moves));
        let Some(whole) =
            whole.filter(|_| self.newest.1.level().supports(shoal_api::Feature::Rules3))
        else {
            return;
        };
        let number = whole.rng.below(self.agents.len() as u64 + 3) as usize;
        let address = super::gossip::address(Host(super::MASTERS + number));
        let new: Arc<str> = Arc::from(address.ip().to_string());
        let own = host.0 - super::MASTERS;
        let old = Arc::clone(&self.agents[own].info.http.host);
        match self.agents.iter_mut().find(|it| it.info.http.host == new) {
            Some(holder) if holder.machine.is_some() => return,
            Some(holder) => holder.info.http.host = old,
            None => {}
        }
        self.agents[own].info.http.host = new;
    }

    /// Checks the status, and a snapshot of the newest ledger, at some indexes.
    pub(super) fn sample_snapshot(&mut self) {
        if (self.whole.as_mut()).is_some_and(|whole| whole.rng.chance(SNAPSHOTS)) {
            self.check_snapshot();
            self.check_status();
        }
    }

    fn check_snapshot(&mut self) {
        let (state, chunks) = (&self.newest.1, &self.newest.1.write());
        let fact = Fact::Snapshot { state, chunks };
        self.watch.tell(self.queue.now(), &fact);
        if let Some(whole) = &mut self.whole {
            whole.snapshots += 1;
            whole.coverage.round_tripped(state);
        }
    }

    /// Records the commands that the leader appends to its log.
    pub(super) fn cover_commands(&mut self, host: Host, batch: &Batch) {
        let leads = self.whole.is_some() && self.leader() == Some(host);
        let Some(whole) = self.whole.as_mut().filter(|_| leads) else {
            return;
        };
        let entries = batch.entries.iter().filter(|it| it.kind == EntryKind::Data);
        for entry in entries.filter_map(|entry| Entry::decode(&entry.data).ok()) {
            whole.coverage.logged(&entry);
            super::journal::commands(self.queue.now(), &entry);
        }
    }
}
