//! Private networks: the leader's allocator, changes of the range, and agents that use the subnet that they saw last.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_api::network::Joined;
use shoal_api::private_network::{JOINED, Membership, PrivateNetworks};
use shoal_api::task::{Assignment, Demand};
use shoal_api::{NodeId, ServiceId, ServiceSpec};
use shoal_controllers::Inputs;
use shoal_controllers::evictions::{NodeStore, Stage};
use shoal_controllers::networks::{self, Agents, Networks, Range};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::networks::{CLUSTER, Pool, address_of};
use shoal_master::{Answer, Request, State};
use shoal_site::network::Tunnel;

use super::Phase;
use super::evictions::Nodes;
use crate::bug::Bug;
use crate::cluster::builtin::any;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::{Cluster, MASTERS};
use crate::invariants::Fact;
use crate::network::Host;

/// Puts three of four versions of a service into a private network.
pub(in crate::cluster) fn join_network(id: &ServiceId, spec: &mut ServiceSpec) {
    let demand = Demand::PrivateNetworks(Arc::new(PrivateNetworks {
        owner: id.as_str().into(),
        networks: vec![Membership {
            name: "/default".into(),
            ..Membership::default()
        }],
        ports: Vec::new(),
    }));
    let containers = spec.pod.iter_mut().flat_map(|pod| &mut pod.containers);
    for demands in containers
        .map(|it| &mut it.demands)
        .chain([&mut spec.demands])
    {
        demands.retain(|it| *it != demand);
        demands.extend((spec.config % 4 != 3).then(|| demand.clone()));
    }
}

/// Every agent is a gateway while a service in a private network has a port.
#[derive(Debug)]
struct Fleet;

impl Agents for Fleet {
    fn inputs(&self, records: &Records) -> Inputs {
        Nodes.inputs(records)
    }

    fn gateways(&self, state: &State) -> BTreeSet<NodeId> {
        let mut specs = state.services.services().map(|it| &it.1.spec);
        let publishes = specs.any(|it| it.private_networks().is_some() && !it.ports.is_empty());
        state
            .offers
            .agents()
            .filter(|_| publishes)
            .map(|it| it.1.info.node)
            .collect()
    }

    fn is_evicted(&self, records: &Records, node: NodeId) -> bool {
        Nodes.evictions(records).contains(&(node, Stage::Revoked))
    }
}

pub(in crate::cluster) fn controller() -> impl Simulated {
    Networks::new(Fleet)
}

impl Simulated for Networks<Fleet> {
    fn perform(_: &mut Cluster, _: Self::Effect, _: &mut Tasks<Self::Report>) {}

    fn requested(world: &mut Cluster, _: Host, request: &Request) {
        if let Request::KillTask { task, .. } = request {
            world.count_effect("misaddressed tasks");
            world.tell(&Fact::KillsForAddress(task));
        }
    }

    fn inject(world: &mut Cluster, bug: Bug, answer: &mut Answer) {
        if let (Bug::KillsByWrongSubnet, Answer::State(view)) = (bug, answer)
            && let Some(mut pool) = view.state.records.get::<Pool>(CLUSTER)
            && world.injects(100)
        {
            pool.leases
                .iter_mut()
                .for_each(|it| it.subnet.address ^= 256);
            let mut writes = Transaction::new(&view.state.records);
            writes.put(CLUSTER, &pool);
            assert!(Arc::make_mut(&mut view.state).records.apply(writes));
        }
    }
}

impl Cluster {
    /// Delivers their subnets to the connected agents, registers their tunnels, and may change the range.
    pub(super) fn operate_networks(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let mut pool: Pool = state.records.get(CLUSTER)?;
        for lease in &pool.leases {
            let agent = state
                .offers
                .agent_of(lease.node.into())
                .and_then(|it| state.offers.agent(it));
            if agent.is_some_and(|it| it.is_connected()) {
                whole.subnets.insert(lease.node.into(), lease.subnet);
            }
        }
        let mut writes = Transaction::new(&state.records);
        let tunnels = whole.subnets.keys().map(|it| (*it, Tunnel::default()));
        networks::register(&tunnels.collect(), &state.records, &mut writes);
        if whole.phase == Phase::Operating && whole.rng.chance(20) {
            // The ranges overlap, so an agent's old subnet can go to another agent.
            let range = Range::parse(any(&mut whole.rng, ["10.1.0.0/19", "10.1.16.0/20"]));
            writes.put(CLUSTER, &range.expect("it is valid"));
        }
        if let (Some(Bug::SubnetGivenTwice), [first, second, ..]) = (self.bug, &mut pool.leases[..])
        {
            second.subnet = first.subnet;
            writes.put(CLUSTER, &pool);
        }
        (!writes.is_empty()).then_some(Request::ChangeRecords(writes))
    }

    /// Gives a starting task an address, if its agent knows a subnet.
    pub(in crate::cluster) fn attach(&mut self, host: Host, task: &Assignment) {
        let node = self.agents[host.0 - MASTERS].info.node;
        let subnet = self.whole.as_ref().and_then(|it| it.subnets.get(&node));
        let Some(subnet) = subnet.filter(|_| task.spec.private_networks().is_some()) else {
            return;
        };
        let address = Ipv4Addr::from(subnet.address + 3 + (task.key.launch.0 % 250) as u32);
        let networks = vec![Joined {
            name: JOINED.into(),
            addresses: vec![address.into()],
            ports: Vec::new(),
            is_local: true,
        }];
        self.step_agent(
            host,
            shoal_agent::Input::Joined {
                task: task.key.clone(),
                networks,
            },
        );
    }

    /// A workload without a virtual address, or a task that is not in its agent's subnet or is not admitted.
    pub(super) fn unconverged_networks(&self) -> Option<String> {
        let state = &self.newest.1;
        let workloads = state.private_workloads().remove(CLUSTER)?;
        let table = state.network_table(CLUSTER, workloads).unwrap_or_default();
        state.offers.agents().find_map(|(agent, row)| {
            let is_own = |address| {
                table
                    .peer(row.info.node)
                    .is_some_and(|it| it.subnet.contains(address))
            };
            let mut tasks = state.private_tasks(agent);
            let task = tasks.find(|it| {
                !table.admits(row.info.node, it.key) || !address_of(it).is_none_or(is_own)
            })?;
            Some(format!("{} does not fit {table:?}", task.key))
        })
    }
}
