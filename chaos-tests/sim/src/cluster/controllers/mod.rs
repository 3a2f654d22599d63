//! The workload of the leader's controllers, and a world with only that workload, in which each agent is a site.
//!
//! An operator rolls out a service and a job, changes a secret and rotates keys while leaders change. After the faults
//! all of that must complete. Then the rollouts are removed, and must leave nothing behind.

pub(super) mod effects;
mod idle;
mod list;
mod operator;
mod passes;
pub(crate) mod records;
pub(super) mod shell;
pub(crate) mod upgrades;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Attribute, AttributeValue, FormatLevel, Instant, Prng};
use shoal_builtin::services::SecretFallback;
use shoal_controllers::restarts::Pending;
use shoal_controllers::rollouts::record::Rollout;
use shoal_spec::site_rollouts::RolloutState;

use super::builtin::any;
use super::operator::{DESK, Order};
use super::services::Phase;
use super::transfers::{Restores, next_command};
use super::whole::{Feature, Features};
use super::{AGENTS, Cluster, Driver, Event, MASTERS, Packet};
use crate::bug::Bug;
use crate::faults::{Fault, Planned};
use crate::invariants::{Fact, Watch};
use crate::network::{Death, Host, Weather, between};
use operator::Operator;
use records::{Keys, ROLLOUTS};
use shell::Shells;

const SECOND: Duration = Duration::from_secs(1);
/// How often the controllers receive their inputs.
const TICK: Duration = Duration::from_millis(50);
/// The time to converge after the faults. It exceeds the recovery of a site plus two rollouts.
const CONVERGES_WITHIN: Duration = Duration::from_secs(300);

/// The workload.
#[derive(Debug)]
pub(super) struct Controllers {
    rng: Prng,
    operator: Operator,
    passes: passes::Passes,
    upgrades: upgrades::Models,
}

impl Controllers {
    /// The workload of these features, for sites that are numbered from 0.
    pub(super) fn new(rng: Prng, features: Features, sites: usize) -> Controllers {
        Controllers {
            operator: Operator::new(rng.child("operator"), features, sites),
            rng,
            passes: passes::Passes::default(),
            upgrades: BTreeMap::new(),
        }
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        self.operator.phase = phase;
    }
}

/// Adds changes of the leader, dark sites and jumps of the masters' calendars.
fn add_faults(rng: &mut Prng, end: Instant, plan: &mut Vec<Planned>) {
    let mut at = Instant::ZERO + between(rng, 5 * SECOND, 10 * SECOND);
    while at < end {
        let host = Host(rng.below(MASTERS as u64) as usize);
        let (fault, longest) = match rng.below(5) {
            0 | 1 => (Fault::Depose, 4),
            2 => (Fault::Pause { host }, 12),
            3 => (
                Fault::Crash {
                    host,
                    death: Death::Process,
                    wipe: false,
                },
                4,
            ),
            4.. => {
                let group = vec![Host(MASTERS + rng.below(AGENTS as u64) as usize)];
                let rest = (0..MASTERS).map(Host).collect();
                (Fault::Split { group, rest }, 40)
            }
        };
        let lasts = between(rng, SECOND, longest * SECOND).min(end.since(at));
        plan.push(Planned { at, lasts, fault });
        let host = Host(rng.below(MASTERS as u64) as usize);
        let fault = Fault::Clock {
            host,
            ahead: any(rng, [-5, 5]) * 1_000_000_000,
        };
        plan.push(Planned {
            at: at - 2 * SECOND,
            lasts: SECOND,
            fault,
        });
        at = at + between(rng, SECOND, 10 * SECOND);
    }
}

impl Cluster {
    /// A cluster with controllers, and with faults for the duration `faulty`.
    pub fn of_controllers(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let (mut rng, mut plan) = (
            Prng::new(seed).child("controllers"),
            Cluster::plan(seed, faulty),
        );
        add_faults(&mut rng, Instant::ZERO + faulty, &mut plan);
        let mut world = Cluster::assemble(seed, plan, bug, AGENTS);
        for (number, agent) in world.agents.iter_mut().enumerate() {
            agent.info.attributes.push(Attribute {
                name: Arc::from(shoal_api::site::ATTRIBUTE),
                value: AttributeValue::Text(Arc::from(format!("shop-{number}"))),
            });
            agent.info.version = Arc::from(env!("CARGO_PKG_VERSION"));
            agent.lends = None;
        }
        let features = Features::of([Feature::Secrets, Feature::Volumes, Feature::Binaries]);
        world.controllers = Some(Controllers::new(rng, features, AGENTS));
        world.shells = Some(Shells::new(seed, faulty));
        world.watch = Watch::of_controllers();
        world.begin();
        world
    }

