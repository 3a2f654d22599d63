//! Sites with an exclusive service, whose agents also hang and whose clocks drift. It models the keeper's leases.

use std::time::Duration;

use shoal_agent::{Failure, Input, KeeperEvent, KeeperTask, Process, Signal};
use shoal_api::service::Upgrade;
use shoal_api::supervision::Rule;
use shoal_api::task::Assignment;
use shoal_api::{Instant, Prng, ServiceSpec, TaskKey};

use super::work::Shape;
use super::{FIRST, Phase, SECOND, Sites};
use crate::bug::Bug;
use crate::cluster::builtin::any;
use crate::cluster::{Cluster, Deed, Event, MASTERS};
use crate::faults::{Fault, Planned};
use crate::invariants::{Fact, Watch};
use crate::network::{Death, Host, between};

/// The largest error of a clock's rate that the documentation allows, per mille.
const DRIFT: i64 = 20;

/// Sets what `exclusive = true` compiles to.
pub(super) fn make_exclusive(spec: &mut ServiceSpec) {
    spec.upgrade = Upgrade {
        minimum: 0,
        surplus: 0,
    };
    let containers = spec.pod.iter_mut().flat_map(|pod| &mut pod.containers);
    for demands in containers
        .map(|it| &mut it.demands)
        .chain([&mut spec.demands])
    {
        if !demands.contains(&Rule::Exclusive.into()) {
            demands.push(Rule::Exclusive.into());
        }
    }
}

/// One member hangs or is cut off from the others, which may restart meanwhile.
pub(super) fn draw_faults(rng: &mut Prng, hosts: &[Host], end: Instant, plan: &mut Vec<Planned>) {
    let mut at = FIRST + between(rng, SECOND, 20 * SECOND);
    while at < end {
        let host = hosts[rng.below(hosts.len() as u64) as usize];
        let rest = Vec::from_iter(hosts.iter().copied().filter(|other| *other != host));
        let lasts = between(rng, 2 * SECOND, 90 * SECOND);
        // Half of the time, another member first stops receiving from `host`. Its standby then
        // competes for the lease.
        let rival = rng
            .chance(500)
            .then(|| rest[rng.below(rest.len() as u64) as usize]);
        if let Some(to) = rival {
            let (lasts, fault) = (100 * SECOND, Fault::Deaf { from: host, to });
            plan.push(Planned { at, lasts, fault });
            at = at + lasts;
        }
        let voters = rest.iter().filter(|it| Some(**it) != rival);
        let restart = rng
            .chance(400)
            .then(|| at + between(rng, SECOND, 5 * SECOND));
        for (at, host) in restart
            .into_iter()
            .flat_map(|at| voters.clone().map(move |it| (at, *it)))
        {
            let fault = Fault::Crash {
                host,
                death: Death::Process,
                wipe: false,
            };
            plan.push(Planned {
                at,
                lasts: SECOND,
                fault,
            });
        }
        let fault = match rng.chance(500) {
            true => Fault::Pause { host },
            false => Fault::Split {
                group: vec![host],
                rest,
            },
        };
        plan.push(Planned { at, lasts, fault });
        at = at + lasts + between(rng, SECOND, 60 * SECOND);
    }
}

impl Cluster {
    /// A cluster whose first site has three exclusive services, with faults that begin within `faulty`.
    pub fn of_exclusive(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let mut rng = Prng::new(seed).child("exclusive");
        let sizes = any::<&[usize], 4>(&mut rng, [&[3, 2], &[3, 2], &[4, 1], &[5]]);
        let mut sites = Sites::new(rng.child("operator"), sizes);
        (sites.phase, sites.has_lanes) =
            (any(&mut rng, [Phase::Operating, Phase::Watching]), false);
        sites
            .all
            .iter_mut()
            .for_each(|site| site.period = 45 * SECOND);
        let site = &mut sites.all[0];
        (site.is_remote, site.toggles_sidecars) = (rng.chance(500), rng.chance(500));
        for name in ["db", "queue", "printer"] {
            let counts = Shape::Exclusive.counts(&mut rng, site.hosts.len());
            site.add_service(&mut rng, name, Shape::Exclusive, counts);
        }
        for other in &mut sites.all[1..] {
            other.add_service(&mut rng, "sync", Shape::Worker, (1, 0));
        }
        let (hosts, end) = (sites.all[0].hosts.clone(), FIRST + faulty);
        let mut plan = super::faults::draw(&mut rng.child("faults"), &sites.all[..1], end);
        draw_faults(&mut rng, &hosts, end, &mut plan);
        sites.add_lasting_fault(&mut rng.child("lasting"), &mut plan);
        let mut world = Cluster::with_sites(seed, plan, bug, sites);
        // The worst case is a slow holder among fast voters.
        for host in hosts {
            world.hosts.get_mut(host).drift = any(&mut rng, [-DRIFT, DRIFT, DRIFT]);
        }
        world.watch = Watch::of_exclusive();
        world
    }

    /// A keeper receives a deadline, in virtual time. The model omits TERM, as if every process ignored it.
    pub(in crate::cluster) fn set_lease(&mut self, host: Host, task: TaskKey, kill_at: Instant) {
        self.agents[host.0 - MASTERS]
            .keeper
            .leases
            .insert(task.clone(), kill_at);
        if self.bug != Some(Bug::KeeperIgnoresLeases) {
            let deed = Deed::CheckLease(task);
            self.queue
                .push(kill_at.max(self.queue.now()), Event::Keeper { host, deed });
        }
    }

    pub(in crate::cluster) fn has_lease_expired(&self, host: Host, task: &TaskKey) -> bool {
        let deadline = self.agents[host.0 - MASTERS].keeper.leases.get(task);
        deadline.is_some_and(|it| *it <= self.queue.now())
    }

    pub(in crate::cluster) fn check_lease(&mut self, host: Host, task: TaskKey) {
        if self.has_lease_expired(host, &task) {
            self.keeper_does(host, Deed::Signal(task, Signal::Kill));
        }
    }

    /// A keeper refuses to start a task whose lease has expired.
    pub(in crate::cluster) fn refuse_spawn(&mut self, host: Host, task: TaskKey) {
        let at = self.hosts.calendar(host, self.queue.now());
        let process = Process::NotStarted {
            failure: Failure::Setup("the lease has expired".into()),
            at,
        };
        self.step_agent(
            host,
            Input::Keeper(KeeperEvent::Task(KeeperTask { task, process })),
        );
    }

    /// Shows the invariants all processes of a service, when an exclusive one has started.
    pub(super) fn check_exclusive(&mut self, task: &Assignment) {
        let Some(own) = task
            .spec
            .site_task()
            .filter(|_| task.spec.supervision().is_exclusive)
        else {
            return;
        };
        let all = self
            .agents
            .iter()
            .flat_map(|agent| agent.keeper.processes());
        let running = all.filter(|it| it.runs()).map(|it| &*it.assignment);
        let running = running.filter(|it| {
            it.spec
                .site_task()
                .is_some_and(|it| it.service == own.service)
        });
        self.watch
            .tell(self.queue.now(), &Fact::Exclusive(&Vec::from_iter(running)));
    }
}
