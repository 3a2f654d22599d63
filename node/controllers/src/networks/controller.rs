//! Decides when to allocate addresses, and when to kill the tasks that have wrong ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Feature, NodeId, Timestamp};
use shoal_ledger::records::Records;
use shoal_master::networks::Pool;
use shoal_master::{Answer, Request, State, View};
use shoal_site::network::Subnet;

use super::{Range, allocate, kill_misaddressed};
use crate::grace::Grace;
use crate::limits::{NETWORK_LINGER, NETWORK_PAUSE, SUBNET_REUSE};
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
    idle: Grace<NodeId>,
}

impl<A> Networks<A> {
    /// A controller that has seen no idle subnet.
    pub fn new(agents: A) -> Networks<A> {
        Networks {
            agents,
            idle: Grace::default(),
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
            (0, _) => Inputs::default().tables(services.definitions_hash()),
            pools => self
                .agents
                .inputs(records)
                .value(pools)
                .records::<Range>(records)
                .module(services)
                .module(offers),
        };
        (view.state.level().supports(Feature::PrivateNetworks))
            .then(|| inputs.tables(jobs.demands_hash()))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (state, mut usage, mut idle) = (&round.view.state, Usage::default(), Vec::new());
        for (_, pool) in state.records.list::<Pool>() {
            let range = Range { all: pool.range };
            usage.agents = usage
                .agents
                .max(pool.leases.len() as f64 / f64::from(range.agents()));
            usage.services = usage
                .services
                .max(pool.addresses.len() as f64 / f64::from(range.services()));
            for lease in pool.leases {
                if let Some(since) = lease.idle_since.map(Timestamp::from_nanos) {
                    idle.push(lease.node.into());
                    let ends = [since + NETWORK_LINGER, since + SUBNET_REUSE].into_iter();
                    ends.filter(|it| round.calendar < *it)
                        .for_each(|it| round.wake.at_calendar(it));
                }
            }
        }
        round.effects.push(usage);
        self.idle.observe(idle, round.now, SUBNET_REUSE);
        let mut reserved = BTreeSet::new();
        for (node, end) in self.idle.running(round.now) {
            reserved.insert(*node);
            round.wake.at(*end);
        }
        let writes = allocate(state, &self.agents, &reserved, round.calendar);
        if !writes.is_empty() {
            round
                .requests
                .push_back((Request::ChangeRecords(writes), ()));
        } else if state.services.hold().is_none() {
            // During the hold after a restore, addresses may be outdated, and a killed instance is not replaced.
            round
                .requests
                .extend(kill_misaddressed(state).into_iter().map(|it| (it, ())));
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reset(&mut self) -> Vec<Usage> {
        self.idle = Grace::default();
        vec![Usage::default()]
    }
}
