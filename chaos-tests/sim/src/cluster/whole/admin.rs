//! The administrator of the whole system: upgrades, lanes, roles and partial updates.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::Switch;
use shoal_api::lane::LaneSpec;
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::task::Demand;
use shoal_api::{Amount, FormatLevel, Prng, Quota, Resources, Role, ServiceId, TaskId, Weight};
use shoal_builtin::services::{Others, ServiceChange, Unmanaged, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_lanes::LaneRecord;
use shoal_ledger::records::Transaction;
use shoal_master::hostnames::HostnameRecord;
use shoal_master::teams::TeamRecord;
use shoal_master::{Ask, Input, Request, State, is_built_in, services_framework};
use shoal_offers::QuotaChange;

use super::{Feature, Phase, VERSION, is_of_stranger, may_run};
use crate::cluster::builtin::steady_service;
use crate::cluster::controllers::records::{is_member, owns};
use crate::cluster::services::change;
use crate::cluster::{Cluster, Driver, Event};
use crate::disk::Loss;
use crate::network::Death;

const SECOND: Duration = Duration::from_secs(1);
const SECRET: &str = "/db";
/// The lane that names no site.
const LANE: &str = "anywhere";
const TEAM: &str = "/lock";

/// The secret that tasks use.
pub(in crate::cluster) fn secret() -> Secret {
    Secret {
        name: Arc::from(SECRET),
        place: SecretPlace::Variable(Arc::from("PASSWORD")),
    }
}

/// The team that owns the lock of the ZooKeeper clients. While its `kv_quota` is 0, the clients
/// cannot create the lock.
fn team(state: &State) -> TeamRecord {
    TeamRecord {
        kv_quota: Some(state.records.revision() % 3 * 4096),
        ..TeamRecord::default()
    }
}

impl Cluster {
    /// Runs every second.
    pub(in crate::cluster) fn administer(&mut self) {
        let now = self.queue.now();
        self.queue.push(now + SECOND, Event::Operate(Driver::Admin));
        let Some(whole) = &mut self.whole else { return };
        let state = &self.newest.1;
        if whole.known.0 != state.incarnation() {
            whole.known = (state.incarnation(), BTreeSet::new());
        }
        (whole.known.1).extend(state.services.services().map(|(_, row)| row.number));
        if whole.upgrades.first().is_some_and(|(at, _)| *at <= now) {
            let (_, host) = whole.upgrades.remove(0);
            whole.installed = VERSION;
            if self.hosts.get(host).up {
                self.crash(host, Death::Process, Loss::UnderWay);
                self.queue.push(now + SECOND / 2, Event::Start { host });
            }
        }
        self.set_clocks();
        self.apply_file();
        self.snapshot_superseded_copies();
        let mut requests = self.removals();
        requests.extend(self.teardowns());
        requests.extend(self.remove_team());
        requests.extend(self.remove_volumes());
        requests.extend(self.operate_gates());
        requests.extend(self.operate_autoscaler());
        requests.extend(self.operate_alerts());
        requests.extend(self.operate_channels());
        requests.extend(self.operate_certificates());
        requests.extend(self.operate_layers());
        requests.extend(self.operate_seeds());
        requests.extend(self.operate_shards());
        requests.extend(self.operate_directories());
        requests.extend(self.operate_project());
        requests.extend(self.maintain_jobs());
        requests.extend(self.next_change());
        requests.extend(self.operate_networks());
        requests.extend(self.operate_snapshots());
        requests.extend(self.operate_failover());
        requests.extend(self.operate_images());
        requests.extend(self.announce_foreign_member());
        if self.newest.1.level() < FormatLevel::NEWEST {
            // The leader refuses this until all masters are upgraded.
            requests.push(Request::FinalizeUpgrade);
        }
        requests.into_iter().for_each(|it| self.ask_leader(it));
    }

    /// Gives a service more memory than it uses, and waits until agents have measured that. The other tasks are
    /// rarely large enough for oversubscription.
    pub(super) fn oversubscribe(&mut self) {
        let services = &self.newest.1.services;
        let plain = services
            .services()
            .find(|(id, row)| !owns(id) && !row.spec.is_pod() && !row.spec.is_resident());
        let Some((id, row)) = plain.filter(|_| self.agents.iter().any(|it| it.lends.is_some()))
        else {
            return;
        };
        let mut spec = shoal_api::ServiceSpec::clone(&row.spec);
        spec.task.resources = Resources::parse("cpus:0.01;mem:384").expect("it is well formed");
        spec.config += 1;
        let update = change(id, Some(row), Wanted::Spec(Box::new(spec)));
        self.ask_leader(Request::ChangeServices(update));
        self.run_until(self.queue.now() + 2 * shoal_agent::limits::USAGE_WINDOW);
        self.check_snapshot();
    }

    pub(in crate::cluster) fn ask_leader(&mut self, request: Request) {
        if let Some(leader) = self.leader() {
            self.last_ask += 1;
            let ask = Ask(self.last_ask);
            self.step_master(leader, Input::Request { ask, request });
        }
    }

    /// Checks extra ledger snapshots while a superseded copy of a volume exists. Such copies are
    /// too short-lived for the random snapshots to cover.
    fn snapshot_superseded_copies(&mut self) {
        let has_copy = self
            .newest
            .1
            .services
            .volumes
            .transfers
            .superseded()
            .count()
            > 0;
        let is_due = self.newest.0.0.is_multiple_of(5);
        if has_copy && is_due && self.whole.iter().any(|it| it.phase == Phase::Operating) {
            self.check_snapshot();
        }
    }

    fn next_change(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let (rng, features) = (&mut whole.rng, &whole.features);
        let role = Role::new("x").expect("it is a role");
        let mut records = Transaction::new(&state.records);
        Some(match rng.below(30) {
            _ if whole.phase != Phase::Operating => return None,
            2 if features.has(Feature::Secrets) && may_run(features, state) => {
                let is_placed =
                    state.level().supports(shoal_api::Feature::Containers) && rng.chance(600);
                let demands = if is_placed { placement() } else { Vec::new() };
                Request::CreateRunWith(Box::new(self.operator.spec()), vec![secret()], demands)
            }
            3 if features.has(Feature::Lanes) => {
                records.put(LANE, &lane(rng, state));
                Request::ChangeRecords(records)
            }
            4 => Request::UpdateWeights(vec![(role, Weight::from_f64(2.0)?)]),
            5 => {
                let mut quota = Quota::default();
                quota.limits.set(&Arc::from("cpus"), Amount(6_000));
                let quotas = vec![(role, quota)];
                Request::ChangeQuotas(QuotaChange::Update {
                    quotas,
                    force: true,
                })
            }
            6..9 if features.has(Feature::Services) => {
                Request::ChangeServices(partial_update(rng, state))
            }
            13 => {
                let (service, _) = state.services.services().nth(rng.below(4) as usize)?;
                Request::ChangeServices(ServicesCommand::EndDelay(service.clone()))
            }
            14 if features.has(Feature::Store)
                && state.level().supports(shoal_api::Feature::Teams) =>
            {
                records.put(TEAM, &team(state));
                // Releases a host name, which the next deployment of its service claims again.
                if state.records.get::<HostnameRecord>("web.test").is_some() {
                    records.delete::<HostnameRecord>("web.test");
                }
                Request::ChangeRecords(records)
            }
            _ => return None,
        })
    }

    /// Deletes the team after the faults, because an exhausted `kv_quota` counts as a fault.
    fn remove_team(&self) -> Option<Request> {
        self.whole
            .as_ref()
            .filter(|it| it.phase != Phase::Operating)?;
        self.newest.1.records.get::<TeamRecord>(TEAM)?;
        let mut records = Transaction::new(&self.newest.1.records);
        records.delete::<TeamRecord>(TEAM);
        Some(Request::ChangeRecords(records))
    }

    /// After the faults, removes the work that need not converge, and at last the lane.
    fn removals(&self) -> Vec<Request> {
        let state = &self.newest.1;
        let phase = self.whole.as_ref().map(|whole| whole.phase);
        if phase == Some(Phase::Operating) {
            return Vec::new();
        }
        let services = state.services.services();
        let services = services.filter(|(id, _)| !self.must_converge(id));
        let services = services.map(|(id, row)| change(id, Some(row), Wanted::Nothing));
        let jobs = state.jobs.jobs().map(|(name, _)| name);
        let jobs = jobs.filter(|name| !is_member(name.as_str()));
        let jobs = jobs.filter(|name| match phase {
            Some(Phase::Removing) => !self.sites.iter().any(|sites| sites.owns_job(name)),
            _ => !self.must_resume(name),
        });
        let jobs = jobs.map(|name| Request::ChangeJobs(JobsCommand::Remove(name.clone())));
        let mut requests: Vec<_> = services.map(Request::ChangeServices).chain(jobs).collect();
        // Kill orphans as `shoal status` advises, unless their service is about to be applied
        // again.
        let is_settled = |orphans: &Unmanaged| {
            phase == Some(Phase::Removing)
                || !self.must_converge(&orphans.path)
                || state.services.service(&orphans.path).is_some()
        };
        let unmanaged = state.services.unmanaged();
        let unmanaged = unmanaged.filter(|it| it.is_replaced.is_none() && is_settled(it));
        for task in unmanaged.flat_map(|it| it.tasks) {
            requests.push(Request::KillTask {
                framework: services_framework(),
                task: TaskId::new(&task).expect("it names a task"),
                grace: None,
            });
        }
        let strangers = state
            .offers
            .tasks()
            .filter(|task| is_of_stranger(state, task));
        requests.extend(
            strangers
                .filter(|task| task.row.holds())
                .map(|task| Request::KillTask {
                    framework: task.key.framework.clone(),
                    task: task.key.task.clone(),
                    grace: None,
                }),
        );
        if state.jobs.is_paused() {
            requests.push(Request::ChangeJobs(JobsCommand::Pause(Switch::Off)));
        }
        if phase == Some(Phase::Removing) && state.records.get::<LaneRecord>(LANE).is_some() {
            let mut records = Transaction::new(&state.records);
            records.delete::<LaneRecord>(LANE);
            requests.push(Request::ChangeRecords(records));
        }
        requests
    }

    /// Removes the frameworks whose schedulers have taken a new id. Their tasks would stay for the failover timeout.
    fn teardowns(&self) -> Vec<Request> {
        let is_removing = self.whole.iter().any(|it| it.phase == Phase::Removing);
        let all = self.newest.1.offers.frameworks().map(|(id, _)| id);
        let abandoned = all.filter(|id| {
            let mut schedulers = self.frameworks.iter();
            is_removing && !is_built_in(id) && schedulers.all(|it| it.info.id.as_ref() != Some(*id))
        });
        abandoned.cloned().map(Request::RemoveFramework).collect()
    }
}

/// The next version of the lane.
fn lane(rng: &mut Prng, state: &State) -> LaneRecord {
    let mut task = steady_service(rng, 1).task;
    task.resources = Resources::scalar_of("cpus", Amount(10));
    let spec = LaneSpec {
        slots: 2,
        task,
        is_command_fixed: false,
        demands: Vec::new(),
        role: Role::any(),
        timeout: 60 * SECOND,
    };
    let old = state.records.get::<LaneRecord>(LANE);
    LaneRecord::new(old.map_or(1, |old| old.version + 1), &spec, String::new())
}

/// Creates a service, or updates one of its two instances.
fn partial_update(rng: &mut Prng, state: &State) -> ServicesCommand {
    let service = ServiceId::new("/partial").expect("it is a path");
    let Some(row) = state.services.service(&service) else {
        let spec = Box::new(steady_service(rng, 2));
        return change(&service, None, Wanted::Spec(spec));
    };
    let mut spec = shoal_api::ServiceSpec::clone(&row.spec);
    spec.config += 1;
    let index = rng.below(2) as u32;
    ServicesCommand::ChangeIndexes {
        change: ServiceChange {
            service,
            known: Some(row.version),
            wanted: Wanted::Spec(Box::new(spec)),
        },
        others: Others::Cancel,
        indexes: vec![(index, index)],
    }
}

/// A role, and a constraint that every agent satisfies.
fn placement() -> Vec<Demand> {
    let (field, rule) = (Field::Hostname, Rule::Unlike(Arc::from("absent")));
    vec![
        Demand::Role(Role::new("batch").expect("it is a role")),
        Demand::Constraints(vec![Constraint { field, rule }]),
    ]
}
