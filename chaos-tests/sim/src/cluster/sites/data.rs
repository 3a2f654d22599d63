//! A site with three databases: one fails over, and an operator moves and restarts all of them.
//!
//! The uplink often fails in the middle of such an operation. The model copies data at once, and always has a snapshot.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use shoal_agent::{Input, Manual};
use shoal_api::task::Assignment;
use shoal_api::trash::{Disposal, VolumeKey};
use shoal_api::{AgentId, Instant, Prng, ServiceId, Terms};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::Wanted;
use shoal_builtin::services::transfers::{self, Start, Transfer};
use shoal_master::{Ask, Request, State};

use super::{FIRST, Phase, SECOND, Sites};
use crate::bug::Bug;
use crate::cluster::builtin::any;
use crate::cluster::services::change;
use crate::cluster::{Cluster, MASTERS};
use crate::faults::{Fault, Planned};
use crate::invariants::{Access, Fact, Watch};
use crate::network::{Death, Host, between};

const DATABASES: [&str; 3] = ["/failover", "/named", "/sized"];
/// How long a database may be down while all members run and hear each other, with or without masters.
const RECOVERS_WITHIN: Duration = Duration::from_secs(90);

#[derive(Debug)]
pub(super) struct Databases {
    rng: Prng,
    /// When the uplink fails, the latest first.
    cuts: Vec<Instant>,
    /// When each database last ran, or was allowed to be down because its site had a fault.
    served: BTreeMap<&'static str, Instant>,
    pub counts: BTreeMap<&'static str, u64>,
}

fn database_of(task: &Assignment) -> Option<&'static str> {
    let own = task.spec.site_task()?;
    DATABASES.into_iter().find(|it| *it == own.service.as_str())
}

fn definition(path: &str, state: &State, rng: &mut Prng) -> Wanted {
    let mut keys = json!({
        "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB", "site": "shop-0", "takeover_after": "15s",
        "volumes": [{ "path": "data", "source": format!("{}-data", &path[1..]) }],
        "snapshots": { "every": "10s", "failover": path == DATABASES[0] },
        "backoff": { "max_delay": "10s" },
    });
    if path == DATABASES[0] {
        keys["standby"] = json!(1 + rng.below(2));
    }
    if path == DATABASES[2] {
        keys["volumes"] = json!([{ "path": "data", "size": "1MiB" }]);
    } else if rng.chance(500) {
        keys["sidecars"] =
            json!({ "log": { "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB" } });
    }
    let service = serde_json::from_value(keys).expect("it is a service");
    let stored = shoal_spec::store::service(path, &service, state.level()).expect("it is valid");
    Wanted::Spec(Box::new(stored.spec))
}

/// Members lose their power in turn, often for about as long as a failover takes.
fn power_cuts(rng: &mut Prng, hosts: &[Host], end: Instant) -> Vec<Planned> {
    let (mut at, mut plan) = (FIRST + between(rng, SECOND, 30 * SECOND), Vec::new());
    while at < end {
        let (host, lasts) = (
            hosts[plan.len() % hosts.len()],
            between(rng, 12 * SECOND, 45 * SECOND),
        );
        let fault = Fault::Crash {
            host,
            death: Death::Machine,
            wipe: false,
        };
        plan.push(Planned { at, lasts, fault });
        at = at + between(rng, 16 * SECOND, 50 * SECOND);
    }
    plan
}

impl Databases {
    /// The operator's next command for one database. The ledger may refuse it.
    fn command(
        &mut self,
        path: &str,
        state: &State,
        phase: Phase,
        now: Instant,
    ) -> Option<ServicesCommand> {
        let (id, rng) = (ServiceId::new(path).ok()?, &mut self.rng);
        let row = match (state.services.service(&id), phase) {
            (row, Phase::Removing) => return Some(change(&id, Some(row?), Wanted::Nothing)),
            (None, Phase::Operating | Phase::Watching) => {
                return Some(change(&id, None, definition(path, state, rng)));
            }
            (Some(row), Phase::Operating | Phase::Watching) => row,
        };
        self.cuts.pop_if(|it| *it < now);
        let is_cut_near = self.cuts.last().is_some_and(|it| *it < now + 4 * SECOND);
        if phase != Phase::Operating
            || now < FIRST
            || !rng.chance(if is_cut_near { 500 } else { 10 })
        {
            return None;
        }
        let subject = shoal_controllers::volumes::subjects(state, path).pop()?;
        let agents = Vec::from_iter(state.offers.agents().map(|(id, _)| id));
        let to = agents[rng.below(agents.len() as u64) as usize];
        Some(match rng.below(6) {
            0 => transfers::set_snapshotted(&subject, true),
            1 => change(&id, Some(row), Wanted::Restart),
            2.. => transfers::start(Start::of_move(subject, to)),
        })
    }
}

