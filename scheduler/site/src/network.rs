//! The table of private networks, and what an agent reports about its tunnel.
//!
//! Each remote site has its own table in its plan. All other agents share one. IPv4 addresses are numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use shoal_api::private_network::NUMBER;
use shoal_api::{InstanceId, NodeId, TaskKey};

use crate::plan::Node;

/// The lowest launch index of the tasks that an agent starts by itself.
const OWN_LAUNCH: u64 = 1 << 63;

/// The ranges that a scope gets unless one is set, in order of preference. They do not overlap, and none is in the
/// default pools of Docker, Podman or the common Kubernetes distributions.
pub const DEFAULT_RANGES: [Subnet; 7] = [
    range(10, 72, 13),
    range(10, 56, 13),
    range(10, 216, 13),
    range(10, 213, 16),
    range(10, 215, 16),
    range(10, 87, 16),
    range(172, 16, 16),
];

/// The [`DEFAULT_RANGES`] that hold 240 agents.
pub const SMALL_RANGES: &[Subnet] = DEFAULT_RANGES.split_at(3).1;

const fn range(first: u8, second: u8, prefix: u32) -> Subnet {
    Subnet {
        address: u32::from_be_bytes([first, second, 0, 0]),
        prefix,
    }
}

/// Everything that an agent needs to route, filter and resolve.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Table {
    /// Contains all subnets and virtual addresses.
    #[prost(message, required, tag = "1")]
    pub range: Subnet,
    /// The agents that take part.
    #[prost(message, repeated, tag = "2")]
    pub peers: Vec<Peer>,
    /// The services and jobs.
    #[prost(message, repeated, tag = "3")]
    pub services: Vec<Service>,
    /// The tasks that have not ended. A pod is one task.
    #[prost(message, repeated, tag = "4")]
    pub tasks: Vec<Task>,
    /// The table has every name that existed at this launch index.
    #[prost(uint64, tag = "5")]
    pub launched: u64,
}

/// A block of addresses.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Subnet {
    /// Its first address.
    #[prost(fixed32, tag = "1")]
    pub address: u32,
    /// The length of its prefix.
    #[prost(uint32, tag = "2")]
    pub prefix: u32,
}

/// An agent that takes part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Peer {
    /// Its node.
    #[prost(message, required, tag = "1")]
    pub node: Node,
    /// The node's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The addresses of its tasks.
    #[prost(message, required, tag = "3")]
    pub subnet: Subnet,
    /// Its advertised IP address or host name.
    #[prost(string, tag = "4")]
    pub host: String,
    /// Absent until the agent has reported it.
    #[prost(message, optional, tag = "5")]
    pub tunnel: Option<Tunnel>,
}

/// An agent's WireGuard interface.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tunnel {
    /// 32 bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    /// Its UDP port.
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// Changes when the machine reboots.
    #[prost(fixed64, tag = "3")]
    pub boot: u64,
}

/// A service or a job.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Service {
    /// The service's id or the job's name.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its virtual address.
    #[prost(fixed32, tag = "2")]
    pub address: u32,
    /// Its networks.
    #[prost(message, repeated, tag = "3")]
    pub networks: Vec<Names>,
}

/// The names of a service in one network.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Names {
    /// The network's full name.
    #[prost(string, tag = "1")]
    pub network: String,
    /// The short name, then the aliases.
    #[prost(string, repeated, tag = "2")]
    pub names: Vec<String>,
}

/// An instance, a standby or a run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Task {
    /// Its task id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its [`Service::id`].
    #[prost(string, tag = "2")]
    pub service: String,
    /// Its instance index.
    #[prost(uint32, optional, tag = "3")]
    pub index: Option<u32>,
    /// Its address, or 0 while it has none.
    #[prost(fixed32, tag = "4")]
    pub address: u32,
    /// Its networks. During an update they can differ from those of its service.
    #[prost(string, repeated, tag = "5")]
    pub networks: Vec<String>,
    /// Whether it runs and passes its checks.
    #[prost(bool, tag = "6")]
    pub is_ready: bool,
    /// Whether it is being killed or is unreachable.
    #[prost(bool, tag = "7")]
    pub is_stopping: bool,
    /// The hostnames of its containers, in lower case.
    #[prost(string, repeated, tag = "50")]
    pub hostnames: Vec<String>,
}

/// What an agent reports to the masters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// Its interface.
    #[prost(message, optional, tag = "1")]
    pub tunnel: Option<Tunnel>,
    /// What does not work, for `shoal status`.
    #[prost(string, repeated, tag = "2")]
    pub problems: Vec<String>,
    /// The [`DEFAULT_RANGES`] that overlap its host's routes or Docker's pools. Empty while it has a table.
    #[prost(message, repeated, tag = "115")]
    pub occupied: Vec<Subnet>,
    /// The names of the peers whose tunnels are down, if those are its only problems.
    #[prost(string, repeated, tag = "116")]
    pub silent_peers: Vec<String>,
}

