//! At the end of a run, the masters and two agents reboot in turn while the leader crashes.

use std::time::Duration;

use shoal_api::NodeId;
use shoal_controllers::reboots::record::{Harm, Order, Phase, Rollout, Status, Turn};
use shoal_controllers::reboots::{Effect, Forecast, Reboots, Report};
use shoal_ledger::records::Transaction;
use shoal_master::{Request, View};

use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::{Cluster, Event, MASTERS};
use crate::disk::Loss;
use crate::invariants::Fact;
use crate::network::{Death, Host, between};

const SECOND: Duration = Duration::from_secs(1);
const AGENTS: usize = 2;

/// A forecast that a reboot stops no service. All services are removed before the reboots begin.
#[derive(Debug)]
pub(super) struct NoServices;

impl Forecast for NoServices {
    fn stopped_services(&self, _: &View, _: NodeId) -> Vec<Harm> {
        Vec::new()
    }
}

pub(in crate::cluster) fn controller() -> impl Simulated {
    Reboots::new(NoServices)
}

impl Simulated for Reboots<NoServices> {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Report>) {
        match effect {
            Effect::Ask(node, order) => tasks.spawn(world, SECOND / 2, move |world| {
                let status = world.obey_reboot(node, &order);
                Report::Answered(node, order, status)
            }),
            Effect::Snapshot(node, subject) => tasks.spawn(world, SECOND, move |_| {
                Report::Snapshotted(node, subject, Ok(()))
            }),
            Effect::Entered(..) => world.count_effect("phases of reboots"),
        }
    }
}

impl Cluster {
    fn rebooted_hosts(&self) -> Vec<(NodeId, Host)> {
        let agents = self.agents.iter().take(AGENTS).map(|it| it.node);
        let all = self
            .masters
            .iter()
            .take(MASTERS)
            .map(|it| it.node)
            .chain(agents);
        all.zip((0..).map(Host)).collect()
    }

    /// Each generation of a host counts as a boot.
    fn obey_reboot(&mut self, node: NodeId, order: &Order) -> Result<Status, String> {
        let hosts = self.rebooted_hosts();
        let host = hosts.iter().find(|it| it.0 == node).map(|it| it.1);
        let host = host
            .filter(|it| self.hosts.get(*it).up)
            .ok_or("it is down")?;
        let boot = self.hosts.get(host).life.to_string();
        if matches!(order, Order::Reboot { boot: ending, .. } if *ending == boot) {
            let turns = Turn::all(&self.newest.1.records);
            let is_cordoned = self
                .newest
                .1
                .offers
                .agent_of(node)
                .is_none_or(|it| self.newest.1.offers.orders(it).is_some());
            if !is_cordoned
                || turns
                    .iter()
                    .any(|(other, it)| *other != node && it.phase().is_active())
            {
                self.tell(&Fact::Unsettled(format!(
                    "{host:?} reboots out of turn: {turns:?}"
                )));
            }
            // The crash must not happen within the step of the host's own controller.
            let at = self.queue.now() + SECOND / 10;
            self.queue.push(at, Event::PowerCycle { host });
        }
        Ok(Status {
            boot,
            is_allowed: true,
            is_prepared: true,
            ..Status::default()
        })
    }

    /// Switches a machine off, and on again.
    pub(in crate::cluster) fn power_cycle(&mut self, host: Host) {
        self.crash(host, Death::Machine, Loss::UnderWay);
        self.queue
            .push(self.queue.now() + 3 * SECOND, Event::Start { host });
    }

    pub(super) fn reboot_machines(&mut self) {
        let state = &self.newest.1;
        if !state.level().supports(shoal_api::Feature::Reboots) || self.watch.violation().is_some()
        {
            return;
        }
        let is_free = |node| {
            state.offers.agent_of(node).is_none_or(|it| {
                state.offers.orders(it).is_none() && state.offers.check_unscheduled(it).is_ok()
            })
        };
        let hosts = self.rebooted_hosts().into_iter().filter(|it| is_free(it.0));
        let turns = Vec::from_iter(hosts.map(|(node, host)| {
            (
                node,
                Turn {
                    name: format!("{host:?}"),
                    ..Turn::default()
                },
            )
        }));
        let sites = state.sites().into_keys().map(|it| format!("site {it}"));
        let rollout = Rollout {
            incarnation: state.incarnation().0,
            runs_command: true,
            parallel: 1,
            return_seconds: 300,
            consents: sites.collect(),
            ..Rollout::default()
        };
        let end = self.queue.now() + 30 * SECOND;
        while Rollout::of(&self.newest.1.records).is_none() && self.watch.violation().is_none() {
            assert!(self.queue.now() < end, "the reboots are not recorded");
            let mut writes = Transaction::new(&self.newest.1.records);
            rollout.start(&turns, &self.newest.1.records, &mut writes);
            self.ask_leader(Request::ChangeRecords(writes));
            self.run_until(self.queue.now() + SECOND);
        }
        let pause = between(&mut self.rng, SECOND, 40 * SECOND);
        self.run_until(self.queue.now() + pause);
        if let Some(host) = self.leader() {
            self.crash(host, Death::Process, Loss::UnderWay);
            self.queue
                .push(self.queue.now() + SECOND, Event::Start { host });
        }
        self.expect_within(400 * SECOND, |world| {
            let (state, turns) = (&world.newest.1, Turn::all(&world.newest.1.records));
            let is_cordoned = |node| {
                state
                    .offers
                    .agent_of(node)
                    .is_some_and(|it| state.offers.orders(it).is_some())
            };
            let open = turns
                .iter()
                .find(|(node, it)| it.phase() != Phase::Done || is_cordoned(*node))?;
            Some(format!(
                "a reboot does not end: {open:?}, {:?}",
                Rollout::of(&state.records)
            ))
        });
    }
}