impl Cluster {
    /// A cluster whose first site has the databases, with faults that begin within `faulty`.
    pub fn of_site_data(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let mut rng = Prng::new(seed).child("site data");
        let size = any(&mut rng, [3, 3, 3, 4, 5]);
        let mut sites = Sites::new(rng.child("operator"), &[size]);
        (sites.phase, sites.has_lanes, sites.all[0].period) =
            (Phase::Operating, false, 45 * SECOND);
        sites.all[0].add_service(&mut rng, "sync", super::Shape::Worker, (1, 0));
        let (hosts, end) = (sites.all[0].hosts.clone(), FIRST + faulty);
        let mut plan = Vec::new();
        match rng.below(3) {
            0 => plan = sites.faults(&mut rng.child("faults"), end),
            1 => super::exclusive::draw_faults(&mut rng, &hosts, end, &mut plan),
            _ => plan = power_cuts(&mut rng, &hosts, end),
        }
        let (mut at, mut cuts) = (FIRST + 10 * SECOND, Vec::new());
        while at < end {
            // The operator acts on whole seconds, and a launch follows within milliseconds.
            let spread = any(&mut rng, [SECOND, SECOND / 50]);
            let (cut, lasts) = (
                at + between(&mut rng, Duration::ZERO, spread),
                any(&mut rng, [20, 60, 110]) * SECOND,
            );
            let group = hosts
                .iter()
                .copied()
                .skip(usize::from(rng.chance(200)))
                .collect();
            let fault = Fault::Split {
                group,
                rest: (0..MASTERS).map(Host).collect(),
            };
            plan.push(Planned {
                at: cut,
                lasts,
                fault,
            });
            cuts.insert(0, cut);
            at = at + lasts + 40 * SECOND;
        }
        sites.databases = Some(Databases {
            rng,
            cuts,
            served: BTreeMap::new(),
            counts: BTreeMap::new(),
        });
        let mut world = Cluster::with_sites(seed, plan, bug, sites);
        world.watch = Watch::of_exclusive();
        world
    }

    fn databases(&mut self) -> Option<&mut Databases> {
        self.sites.as_mut()?.databases.as_mut()
    }

    fn count_database(&mut self, what: &'static str) {
        if let Some(own) = self.databases() {
            *own.counts.entry(what).or_default() += 1;
        }
    }

    fn access_database(&mut self, host: Host, terms: &Terms, access: Access) {
        let is_watched = self
            .sites
            .as_ref()
            .is_some_and(|it| it.databases.is_some() && it.phase != Phase::Removing);
        if let Some(volume) = terms.volume().filter(|_| is_watched) {
            if !matches!(access, Access::Write) {
                self.log(&format!(
                    "host {}: {access:?} of {} {}",
                    host.0, volume.id, volume.created
                ));
            }
            self.tell(&Fact::SiteVolume(
                self.agents[host.0 - MASTERS].node,
                volume,
                access,
            ));
        }
    }

    /// An agent moves a volume to its trash.
    pub(in crate::cluster) fn trash_volume(
        &mut self,
        host: Host,
        terms: &Terms,
        disposal: Disposal,
    ) {
        self.access_volume(host, terms, Access::Trash);
        match disposal {
            Disposal::Removed => self.access_database(host, terms, Access::Trash),
            Disposal::Diverged => self.count_database("diverged copies"),
        }
        if let Some(key) = terms.volume().map(VolumeKey::of) {
            self.step_agent(host, Input::VolumeTrashed(key));
        }
    }

    /// A running database writes to its volumes.
    pub(super) fn write_database(&mut self, host: Host, task: &Assignment) {
        let now = self.queue.now();
        if let Some((path, own)) = database_of(task).zip(self.databases()) {
            own.served.insert(path, now);
            if task.key.is_interim() {
                self.count_database("interim writes");
            }
            task.spec
                .volume_terms()
                .for_each(|it| self.access_database(host, &it, Access::Write));
        }
    }