impl Table {
    /// The entry of an agent.
    pub fn peer(&self, node: NodeId) -> Option<&Peer> {
        self.peers.iter().find(|it| it.node == node.into())
    }

    /// The only instance of a service, if it is on exactly the service's networks. Its successor inherits its names.
    pub fn sole_instance(&self, service: &str) -> Option<&Task> {
        let mut instances = self
            .tasks
            .iter()
            .filter(|it| it.service == service && InstanceId::parse(&it.id).is_some());
        let only = instances.next().filter(|_| instances.next().is_none())?;
        let service = self.services.iter().find(|it| it.id == service)?;
        let networks = service.networks.iter().map(|it| &it.network);
        networks.eq(&only.networks).then_some(only)
    }

    /// Whether the agent's tunnel is registered, and the table is at least as new as the task's launch.
    pub fn admits(&self, me: NodeId, task: &TaskKey) -> bool {
        let is_current = task.launch.0 <= self.launched || task.launch.0 >= OWN_LAUNCH;
        is_current && self.peer(me).is_some_and(|it| it.tunnel.is_some())
    }

    /// Where a virtual address leads: to the ready tasks, or to the starting ones if none is ready.
    ///
    /// The fallback serves programs that become ready only after they have reached each other.
    pub fn backends(&self, service: &Service) -> Vec<u32> {
        let own = Vec::from_iter(
            self.tasks
                .iter()
                .filter(|it| it.service == service.id && it.address != 0 && !it.is_stopping),
        );
        let has_ready = own.iter().any(|it| it.is_ready);
        own.iter()
            .filter(|it| it.is_ready == has_ready)
            .map(|it| it.address)
            .collect()
    }

    /// The virtual addresses and the tasks' addresses in a network.
    pub fn reachable(&self, network: &str) -> BTreeSet<u32> {
        let services = self.services_in(network).map(|(it, _)| it.address);
        services
            .chain(self.tasks_in(network).map(|it| it.address))
            .collect()
    }

    /// The names in a network: `web` for a service, `web-0` for an instance and `tasks.web` for all instances.
    ///
    /// The hostnames of tasks never hide these names.
    pub fn names(&self, network: &str) -> BTreeMap<String, Vec<u32>> {
        let (mut zone, mut services) = (
            BTreeMap::<_, Vec<u32>>::new(),
            BTreeMap::<_, Vec<u32>>::new(),
        );
        let mut tasks = Vec::from_iter(self.tasks_in(network));
        // During an update two tasks have one index, and the later one in this order gets the name.
        tasks.sort_by_key(|it| (!it.is_stopping, it.is_ready));
        for (service, names) in self.services_in(network) {
            let own = Vec::from_iter(tasks.iter().filter(|it| it.service == service.id));
            for name in names {
                if let Some(prefix) = name.strip_suffix(NUMBER) {
                    zone.extend(numbered(prefix, service, &own));
                    continue;
                }
                services
                    .entry(name.clone())
                    .or_default()
                    .push(service.address);
                zone.extend(
                    own.iter()
                        .filter_map(|it| Some((format!("{name}-{}", it.index?), vec![it.address]))),
                );
                let staying = own.iter().filter(|it| !it.is_stopping).map(|it| it.address);
                zone.entry(format!("tasks.{name}"))
                    .or_default()
                    .extend(staying);
            }
        }
        let mut all = hostnames(&tasks);
        all.extend(zone.into_iter().chain(services));
        all
    }

    fn services_in(&self, network: &str) -> impl Iterator<Item = (&Service, &Vec<String>)> {
        self.services.iter().filter_map(move |service| {
            let own = service.networks.iter().find(|it| it.network == network)?;
            Some((service, &own.names))
        })
    }

    fn tasks_in(&self, network: &str) -> impl Iterator<Item = &Task> {
        self.tasks
            .iter()
            .filter(move |it| it.address != 0 && it.networks.iter().any(|own| own == network))
    }
}

/// The name of a single instance is the virtual address, so that a client may cache it across restarts.
fn numbered(prefix: &str, service: &Service, tasks: &[&&Task]) -> Vec<(String, Vec<u32>)> {
    // A standby has no number, and takes over through the virtual address.
    let instances = tasks
        .iter()
        .filter(|it| InstanceId::parse(&it.id).is_some());
    let mut all =
        Vec::from_iter(instances.filter_map(|it| Some((u64::from(it.index?) + 1, it.address))));
    if all.iter().all(|(number, _)| *number == 1) {
        all = vec![(1, service.address)];
    }
    all.iter()
        .map(|(number, address)| (format!("{prefix}{number}"), vec![*address]))
        .collect()
}

