//! Decides which of the router's tracked flows are stale. Once a flow is deleted, its next TCP
//! segment is answered with a reset, and its next datagram goes to a current instance.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Instant;
use std::{fs, io};

use shoal_api::network::Transport;
use shoal_netlink::sockets;

use super::plan::{Plan, gateway};
use crate::conntrack::Flow;
use crate::settings::Subnet;
use crate::{Leases, limits, space};

const FLOW_COUNT_FILE: &str = "/proc/sys/net/netfilter/nf_conntrack_count";
const COUNTERS_FILE: &str = "/proc/thread-self/net/snmp";

/// The task addresses that have left the plan, and when. They get a grace period, because a table can lack a live
/// task for a moment.
#[derive(Debug, Default)]
pub struct Departures(BTreeMap<Ipv4Addr, Instant>);

impl Departures {
    /// Notes the differences between two plans. Returns the addresses whose grace period has just ended.
    pub fn advance(&mut self, old: Option<&Plan>, new: &Plan, now: Instant) -> BTreeSet<Ipv4Addr> {
        let left = old.iter().flat_map(|old| old.tasks.difference(&new.tasks));
        self.0.extend(left.map(|address| (*address, now)));
        self.0.retain(|address, _| !new.tasks.contains(address));
        let due = self
            .0
            .iter()
            .filter(|(_, since)| now >= **since + limits::DEPARTURE_GRACE);
        let gone: BTreeSet<Ipv4Addr> = due.map(|(address, _)| *address).collect();
        self.0.retain(|address, _| !gone.contains(address));
        gone
    }

    /// Whether to delete a flow. It also notes a destination that left while the agent was not running.
    pub fn is_stale(
        &mut self,
        plan: &Plan,
        gone: &BTreeSet<Ipv4Addr>,
        transport: Transport,
        flow: Flow,
        now: Instant,
    ) -> bool {
        let (client, reached) = (flow.original.source.ip(), flow.reply.source.ip());
        if gone.contains(client) || gone.contains(reached) {
            return true;
        }
        let is_router = *reached == gateway(Subnet::around(*reached, plan.subnet.prefix()));
        let is_unknown =
            plan.range.contains(*reached) && !is_router && !plan.tasks.contains(reached);
        if is_unknown {
            self.0.entry(*reached).or_insert(now);
        }
        let backends = plan.services.get(flow.original.destination.ip());
        transport == Transport::Udp
            && (is_unknown || backends.is_some_and(|all| !all.contains(reached)))
    }
}

/// The open flows of a router.
///
/// A listing walks the hash table of the whole machine, even for a namespace without flows. So it is repeated only if the
/// router has forwarded a packet, or if a flow may have expired.
#[derive(Clone, Debug, Default)]
pub struct OpenFlows {
    /// The addresses at both ends, as client and server.
    pub ends: BTreeSet<[Ipv4Addr; 2]>,
    /// The number of forwarded packets before the last listing, and its time.
    listed: Option<(u64, Instant)>,
}

impl OpenFlows {
    /// The flows in this thread's namespace.
    pub fn refreshed(self) -> io::Result<OpenFlows> {
        let counters = fs::read_to_string(COUNTERS_FILE).unwrap_or_default();
        let (forwarded, now) = (forwarded_packets(&counters), Instant::now());
        if self.is_current(forwarded, now) {
            return Ok(self);
        }
        let mut ends = BTreeSet::new();
        if !fs::read_to_string(FLOW_COUNT_FILE).is_ok_and(|it| it.trim() == "0") {
            shoal_netlink::conntrack::each_open(|flow| {
                ends.insert([*flow.original.source.ip(), *flow.reply.source.ip()]);
            })?;
        }
        let listed = forwarded.map(|it| (it, now));
        Ok(OpenFlows { ends, listed })
    }

    fn is_current(&self, forwarded: Option<u64>, now: Instant) -> bool {
        (self.listed)
            .is_some_and(|(count, at)| Some(count) == forwarded && now < at + limits::IDLE_FLOWS)
    }
}

/// Reads `ForwDatagrams` from the first two lines of `/proc/net/snmp`, which have the names and the values.
fn forwarded_packets(counters: &str) -> Option<u64> {
    let mut lines = counters.lines().map(str::split_whitespace);
    let mut pairs = lines.next()?.zip(lines.next()?);
    pairs.find(|it| it.0 == "ForwDatagrams")?.1.parse().ok()
}

/// Aborts this agent's ends of deleted TCP flows. A task that only waits sends no segment that the router could reset.
pub fn abort_sockets(leases: &Leases, flows: &[Flow]) {
    let mut by_task = BTreeMap::<Ipv4Addr, BTreeSet<sockets::Ends>>::new();
    for end in flows.iter().flat_map(|it| [it.original, it.reply]) {
        by_task
            .entry(*end.source.ip())
            .or_default()
            .insert((end.source, end.destination));
    }
    for (lease, member) in leases.members() {
        if let Some(own) = by_task.get(&member.address)
            && let Err(error) = space::within(&lease.space, || sockets::abort(own))
            && space::path(&lease.space).exists()
        {
            tracing::warn!(%error, "cannot reset the idle connections of a task; the kernel needs CONFIG_INET_DIAG_DESTROY");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flows_are_listed_again_after_traffic_or_a_minute() {
        let counters = "Ip: Forwarding InReceives ForwDatagrams\nIp: 1 90 7\nIcmp: InMsgs\n";
        let (forwarded, now) = (forwarded_packets(counters), Instant::now());
        let flows = OpenFlows {
            ends: BTreeSet::new(),
            listed: Some((7, now)),
        };
        assert!(flows.is_current(forwarded, now));
        assert!(!flows.is_current(forwarded, now + limits::IDLE_FLOWS));
        assert!(!flows.is_current(Some(8), now) && !flows.is_current(None, now));
    }
}