    /// Runs every second.
    pub(super) fn operate_databases(&mut self) -> Option<()> {
        self.databases()?;
        for at in 0..self.agents.len() {
            let running = self.agents[at].keeper.processes().filter(|it| it.runs());
            for task in Vec::from_iter(running.map(|it| it.assignment.clone())) {
                self.write_database(Host(MASTERS + at), &task);
            }
            self.restore_snapshot(Host(MASTERS + at));
        }
        self.check_recovery();
        let (leader, state, now) = (self.leader()?, self.newest.1.clone(), self.queue.now());
        let (phase, has_all) = (
            self.sites.as_ref()?.phase,
            state.offers.agents().count() == self.agents.len(),
        );
        let own = self.databases().filter(|_| has_all)?;
        let mut commands = Vec::from_iter(
            DATABASES
                .iter()
                .filter_map(|it| own.command(it, &state, phase, now)),
        );
        commands.extend(
            state
                .services
                .volumes
                .transfers
                .active()
                .filter_map(|it| self.run_pass(leader, &state, it)),
        );
        for request in commands.into_iter().map(Request::ChangeServices) {
            self.last_ask += 1;
            self.step_master(
                leader,
                shoal_master::Input::Request {
                    ask: Ask(self.last_ask),
                    request,
                },
            );
        }
        Some(())
    }

    fn restore_snapshot(&mut self, host: Host) -> Option<()> {
        let group = self.agents[host.0 - MASTERS]
            .machine
            .as_ref()?
            .site()?
            .restore
            .clone()?;
        if self.hosts.get(host).paused_until > self.queue.now() || self.databases()?.rng.chance(600)
        {
            return None;
        }
        self.count_database("failovers");
        group
            .contents()
            .iter()
            .for_each(|(_, it)| self.access_database(host, &it.terms, Access::Restore));
        let result = shoal_site::volumes::Input::Restored(Ok(("last".to_owned(), 0)));
        self.step_agent(host, Input::Manual(Manual::Volumes(result)));
        Some(())
    }

    /// As on a real agent, a final pass fails while a task holds its source.
    fn run_pass(
        &mut self,
        leader: Host,
        state: &State,
        transfer: &Transfer,
    ) -> Option<ServicesCommand> {
        let reach = |agent: AgentId| {
            let node = state.offers.agent(agent)?.info.node;
            let host = Host(
                MASTERS
                    + self
                        .agents
                        .iter()
                        .position(|it| it.node == node && it.session().is_some())?,
            );
            let is_awake = self.hosts.get(host).paused_until <= self.queue.now();
            (is_awake && self.network.hears(host, leader) && self.network.hears(leader, host))
                .then_some(host)
        };
        let (from, to) = reach(transfer.from()).zip(reach(transfer.to()))?;
        let pairs = state.services.volume_pairs(transfer, &state.fleet())?;
        for pair in pairs
            .iter()
            .filter(|_| transfer.phase() == transfers::Phase::Finishing)
        {
            let source = &pair.source.as_ref()?.terms;
            if self
                .held_on(from)
                .flat_map(|it| it.spec.volume_terms())
                .any(|it| it == *source)
            {
                return Some(transfers::pass_failed(
                    transfer.id,
                    transfer.attempt,
                    "a task uses the source",
                ));
            }
            self.access_database(from, source, Access::Read(transfer.id));
            self.access_database(to, &pair.target.terms, Access::Install(transfer.id));
            self.count_database("final passes");
        }
        (transfer.phase() != transfers::Phase::Stopping)
            .then(|| transfers::pass_succeeded(transfer.id, transfer.attempt))
    }

    fn check_recovery(&mut self) -> Option<()> {
        let (now, sites) = (self.queue.now(), self.sites.as_mut()?);
        let mut members = sites.all[0].picture.members.iter();
        let is_intact = members.all(|it| it.up_since.is_some() && !it.hears.contains(&false));
        let served = &mut sites.databases.as_mut()?.served;
        if !is_intact || sites.phase == Phase::Removing {
            served.values_mut().for_each(|it| *it = now);
        }
        let (path, since) = served.iter().find(|(_, it)| **it + RECOVERS_WITHIN < now)?;
        let what = format!("{path} has been down since {since} in an intact site");
        self.tell(&Fact::Unsettled(what));
        Some(())
    }

    /// A database without a serving instance, or a transfer or an old copy that remains.
    pub(super) fn unconverged_database(&self) -> Option<String> {
        self.sites.as_ref()?.databases.as_ref()?;
        let services = &self.newest.1.services;
        if !services.volumes.transfers.is_idle() {
            return Some(format!(
                "a transfer or an old copy remains: {:?}",
                Vec::from_iter(services.volumes.transfers.superseded())
            ));
        }
        services.services().find_map(|(id, row)| {
            let all = Vec::from_iter(services.instances_of(row.number));
            let serves = all
                .iter()
                .filter_map(|(_, it)| it.placed())
                .any(|it| it.serves());
            (!serves).then(|| format!("{id} has no serving instance: {all:?}"))
        })
    }
}