/// `tasks` has the stopping ones first. Such a task keeps its hostname only if no other task has it.
fn hostnames(tasks: &[&Task]) -> BTreeMap<String, Vec<u32>> {
    let mut all = BTreeMap::<_, Vec<u32>>::new();
    for task in tasks.iter().rev() {
        for name in &task.hostnames {
            let addresses = all.entry(name.clone()).or_default();
            if addresses.is_empty() || !task.is_stopping {
                addresses.push(task.address);
            }
        }
    }
    all
}

impl Subnet {
    fn mask(self) -> u32 {
        !u32::MAX.checked_shr(self.prefix).unwrap_or(0)
    }

    /// Whether an address is in it.
    pub fn contains(self, address: u32) -> bool {
        (address ^ self.address) & self.mask() == 0
    }

    /// The block with this prefix length that contains an address.
    pub fn around(address: u32, prefix: u32) -> Subnet {
        let address = address & Subnet { address, prefix }.mask();
        Subnet { address, prefix }
    }

    /// Whether they share an address.
    pub fn overlaps(self, other: Subnet) -> bool {
        self.contains(other.address) || other.contains(self.address)
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from(self.address), self.prefix)
    }
}

impl FromStr for Subnet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Subnet, &'static str> {
        let parsed = text.split_once('/').and_then(|(address, prefix)| {
            Some(Subnet {
                address: address.parse::<Ipv4Addr>().ok()?.into(),
                prefix: prefix.parse().ok()?,
            })
        });
        let valid = parsed.filter(|it| it.prefix <= 32 && it.address & !it.mask() == 0);
        valid.ok_or("expected the first address and the prefix length of an IPv4 network, such as 10.213.0.0/16")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service at address 100 with tasks at 1, 2 and so on, each given by its index and its two states.
    fn table(tasks: &[(u32, bool, bool)]) -> Table {
        let tasks = tasks
            .iter()
            .zip(1..)
            .map(|(&(index, is_ready, is_stopping), address)| Task {
                id: String::new(),
                service: "/web".into(),
                index: Some(index),
                address,
                networks: vec!["/a".into()],
                is_ready,
                is_stopping,
                hostnames: Vec::new(),
            });
        let networks = vec![Names {
            network: "/a".into(),
            names: vec!["web".into()],
        }];
        Table {
            services: vec![Service {
                id: "/web".into(),
                address: 100,
                networks,
            }],
            tasks: tasks.collect(),
            ..Table::default()
        }
    }

    #[test]
    fn starting_tasks_get_connections_only_while_none_is_ready() {
        for (is_ready, expected) in [(true, vec![1]), (false, vec![1, 2])] {
            let table = table(&[(0, is_ready, false), (1, false, false), (2, false, true)]);
            assert_eq!(table.backends(&table.services[0]), expected);
        }
    }

    #[test]
    fn names_and_addresses_exist_only_in_their_network() {
        assert_eq!(table(&[]).names("/a")["web"], [100]);
        let table = table(&[(0, true, false), (0, false, false), (1, false, true)]);
        let zone = r#"{"tasks.web": [2, 1], "web": [100], "web-0": [1], "web-1": [3]}"#;
        assert_eq!(format!("{:?}", table.names("/a")), zone);
        assert_eq!(table.reachable("/a"), [1, 2, 3, 100].into());
        assert!(table.names("/b").is_empty() && table.reachable("/b").is_empty());
    }

    #[test]
    fn hostnames_and_numbered_aliases_name_single_tasks() {
        let mut table = table(&[(0, false, true), (0, false, false), (1, true, false)]);
        table.services[0].networks[0]
            .names
            .push("shop-web-#".into());
        for (task, name) in table.tasks.iter_mut().zip(["host", "host", "web"]) {
            task.hostnames.push(name.into());
            let instance = InstanceId {
                service: 1,
                number: task.address.into(),
            };
            task.id = instance
                .task_id(&shoal_api::ServiceId::new("/web").unwrap())
                .unwrap()
                .to_string();
        }
        let zone = table.names("/a");
        assert_eq!(
            ["host", "web", "shop-web-1", "shop-web-2"].map(|it| &zone[it][..]),
            [[2], [100], [2], [3]]
        );
        table.tasks[2].id = "web.standby-1-1".into();
        assert_eq!(table.names("/a")["shop-web-1"], [100]);
    }
}
