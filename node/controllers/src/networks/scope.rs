//! Computes the addresses of one scope from its last ones and from what it needs. It reads no ledger and no clock.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{NodeId, Timestamp};
use shoal_master::networks::{Lease, Pool, Vacancies};
use shoal_site::network::Subnet;

use super::range::{Range, used_subnets};
use crate::limits::{NETWORK_LINGER, SPARE_SUBNETS, SUBNET_REUSE};

/// An agent that may be a peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Candidate {
    /// Whether it has a task, a standby or a pin with private networks.
    pub has_tasks: bool,
    /// Whether it forwards clients to such tasks.
    pub is_gateway: bool,
    pub is_connected: bool,
    /// The address of one of its tasks.
    pub claim: Option<u32>,
    /// Its own IPv4 address.
    pub host: Option<u32>,
    /// Set while it is unreachable.
    pub absence: Option<Absence>,
}

/// What happens to the subnet of an unreachable agent. No such agent gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Absence {
    /// It keeps it.
    Awaited,
    /// It leaves the table if the range is full and another agent lacks a subnet.
    Dispensable,
    /// It leaves the table.
    Abandoned,
}

impl Candidate {
    fn is_needed(&self) -> bool {
        self.has_tasks || self.is_gateway
    }
}

/// What one scope needs.
#[derive(Debug, Default)]
pub(super) struct Scope<'a> {
    pub workloads: BTreeSet<&'a str>,
    pub agents: BTreeMap<NodeId, Candidate>,
    /// Whether a new range keeps the addresses that it contains.
    pub resizes: bool,
    /// The nodes whose idle subnets stay reserved, whatever the calendar says.
    pub reserved: BTreeSet<NodeId>,
    /// The nodes that left the table so long ago that another agent may have their subnet.
    pub reusable: BTreeSet<NodeId>,
    /// The gateways that have only just asked for a subnet.
    pub waiting: BTreeSet<NodeId>,
}

