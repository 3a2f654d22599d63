//! Allocates the subnets and virtual addresses of private networks.
//!
//! The search for an address starts at a hash of its owner. A restored ledger and a recreated service therefore
//! usually get the same address again, and another owner rarely does.

mod controller;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_api::{Feature, NodeId, Prng, Timestamp};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::networks::{CLUSTER, Lease, Pool, address_of, scope_of};
use shoal_master::{Request, State};
use shoal_site::network::{DEFAULT_RANGES, Subnet, Tunnel};

pub use self::controller::{Agents, Networks, Usage};
use crate::limits::{NETWORK_LINGER, SUBNET_REUSE, VIRTUAL_ADDRESSES};

/// The prefix length of an agent's subnet.
const PREFIX: u32 = 24;
const SUBNET_SIZE: u32 = 1 << (32 - PREFIX);

/// The address range of a scope, under its name. It begins with the virtual addresses, and the subnets follow.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Range {
    /// All addresses.
    #[prost(message, required, tag = "1")]
    pub all: Subnet,
}

impl Record for Range {
    const KIND: u32 = 25;
}

impl Range {
    /// The range of a scope: the configured one, the one in use or the first default.
    pub fn of(records: &Records, scope: &str) -> Range {
        Range::configured(records, scope).unwrap_or_else(|| Range {
            all: records
                .get::<Pool>(scope)
                .map_or(DEFAULT_RANGES[0], |it| it.range),
        })
    }

    fn configured(records: &Records, scope: &str) -> Option<Range> {
        records.get(scope).or_else(|| records.get(CLUSTER))
    }

    /// Parses a range.
    ///
    /// # Errors
    /// It is malformed, public, too small or too large.
    pub fn parse(text: &str) -> Result<Range, &'static str> {
        let all: Subnet = text.parse()?;
        let first = Ipv4Addr::from(all.address);
        let last = Ipv4Addr::from(all.address | u32::MAX.checked_shr(all.prefix).unwrap_or(0));
        if !(13..=22).contains(&all.prefix) {
            return Err("the prefix length must be between 13 and 22");
        }
        if !(last.is_private() && first.is_private()
            || matches!(first.octets(), [100, 64..128, ..]))
        {
            return Err(
                "it must be within 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 or 100.64.0.0/10",
            );
        }
        Ok(Range { all })
    }

    /// The number of virtual addresses.
    pub fn services(self) -> u32 {
        (self.size() / 16).clamp(SUBNET_SIZE, VIRTUAL_ADDRESSES)
    }

    /// The number of subnets.
    pub fn agents(self) -> u32 {
        (self.size() - self.services()) / SUBNET_SIZE
    }

    fn size(self) -> u32 {
        1 << (32 - self.all.prefix)
    }

    fn subnets(self, node: NodeId) -> impl Iterator<Item = Subnet> {
        let first = self.all.address + self.services();
        search(&node.to_string(), self.agents()).map(move |slot| Subnet {
            address: first + slot * SUBNET_SIZE,
            prefix: PREFIX,
        })
    }
}

/// Each number below `count`, in the order in which this owner tries them.
fn search(owner: &str, count: u32) -> impl Iterator<Item = u32> + use<> {
    let start = Prng::new(0).child(owner).below(count.into()) as u32;
    (start..count).chain(0..start)
}

/// An agent that may be a peer.
#[derive(Clone, Debug, Default)]
struct Candidate {
    is_needed: bool,
    /// The address of one of its tasks.
    claim: Option<u32>,
}

/// What one scope needs.
#[derive(Debug, Default)]
struct Wanted<'a> {
    workloads: BTreeSet<&'a str>,
    agents: BTreeMap<NodeId, Candidate>,
    /// The nodes whose idle subnets stay reserved, whatever the calendar says.
    reserved: BTreeSet<NodeId>,
}

/// Records the tunnels that peers have reported. Any master may commit this.
pub fn register(tunnels: &BTreeMap<NodeId, Tunnel>, records: &Records, writes: &mut Transaction) {
    for (scope, mut pool) in records.list::<Pool>() {
        let mut has_changed = false;
        for lease in pool.leases.iter_mut().filter(|it| !it.is_released) {
            if let Some(tunnel) = tunnels.get(&lease.node.into()) {
                has_changed |= lease.tunnel.replace(tunnel.clone()) != lease.tunnel;
            }
        }
        if has_changed {
            writes.put(scope, &pool);
        }
    }
}

