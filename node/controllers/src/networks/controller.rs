//! Decides when to allocate addresses, and when to kill the tasks that have wrong ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Feature, Instant, NodeId, Timestamp};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::networks::Pool;
use shoal_master::{Answer, Request, State, View};
use shoal_offers::Presence;
use shoal_site::network::Subnet;

use super::{Range, Scopes, kill_misaddressed, scopes};
use crate::grace::Grace;
use crate::limits::{
    GATEWAY_WAIT, LONG_ABSENCE, NETWORK_LINGER, NETWORK_PAUSE, SUBNET_QUARANTINE, SUBNET_REUSE,
};
use crate::machine::Deadlines;
use crate::{Controller, Inputs, Round};

/// Reads the records about agents that other crates define.
pub trait Agents: std::fmt::Debug {
    /// The fingerprint of those records.
    fn inputs(&self, records: &Records) -> Inputs;
    /// The agents that publish a port or run the ingress for a service in a private network.
    fn gateways(&self, state: &State) -> BTreeSet<NodeId>;
    /// Whether a node's certificate is revoked.
    fn is_evicted(&self, records: &Records, node: NodeId) -> bool;
    /// The default ranges that each agent's host already uses. They matter only for a scope's first subnet.
    fn occupied(&self) -> BTreeMap<NodeId, Arc<Vec<Subnet>>> {
        BTreeMap::new()
    }
}

/// The highest shares of a range that are in use, from 0 to 1.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The share of subnets.
    pub agents: f64,
    /// The share of virtual addresses.
    pub services: f64,
}

/// The controller.
#[derive(Debug)]
pub struct Networks<A> {
    agents: A,
    timers: Timers,
}

/// For how long each node has been in a state.
#[derive(Debug, Default)]
struct Timers {
    /// It does not need its subnet.
    idle: Grace<Holder>,
    /// It has a subnet, and is not in the table.
    released: Grace<Holder>,
    /// It is a gateway without a subnet.
    waiting: Grace<Holder>,
    unreachable: Grace<NodeId>,
}

/// A node in a scope.
type Holder = (Arc<str>, NodeId);

impl<A> Networks<A> {
    /// A controller that has seen no idle subnet.
    pub fn new(agents: A) -> Networks<A> {
        Networks {
            agents,
            timers: Timers::default(),
        }
    }
}

impl<A: Agents> Networks<A> {
    /// The writes that give every workload and every needed agent its addresses, and free the others.
    fn allocate(&self, state: &State, scopes: &Scopes<'_>, now: Timestamp) -> (Transaction, Usage) {
        let (records, mut usage) = (&state.records, Usage::default());
        let mut writes = Transaction::new(records);
        for (name, scope) in scopes {
            let old = records.get::<Pool>(name);
            let may_choose = state.level().supports(Feature::NetworkRanges)
                && old.as_ref().is_none_or(|it| it.leases.is_empty())
                && Range::configured(records, name).is_none();
            let current = old.as_ref().map(|it| it.range);
            let range = match may_choose {
                true => {
                    let defaults = Range::defaults(state, name);
                    scope.default_range(defaults, current, &self.agents.occupied())
                }
                false => Range::of(state, name),
            };
            let new = scope.pool(old.as_ref(), range, now);
            let all = new.leases.len() + range.unused(&new);
            let agents = 1.0 - scope.free(&new, range) as f64 / all.max(1) as f64;
            let services = new.addresses.len() as f64 / f64::from(range.services());
            usage.agents = usage.agents.max(agents);
            usage.services = usage.services.max(services);
            if state.level().supports(Feature::SubnetReuse) {
                let vacancies = scope
                    .vacancies(&new, range)
                    .filter(|_| !scope.agents.is_empty());
                replace(&mut writes, name, records.get(name), vacancies);
            }
            let is_used = !(new.leases.is_empty() && new.addresses.is_empty());
            replace(&mut writes, name, old, is_used.then_some(new));
        }
        (writes, usage)
    }
}

fn replace<R: Record + PartialEq>(
    writes: &mut Transaction,
    name: &str,
    old: Option<R>,
    new: Option<R>,
) {
    match new {
        _ if old == new => {}
        Some(new) => writes.put(name, &new),
        None => writes.delete::<R>(name),
    }
}

