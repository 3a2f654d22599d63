//! Decides which of the router's tracked flows lead nowhere. Once a flow is deleted, its next TCP segment is answered
//! with a reset, and its next datagram goes to a current instance.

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

/// The addresses at both ends of the open flows in this thread's namespace, as client and server.
pub fn open_ends() -> io::Result<BTreeSet<[Ipv4Addr; 2]>> {
    let mut ends = BTreeSet::new();
    // A listing walks the hash table of the whole machine, even for a namespace without flows.
    if !fs::read_to_string(FLOW_COUNT_FILE).is_ok_and(|it| it.trim() == "0") {
        shoal_netlink::conntrack::each_open(|flow| {
            ends.insert([*flow.original.source.ip(), *flow.reply.source.ip()]);
        })?;
    }
    Ok(ends)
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