impl Scope<'_> {
    /// The default range that tasks still use after a restore, or else the one that the fewest hosts use.
    pub fn default_range(
        &self,
        defaults: &[Subnet],
        current: Option<Subnet>,
        occupied: &BTreeMap<NodeId, Arc<Vec<Subnet>>>,
    ) -> Range {
        let best = defaults.iter().min_by_key(|range| {
            let mut claims = self.agents.values().filter_map(|it| it.claim);
            let hosts = self.agents.iter().filter(|(node, agent)| {
                agent.host.is_some_and(|it| range.contains(it))
                    || occupied.get(node).is_some_and(|it| it.contains(range))
            });
            let is_claimed = claims.any(|it| range.contains(it));
            (!is_claimed, hosts.count(), current != Some(**range))
        });
        Range {
            all: *best.expect("there are default ranges"),
        }
    }

    /// The next addresses of the scope.
    pub fn pool(&self, old: Option<&Pool>, range: Range, now: Timestamp) -> Pool {
        let mut pool = old
            .filter(|it| it.range == range.all || self.resizes && range.holds(it))
            .cloned()
            .unwrap_or_default();
        pool.range = range.all;
        pool.leases
            .retain_mut(|it| range.all.contains(it.subnet.address) && self.renew(it, now));
        self.address(&mut pool, range);
        self.lease(&mut pool, range);
        self.make_room(&mut pool, range, now);
        pool
    }

    /// What placement must know about `pool`, if that could run out of subnets.
    pub fn vacancies(&self, pool: &Pool, range: Range) -> Option<Vacancies> {
        let free = self.free(pool, range);
        let held = pool.leases.iter().filter(|it| !self.is_reusable(it));
        (free < self.lacking(pool).count() + SPARE_SUBNETS).then(|| Vacancies {
            free: free as u32,
            holders: held.map(|it| it.node).collect(),
        })
    }

    /// The number of subnets that agents can get now.
    pub fn free(&self, pool: &Pool, range: Range) -> usize {
        range.unused(pool) + pool.leases.iter().filter(|it| self.is_reusable(it)).count()
    }

    /// The agents that have no subnet, or one that another agent may take.
    pub fn lacking(&self, pool: &Pool) -> impl Iterator<Item = (&NodeId, &Candidate)> + use<'_> {
        let held = pool.leases.iter().filter(|it| !self.is_reusable(it));
        let holders: BTreeSet<NodeId> = held.map(|it| it.node.into()).collect();
        self.agents.iter().filter(move |it| !holders.contains(it.0))
    }

    fn is_reusable(&self, lease: &Lease) -> bool {
        lease.is_released && self.reusable.contains(&lease.node.into())
    }

    fn address(&self, pool: &mut Pool, range: Range) {
        let leased = BTreeSet::from_iter(pool.leases.iter().map(|it| it.subnet.address));
        let mut used: BTreeSet<u32> = pool.addresses.values().copied().collect();
        pool.addresses
            .retain(|id, _| self.workloads.contains(id.as_str()));
        for id in &self.workloads {
            if !pool.addresses.contains_key(*id) && used.len() < range.services() as usize {
                let Some(address) = range.addresses(id, &leased).find(|it| used.insert(*it)) else {
                    return;
                };
                pool.addresses.insert((*id).to_owned(), address);
            }
        }
    }

    /// Agents whose tasks have addresses choose first, so that those tasks survive a restore or an absence. A released
    /// subnet is the last choice, so that its agent usually gets it back.
    fn lease(&self, pool: &mut Pool, range: Range) {
        let mut lacking = Vec::from_iter(self.lacking(pool).filter(|it| it.1.absence.is_none()));
        let is_short = lacking.len() > self.free(pool, range);
        lacking.retain(|(node, it)| {
            it.has_tasks || it.is_gateway && !(is_short && self.waiting.contains(node))
        });
        lacking.sort_by_key(|(_, it)| (it.claim.is_none(), !it.has_tasks));
        let mut used = used_subnets(pool);
        for (node, agent) in lacking {
            let claimed = agent
                .claim
                .and_then(|own| range.subnets(*node).find(|it| it.contains(own)));
            let mut all = claimed.into_iter().chain(range.subnets(*node));
            let unused = all.find(|it| used.insert(it.address));
            let Some(subnet) = unused.or_else(|| self.reclaim(&mut pool.leases)) else {
                return;
            };
            pool.leases.push(Lease {
                node: (*node).into(),
                subnet,
                ..Lease::default()
            });
        }
    }

    /// Removes the reusable lease that has been idle for the longest time.
    fn reclaim(&self, leases: &mut Vec<Lease>) -> Option<Subnet> {
        let reusable = leases
            .iter()
            .enumerate()
            .filter(|it| self.is_reusable(it.1));
        let (at, _) = reusable.min_by_key(|it| it.1.idle_since)?;
        Some(leases.remove(at).subnet)
    }

    /// In a full range, releases as many subnets of absent agents as connected agents lack.
    fn make_room(&self, pool: &mut Pool, range: Range, now: Timestamp) {
        if self.free(pool, range) > 0 {
            return;
        }
        let lacking = self.lacking(pool).filter(|it| it.1.is_connected).count();
        let released = pool.leases.iter().filter(|it| it.is_released).count();
        let mut absent = Vec::from_iter(pool.leases.iter_mut().filter_map(|lease| {
            let agent = self.agents.get(&lease.node.into())?;
            let yields = !lease.is_released && agent.absence >= Some(Absence::Dispensable);
            yields.then_some((agent.has_tasks, lease))
        }));
        absent.sort_by_key(|it| it.0);
        for (_, lease) in absent.into_iter().take(lacking.saturating_sub(released)) {
            (lease.is_released, lease.tunnel) = (true, None);
            lease.idle_since = Some(now.as_nanos());
        }
    }

    /// Updates a lease, and returns whether it stays.
    fn renew(&self, lease: &mut Lease, now: Timestamp) -> bool {
        let agent = self
            .agents
            .get(&lease.node.into())
            .filter(|it| match it.absence {
                None => true,
                Some(Absence::Awaited | Absence::Dispensable) => !lease.is_released,
                Some(Absence::Abandoned) => false,
            });
        if agent.is_some_and(Candidate::is_needed) {
            (lease.idle_since, lease.is_released) = (None, false);
            return true;
        }
        // A clock that was far ahead must not keep the subnet.
        let since = lease
            .idle_since
            .map(Timestamp::from_nanos)
            .filter(|it| *it <= now + SUBNET_REUSE)
            .unwrap_or(now);
        lease.idle_since = Some(since.as_nanos());
        lease.is_released |=
            agent.is_none() || self.workloads.is_empty() || since + NETWORK_LINGER <= now;
        lease.tunnel.take_if(|_| lease.is_released);
        now < since + SUBNET_REUSE || self.reserved.contains(&lease.node.into())
    }
}