    fn controllers(&mut self) -> &mut Controllers {
        self.controllers.as_mut().expect("this world has them")
    }

    /// Runs the faults, the convergence and the removal.
    pub(super) fn live_with_controllers(&mut self, calm: Instant) {
        self.run_until(calm);
        self.network.set_weather(Weather::FAIR);
        self.controllers().operator.phase = Phase::Converging;
        self.expect_within(CONVERGES_WITHIN, Cluster::unfinished_controllers);
        self.converged();
        self.controllers().operator.phase = Phase::Removing;
        self.expect_within(CONVERGES_WITHIN, |world| {
            let mut services = world.newest.1.services.services();
            let left = services.find(|(id, _)| id.as_str() != records::WEB);
            left.map(|(id, _)| format!("{id} is not removed"))
                .or_else(|| world.unremoved_rollout())
        });
    }

    pub(super) fn operate_controllers(&mut self) {
        let now = self.queue.now();
        self.queue
            .push(now + TICK, Event::Operate(Driver::Controllers));
        self.tell(&Fact::Time(now));
        // Level 1 has no records.
        if self.newest.1.level() == FormatLevel::FIRST {
            return;
        }
        let restores = match self.whole {
            Some(_) => Restores::IfDisconnected,
            None => Restores::IfGone,
        };
        self.write_volumes();
        self.run_upgrades();
        if let Some(own) = &mut self.controllers
            && own.rng.chance(50)
            && own.operator.features.has(Feature::Volumes)
            && self.newest.1.level().supports(shoal_api::Feature::Rules3)
            && let Some(command) =
                next_command(&mut own.rng, &self.newest.1, own.operator.phase, restores)
        {
            let to = Host(own.rng.below(MASTERS as u64) as usize);
            let request = Box::new(shoal_master::Request::ChangeServices(command));
            self.send_datagram(DESK, to, Packet::Order(Order::Drains(request)));
        }
        if let Some(own) = &mut self.controllers
            && own.rng.chance(100)
            && let Some(request) = own.operator.next_request(&self.newest.1)
        {
            let to = Host(own.rng.below(MASTERS as u64) as usize);
            self.send_datagram(DESK, to, Packet::Order(Order::Drains(Box::new(request))));
        }
    }

    /// The first thing that a controller has not completed.
    pub(super) fn unfinished_controllers(&self) -> Option<String> {
        self.unfinished_transfer()
            .or_else(|| self.unfinished_work())
            .or_else(|| self.unfinished_upgrade())
    }

    /// A rollout that remains after its removal, or a service or a job of one.
    pub(super) fn unremoved_rollout(&self) -> Option<String> {
        let state = &self.newest.1;
        if let Some((name, rollout)) = state.records.list::<Rollout>().next() {
            return Some(format!("{name} is not removed: {rollout:?}"));
        }
        let (name, _) = records::members(state).next()?;
        Some(format!("{name} outlives its rollout"))
    }

    fn unfinished_work(&self) -> Option<String> {
        let (state, sites) = (&self.newest.1, self.controllers.as_ref()?.operator.sites);
        let keys = Keys::of(&state.records);
        if keys.stage < keys.last_stage || keys.oldest < keys.generation {
            return Some(format!("a rotation does not finish: {keys:?}"));
        }
        if let Some((service, _)) = state.records.list::<Pending>().next() {
            return Some(format!("{service} is not restarted"));
        }
        if let Some((name, _)) = state
            .records
            .list::<SecretFallback>()
            .find(|(_, it)| it.pinned.is_none())
        {
            return Some(format!("the rotation {name} does not end"));
        }
        // The deployment of a system service waits for a first matching agent.
        let lacks_agents = |service| {
            state
                .services
                .definitions
                .system_services()
                .any(|it| it.0 == service)
                && state.services.indexes.active(service).next().is_none()
        };
        let mut running = state.services.deployments().filter(|(_, row)| row.runs());
        if let Some((id, row)) =
            running.find(|(_, row)| !row.step().iter().any(|it| lacks_agents(it.number)))
        {
            return Some(format!(
                "deployment {id} does not end: {:?} {:?}",
                row.paused, row.steps
            ));
        }
        ROLLOUTS
            .into_iter()
            .filter(|_| sites > 0)
            .find_map(|(name, _)| {
                let rollout: Rollout = state.records.get(name).unwrap_or_default();
                let updated = rollout.sites.iter().filter(|(site, it)| {
                    it.version == rollout.target.number
                        && records::deployed(state, name, site) == records::command(&rollout.target)
                });
                let is_done = updated.count() == sites && rollout.state() == RolloutState::Complete;
                (!is_done).then(|| format!("{name} does not reach every site: {rollout:?}"))
            })
    }
}
