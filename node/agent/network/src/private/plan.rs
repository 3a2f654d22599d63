//! Combines the masters' table with the agent's own tasks. The table lags, so within the agent's
//! subnet its own tasks take precedence.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use shoal_site::network::{self, Table};

use super::protocol::{Client, Config, Record, Zone};
use super::reachability::Neighbour;
use crate::lease::Member;
use crate::limits;
use crate::settings::Subnet;

/// What the router should do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// All private addresses of the cluster.
    pub range: Subnet,
    /// Those of this agent.
    pub subnet: Subnet,
    /// The tasks on this agent.
    pub members: Vec<Member>,
    /// The task addresses of each network that has a task on this agent.
    pub networks: BTreeMap<String, BTreeSet<Ipv4Addr>>,
    /// The instances behind each virtual address of those networks.
    pub services: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
    /// The task addresses of all networks.
    pub tasks: BTreeSet<Ipv4Addr>,
}

impl Plan {
    /// `down` has the routers whose tunnels are down. Their tasks are left out, so that clients fail over.
    pub fn new(table: &Table, subnet: Subnet, mut members: Vec<Member>, down: &[Ipv4Addr]) -> Plan {
        members.retain(|member| subnet.contains(member.address));
        let mut networks = BTreeMap::<String, BTreeSet<Ipv4Addr>>::new();
        let mut tasks = BTreeSet::new();
        for member in &members {
            tasks.insert(member.address);
            for name in &member.networks {
                networks
                    .entry(name.clone())
                    .or_default()
                    .insert(member.address);
            }
        }
        for task in &table.tasks {
            let home = Subnet::around(task.address.into(), subnet.prefix());
            if home == subnet || down.contains(&gateway(home)) {
                continue;
            }
            tasks.insert(task.address.into());
            for name in &task.networks {
                if let Some(addresses) = networks.get_mut(name) {
                    addresses.insert(task.address.into());
                }
            }
        }
        let mut services = BTreeMap::new();
        for service in &table.services {
            if service
                .networks
                .iter()
                .any(|it| networks.contains_key(&it.network))
            {
                let backends = table.backends(service).into_iter().map(Ipv4Addr::from);
                let backends = backends.filter(|address| tasks.contains(address));
                services.insert(service.address.into(), backends.collect());
            }
        }
        Plan {
            range: subnet_of(table.range),
            subnet,
            members,
            networks,
            services,
            tasks,
        }
    }

    /// Whether a virtual address is new, or has lost a task since the `old` plan. A further task affects no flow.
    pub fn invalidates_flows_of(&self, old: &Plan) -> bool {
        !self.services.keys().eq(old.services.keys())
            || (self.services.values().zip(old.services.values())).any(|(new, old)| {
                old.is_empty() != new.is_empty()
                    || !BTreeSet::from_iter(old).is_subset(&BTreeSet::from_iter(new))
            })
    }

    /// Leaves the tasks in these subnets out of each virtual address and each name that has other tasks too.
    pub fn avoid(&mut self, subnets: &[Subnet], names: &mut Config) {
        fn thin<T: Copy + Into<Ipv4Addr>>(addresses: &mut Vec<T>, subnets: &[Subnet]) {
            let is_usable = |it: &T| !subnets.iter().any(|subnet| subnet.contains((*it).into()));
            if addresses.iter().any(is_usable) {
                addresses.retain(is_usable);
            }
        }
        for backends in self.services.values_mut() {
            thin(backends, subnets);
        }
        let shared = names.zones.iter_mut().flat_map(|it| &mut it.records);
        for record in shared.chain(names.clients.iter_mut().flat_map(|it| &mut it.records)) {
            thin(&mut record.addresses, subnets);
        }
    }

    /// The DNS server's part of the data plane's configuration.
    pub fn names(&self, table: &Table) -> Config {
        let zones = self.networks.keys().map(|network| {
            let names = table.names(network).into_iter();
            Zone {
                network: network.clone(),
                records: names
                    .map(|(name, addresses)| Record { name, addresses })
                    .collect(),
            }
        });
        let config = Config {
            gateway: gateway(self.subnet).into(),
            range_prefix: self.range.prefix().into(),
            zones: zones.collect(),
            ..Config::default()
        };
        let clients = Vec::from_iter(self.members.iter().map(|member| Client {
            address: member.address.into(),
            networks: member.networks.clone(),
            is_internal: member.is_internal,
            records: own_records(member, table, &config),
            servers: member.resolution.servers.clone(),
            namespace: member.resolution.namespace.clone(),
        }));
        Config { clients, ..config }
    }
}

/// A server cannot listen on a virtual address. So a task finds its own address under its names, and then those of the
/// other replicas and of other services with the same alias. The task that it replaces is left out.
fn own_records(member: &Member, table: &Table, config: &Config) -> Vec<Record> {
    let (own, (id, index)) = (member.address.to_bits(), &member.resolution.instance);
    let service = table.services.iter().find(|it| it.id == *id);
    let replicas = table
        .tasks
        .iter()
        .filter(|it| it.service == *id && it.index != *index && !it.is_stopping);
    let records = member.resolution.own_names.iter().map(|name| {
        let mut addresses = vec![own];
        if let Some(service) =
            service.filter(|it| it.networks.iter().any(|it| it.names.contains(name)))
        {
            let shared = config.lookup(&member.networks, name).unwrap_or_default();
            let others = replicas
                .clone()
                .map(|it| it.address)
                .chain(shared.iter().copied());
            addresses.extend(
                others
                    .filter(|it| ![own, service.address].contains(it))
                    .take(limits::OWN_NAME_ADDRESSES - 1),
            );
        }
        Record {
            name: name.clone(),
            addresses,
        }
    });
    records.collect()
}

/// The other agents whose tasks share a network with `members`, by the address of their router.
pub fn neighbours(
    table: &Table,
    subnet: Subnet,
    members: &[Member],
) -> BTreeMap<Ipv4Addr, Neighbour> {
    let own = BTreeSet::from_iter(members.iter().flat_map(|it| &it.networks));
    let mut has_live_task = BTreeMap::<Ipv4Addr, bool>::new();
    for task in &table.tasks {
        if task.networks.iter().any(|name| own.contains(name)) {
            let home = Subnet::around(task.address.into(), subnet.prefix());
            *has_live_task.entry(gateway(home)).or_default() |= !task.is_stopping;
        }
    }
    let all = table.peers.iter().filter_map(|peer| {
        let home = Some(subnet_of(peer.subnet)).filter(|it| *it != subnet)?;
        let neighbour = Neighbour {
            node: peer.node.into(),
            subnet: home,
            has_live_task: *has_live_task.get(&gateway(home))?,
        };
        Some((gateway(home), neighbour))
    });
    all.collect()
}

pub fn subnet_of(subnet: network::Subnet) -> Subnet {
    Subnet::around(subnet.address.into(), subnet.prefix as u8)
}

/// The router's address in an agent's subnet.
pub fn gateway(subnet: Subnet) -> Ipv4Addr {
    (subnet.first.to_bits() | 1).into()
}

/// The address that stands for Docker's 127.0.0.11 between a task and the router.
pub fn resolver_alias(subnet: Subnet) -> Ipv4Addr {
    (subnet.first.to_bits() | 2).into()
}