/// The writes that give every workload and every needed agent its addresses, and free the others.
fn allocate(
    state: &State,
    agents: &impl Agents,
    reserved: &BTreeSet<NodeId>,
    now: Timestamp,
) -> Transaction {
    let mut scopes = BTreeMap::<Arc<str>, Wanted<'_>>::new();
    let pools: BTreeMap<&str, Pool> = state.records.list().collect();
    scopes.extend(
        pools
            .keys()
            .map(|scope| (Arc::from(*scope), Wanted::default())),
    );
    for (scope, workloads) in state.private_workloads() {
        scopes.entry(scope).or_default().workloads = workloads;
    }
    let gateways = std::cell::LazyCell::new(|| agents.gateways(state));
    for (agent, row) in state.offers.agents() {
        let node = row.info.node;
        if let Some(wanted) = scopes.get_mut(&scope_of(&row.info))
            && state.offers.agent_of(node) == Some(agent)
            && row.info.supports(Feature::PrivateNetworks)
            && !agents.is_evicted(&state.records, node)
        {
            let mut tasks = state.private_tasks(agent).peekable();
            let is_needed = tasks.peek().is_some() || gateways.contains(&node);
            let claim = tasks.find_map(|it| address_of(&it));
            wanted.agents.insert(node, Candidate { is_needed, claim });
        }
    }
    let mut writes = Transaction::new(&state.records);
    for (scope, mut wanted) in scopes {
        let old = pools.get(&*scope);
        let holders = old
            .iter()
            .flat_map(|it| &it.leases)
            .map(|it| it.node.into());
        wanted.reserved = holders.filter(|it| reserved.contains(it)).collect();
        let may_choose = state.level().supports(Feature::NetworkRanges)
            && old.is_none_or(|it| it.leases.is_empty())
            && Range::configured(&state.records, &scope).is_none();
        let range = match may_choose {
            true => wanted.default_range(&agents.occupied()),
            false => Range::of(&state.records, &scope),
        };
        let new = wanted.pool(old, range, now);
        if new.leases.is_empty() && new.addresses.is_empty() {
            writes.delete::<Pool>(&scope);
        } else if old != Some(&new) {
            writes.put(&scope, &new);
        }
    }
    writes
}

/// Kills the tasks whose address is outside their agent's subnet, after a restore or a change of the range.
fn kill_misaddressed(state: &State) -> Vec<Request> {
    let leases = state
        .records
        .list::<Pool>()
        .flat_map(|(_, pool)| pool.leases);
    let leases = leases
        .filter(|it| !it.is_released)
        .filter_map(|it| Some((state.offers.agent_of(it.node.into())?, it.subnet)));
    let tasks = leases.flat_map(|(agent, subnet)| {
        state.private_tasks(agent).filter(move |it| {
            it.row.kill.is_none() && address_of(it).is_some_and(|own| !subnet.contains(own))
        })
    });
    tasks
        .map(|it| Request::KillTask {
            framework: it.key.framework.clone(),
            task: it.key.task.clone(),
            grace: None,
        })
        .collect()
}