impl Timers {
    /// The nodes that have been unreachable for [`LONG_ABSENCE`].
    fn long_absent(
        &mut self,
        state: &State,
        now: Instant,
        wake: &mut Deadlines,
    ) -> BTreeSet<NodeId> {
        let all = state.offers.agents().map(|(_, row)| row);
        let absent = all.filter(|it| matches!(it.presence, Presence::Unreachable { .. }));
        self.unreachable
            .observe(absent.map(|it| it.info.node), now, LONG_ABSENCE);
        self.unreachable.running(now).for_each(|it| wake.at(*it.1));
        self.unreachable.expired(now).copied().collect()
    }

    /// Advances the timers of idle subnets, released subnets and waiting gateways, and passes their
    /// state to each scope. A timer starts once the ledger has the change, because peers learn of
    /// the change only then.
    fn advance(
        &mut self,
        state: &State,
        scopes: &mut Scopes<'_>,
        (now, calendar): (Instant, Timestamp),
        wake: &mut Deadlines,
    ) {
        let reuses = state.level().supports(Feature::SubnetReuse);
        let (mut idle, mut released, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
        for (name, scope) in scopes.iter_mut() {
            scope.resizes = reuses;
            let pool = state.records.get::<Pool>(name).unwrap_or_default();
            let holder = |node| (Arc::clone(name), node);
            let gateways = scope.lacking(&pool).filter(|it| reuses && it.1.is_gateway);
            waiting.extend(gateways.map(|it| holder(*it.0)));
            for lease in &pool.leases {
                if let Some(since) = lease.idle_since.map(Timestamp::from_nanos) {
                    idle.push(holder(lease.node.into()));
                    let ends = [since + NETWORK_LINGER, since + SUBNET_REUSE].into_iter();
                    ends.filter(|it| calendar < *it)
                        .for_each(|it| wake.at_calendar(it));
                }
                // A restored ledger does not know which agents have returned since its backup.
                if lease.is_released && reuses && state.services.hold().is_none() {
                    released.push(holder(lease.node.into()));
                }
            }
        }
        self.idle.observe(idle, now, SUBNET_REUSE);
        self.released.observe(released, now, SUBNET_QUARANTINE);
        self.waiting.observe(waiting, now, GATEWAY_WAIT);
        for timer in [&self.idle, &self.released, &self.waiting] {
            timer.running(now).for_each(|it| wake.at(*it.1));
        }
        let known = "it was observed in these scopes";
        for ((name, node), _) in self.idle.running(now) {
            scopes.get_mut(name).expect(known).reserved.insert(*node);
        }
        for (name, node) in self.released.expired(now) {
            scopes.get_mut(name).expect(known).reusable.insert(*node);
        }
        for ((name, node), _) in self.waiting.running(now) {
            scopes.get_mut(name).expect(known).waiting.insert(*node);
        }
    }
}

impl<A: Agents> Controller for Networks<A> {
    const INTERVAL: Duration = NETWORK_PAUSE;
    type Purpose = ();
    type Effect = Usage;
    type Report = std::convert::Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let State {
            services,
            jobs,
            offers,
            records,
            ..
        } = &*view.state;
        let inputs = match records.version::<Pool>() {
            (0, _) => match records.version::<Range>() {
                (0, _) => Inputs::default(),
                ranges => Inputs::default().value(ranges).tables(offers.agents_hash()),
            }
            .tables(services.definitions_hash()),
            pools => self
                .agents
                .inputs(records)
                .value(pools)
                .records::<Range>(records)
                .module(services)
                .module(offers),
        };
        (view.state.level().supports(Feature::PrivateNetworks)).then(|| {
            inputs
                .tables(jobs.demands_hash())
                .value(view.state.level().0)
        })
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, wake) = (&round.view.state, &mut round.wake);
        let long_absent = self.timers.long_absent(state, round.now, wake);
        let mut scopes = scopes(&round.view, &self.agents, &long_absent);
        self.timers
            .advance(state, &mut scopes, (round.now, round.calendar), wake);
        let (writes, usage) = self.allocate(state, &scopes, round.calendar);
        round.effects.push(usage);
        if !writes.is_empty() {
            round
                .requests
                .push_back((Request::ChangeRecords(writes), ()));
        } else if state.services.hold().is_none() {
            // During the hold after a restore, addresses may be outdated, and a killed instance is not replaced.
            round.requests.extend(
                kill_misaddressed(state, &scopes)
                    .into_iter()
                    .map(|it| (it, ())),
            );
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reset(&mut self) -> Vec<Usage> {
        self.timers = Timers::default();
        vec![Usage::default()]
    }
}