impl Wanted<'_> {
    /// The default range that tasks still use after a restore, or else the one that the fewest hosts use.
    fn default_range(&self, occupied: &BTreeMap<NodeId, Arc<Vec<Subnet>>>) -> Range {
        let best = DEFAULT_RANGES.into_iter().min_by_key(|range| {
            let mut claims = self.agents.values().filter_map(|it| it.claim);
            let hosts = self.agents.keys().filter_map(|node| occupied.get(node));
            (
                !claims.any(|it| range.contains(it)),
                hosts.filter(|it| it.contains(range)).count(),
            )
        });
        Range {
            all: best.expect("there are default ranges"),
        }
    }

    fn pool(&self, old: Option<&Pool>, range: Range, now: Timestamp) -> Pool {
        let mut pool = old
            .filter(|it| it.range == range.all)
            .cloned()
            .unwrap_or_default();
        pool.range = range.all;
        let mut used: BTreeSet<u32> = pool.addresses.values().copied().collect();
        pool.addresses
            .retain(|id, _| self.workloads.contains(id.as_str()));
        for id in &self.workloads {
            if !pool.addresses.contains_key(*id) && used.len() < range.services() as usize {
                let mut all = search(id, range.services()).map(|slot| range.all.address + slot);
                pool.addresses.extend(
                    all.find(|it| used.insert(*it))
                        .map(|it| ((*id).to_owned(), it)),
                );
            }
        }
        self.lease(&mut pool.leases, range);
        pool.leases.retain_mut(|lease| self.renew(lease, now));
        pool
    }

    /// Agents whose tasks have addresses choose first, so that those tasks survive a restore.
    fn lease(&self, leases: &mut Vec<Lease>, range: Range) {
        let holders: BTreeSet<NodeId> = leases.iter().map(|it| it.node.into()).collect();
        let mut used: BTreeSet<u32> = leases.iter().map(|it| it.subnet.address).collect();
        let mut lacking = Vec::from_iter(
            self.agents
                .iter()
                .filter(|(node, it)| it.is_needed && !holders.contains(node)),
        );
        lacking.sort_by_key(|(_, it)| it.claim.is_none());
        for (node, agent) in lacking {
            let claimed = agent
                .claim
                .and_then(|own| range.subnets(*node).find(|it| it.contains(own)));
            let mut all = claimed.into_iter().chain(range.subnets(*node));
            let Some(subnet) = all.find(|it| used.insert(it.address)) else {
                return;
            };
            leases.push(Lease {
                node: (*node).into(),
                subnet,
                ..Lease::default()
            });
        }
    }

    /// Updates a lease, and returns whether it stays.
    fn renew(&self, lease: &mut Lease, now: Timestamp) -> bool {
        let agent = self.agents.get(&lease.node.into());
        if agent.is_some_and(|it| it.is_needed) {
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

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_nanos(1);

    /// It has three subnets.
    fn small() -> Range {
        Range::parse("10.1.0.0/22").unwrap()
    }

    fn wanted(nodes: &[u128]) -> Wanted<'static> {
        let needed = Candidate {
            is_needed: true,
            claim: None,
        };
        Wanted {
            workloads: ["/db"].into(),
            reserved: BTreeSet::new(),
            agents: nodes
                .iter()
                .map(|it| (NodeId(*it), needed.clone()))
                .collect(),
        }
    }

    fn peers(pool: &Pool) -> Vec<u128> {
        let active = pool.leases.iter().filter(|it| !it.is_released);
        active.map(|it| NodeId::from(it.node).0).collect()
    }

    #[test]
    fn the_default_range_avoids_the_hosts_of_its_scope_unless_tasks_use_it() {
        let [first, second, ..] = DEFAULT_RANGES;
        let occupied = BTreeMap::from([(NodeId(2), Arc::new(vec![first]))]);
        assert_eq!(wanted(&[1]).default_range(&occupied).all, first);
        let mut both = wanted(&[1, 2]);
        assert_eq!(both.default_range(&occupied).all, second);
        both.agents.get_mut(&NodeId(1)).unwrap().claim = Some(first.address + 5000);
        assert_eq!(both.default_range(&occupied).all, first);
    }

    #[test]
    fn a_gone_agent_leaves_at_once_and_its_subnet_is_reused_late() {
        let mut first = wanted(&[1, 2, 3]).pool(None, small(), START);
        first.leases[0].tunnel = Some(Tunnel::default());
        let next = |old: &Pool, now| wanted(&[2, 3, 4]).pool(Some(old), small(), now);
        let second = next(&next(&first, START), START + NETWORK_LINGER);
        assert_eq!(
            (peers(&second), &second.leases[0].tunnel),
            (vec![2, 3], &None)
        );
        let third = next(&next(&second, START + SUBNET_REUSE), START + SUBNET_REUSE);
        assert_eq!(
            (peers(&third), third.leases[2].subnet),
            (vec![2, 3, 4], first.leases[0].subnet)
        );
        assert_eq!(third.addresses, first.addresses);
    }

    #[test]
    fn a_calendar_that_is_ahead_frees_no_reserved_subnet() {
        let (busy, mut gone) = (wanted(&[1]).pool(None, small(), START), wanted(&[]));
        gone.reserved.insert(NodeId(1));
        let idle = gone.pool(Some(&busy), small(), START);
        assert_eq!(
            gone.pool(Some(&idle), small(), START + SUBNET_REUSE)
                .leases
                .len(),
            1
        );
    }

    #[test]
    fn an_idle_agent_lingers_only_while_workloads_exist() {
        let mut wanted = wanted(&[1]);
        let busy = wanted.pool(None, small(), START);
        wanted.agents.insert(NodeId(1), Candidate::default());
        let idle = wanted.pool(Some(&busy), small(), START);
        assert_eq!(peers(&idle), [1]);
        assert!(peers(&wanted.pool(Some(&idle), small(), START + NETWORK_LINGER)).is_empty());
        wanted.workloads.clear();
        assert!(peers(&wanted.pool(Some(&idle), small(), START)).is_empty());
    }

    #[test]
    fn after_a_restore_only_one_agent_keeps_a_subnet_that_tasks_use() {
        let mut wanted = wanted(&[1, 2, 3]);
        let contested = small().subnets(NodeId(1)).next().unwrap();
        wanted
            .agents
            .values_mut()
            .skip(1)
            .for_each(|it| it.claim = Some(contested.address + 7));
        let pool = wanted.pool(None, small(), START);
        let holders = pool.leases.iter().filter(|it| it.subnet == contested);
        assert_eq!(
            Vec::from_iter(holders.map(|it| NodeId::from(it.node))),
            [NodeId(2)]
        );
        assert_eq!(pool.leases.len(), 3);
    }

    #[test]
    fn a_full_range_gives_no_address_twice_and_a_new_one_renumbers() {
        let ids = Vec::from_iter((0..300).map(|it| format!("/{it}")));
        let wanted = Wanted {
            workloads: ids.iter().map(String::as_str).collect(),
            ..wanted(&[1])
        };
        let full = wanted.pool(None, small(), START);
        assert_eq!(
            (
                full.addresses.len(),
                BTreeSet::from_iter(full.addresses.values()).len()
            ),
            (256, 256)
        );
        let range = Range::parse("100.64.0.0/16").unwrap();
        let pool = wanted.pool(Some(&full), range, START);
        assert_eq!(
            pool.addresses
                .values()
                .filter(|it| range.all.contains(**it))
                .count(),
            300
        );
        assert!(range.all.overlaps(pool.leases[0].subnet));
        for bad in [
            "10.1.0.1/16",
            "10.0.0.0/8",
            "10.1.0.0/24",
            "8.8.0.0/16",
            "192.168.0.0/15",
            "::/16",
            "10.0.0.0/99",
        ] {
            assert!(Range::parse(bad).is_err(), "{bad}");
        }
    }
}
