//! The addresses of private networks in the ledger, and the table that agents get.
//!
//! A *scope* is a set of agents that tunnel to each other: a remote site, or all other agents. The leader allocates
//! addresses in `shoal_controllers::networks`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::private_network::{self, PrivateNetworks};
use shoal_api::service::InstanceId;
use shoal_api::{AgentId, AgentInfo, NodeId, ServiceId, TaskState};
use shoal_builtin::placement::Subnets;
use shoal_builtin::services::{INDEX_VARIABLE, ServiceRow};
use shoal_ledger::records::{Record, Records};
use shoal_offers::{Offers, TaskRef};
use shoal_site::network::{Names, Peer, Service, Subnet, Table, Task, Tunnel};
use shoal_site::plan::Node;

use crate::ledger::sites::Site;
use crate::ledger::state::State;

/// The scope of the agents that are in no remote site.
pub const CLUSTER: &str = "";

/// The allocated addresses of one scope, under its name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pool {
    /// The range that they come from.
    #[prost(message, required, tag = "1")]
    pub range: Subnet,
    /// The subnets of agents.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<Lease>,
    /// The virtual address of each service and job.
    #[prost(btree_map = "string, fixed32", tag = "3")]
    pub addresses: BTreeMap<String, u32>,
}

impl Record for Pool {
    const KIND: u32 = 24;
}

/// The prefix length of an agent's subnet.
pub const SUBNET_PREFIX: u32 = 24;

/// The subnet of one agent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// The agent's node.
    #[prost(message, required, tag = "1")]
    pub node: Node,
    #[prost(message, required, tag = "2")]
    pub subnet: Subnet,
    /// What the agent reported last.
    #[prost(message, optional, tag = "3")]
    pub tunnel: Option<Tunnel>,
    /// Since when the agent has not needed it, in nanoseconds since the Unix epoch.
    #[prost(int64, optional, tag = "4")]
    pub idle_since: Option<i64>,
    /// Whether the agent has left the table. The lease then only delays the reuse of the subnet.
    #[prost(bool, tag = "5")]
    pub is_released: bool,
}

/// What placement needs to know about a scope, under its name. It exists only while the range is nearly full.
///
/// Apply reads it, so a new field is a format change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Vacancies {
    /// The number of subnets that agents can get now.
    #[prost(uint32, tag = "1")]
    pub free: u32,
    /// The agents that need none of them.
    #[prost(message, repeated, tag = "2")]
    pub holders: Vec<Node>,
}

impl Record for Vacancies {
    const KIND: u32 = 88;
}

/// The agents that lack a subnet. Those that already have a task get the free ones first.
pub(crate) fn subnets(offers: &Offers, records: &Records) -> Subnets {
    let mut subnets = Subnets::default();
    let scopes = records.list::<Vacancies>().map(|(scope, it)| {
        let holders = BTreeSet::from_iter(it.holders.into_iter().map(NodeId::from));
        (scope, (it.free, holders, Vec::new()))
    });
    let mut scopes = BTreeMap::from_iter(scopes);
    if scopes.is_empty() {
        return subnets;
    }
    let mut served = Vec::new();
    for (agent, row) in offers.agents() {
        if let Some((_, holders, lacking)) = scopes.get_mut(&*scope_of(&row.info))
            && !holders.contains(&row.info.node)
        {
            lacking.push(agent);
            if row.is_connected() && offers.tasks_of_agent(agent).any(|it| is_private(&it)) {
                served.push(agent);
            }
        }
    }
    for (free, _, lacking) in scopes.into_values() {
        subnets.add_range(free, lacking);
    }
    for agent in served {
        subnets.take(agent);
    }
    subnets
}

fn is_private(task: &TaskRef<'_>) -> bool {
    !task.row.reported.is_terminal() && task.row.assignment.spec.private_networks().is_some()
}

/// The scope of an agent.
pub fn scope_of(agent: &AgentInfo) -> Arc<str> {
    agent
        .site()
        .filter(|_| agent.is_confined())
        .unwrap_or_default()
}

/// The address that a task with private networks has now. An idle standby has none.
pub fn address_of(task: &TaskRef<'_>) -> Option<u32> {
    let is_idle = task.row.assignment.spec.is_standby() && task.row.reported == TaskState::Starting;
    // A status that a master has written has no networks.
    let mut statuses = task.row.statuses.iter().rev();
    statuses
        .find_map(|it| private_network::address(it.source.networks()))
        .filter(|_| !is_idle)
        .map(u32::from)
}

/// The networks of each definition that a service runs or is about to run, the newest first.
fn definitions(row: &ServiceRow) -> impl Iterator<Item = &PrivateNetworks> {
    let former = row.goal.former.iter().map(|it| &it.spec);
    [&row.spec, &row.goal.spec]
        .into_iter()
        .chain(former)
        .filter_map(|it| it.private_networks())
}

impl State {
    /// The services and jobs that have private networks, by scope.
    pub fn private_workloads(&self) -> BTreeMap<Arc<str>, BTreeSet<&str>> {
        let services = self
            .services
            .services()
            .filter(|(_, row)| definitions(row).next().is_some());
        let services = services
            .flat_map(|(id, row)| [&row.spec, &row.goal.spec].map(|it| (id.as_str(), it.site())));
        let lingering = self
            .services
            .deployments
            .lingering()
            .filter(|(_, it)| it.private_networks().is_some());
        let services = services.chain(lingering.map(|(id, it)| (id.as_str(), it.site())));
        let jobs = self.jobs.jobs().filter_map(|(name, row)| {
            let demands = self.jobs.demands_of(row.number);
            PrivateNetworks::among(demands)
                .map(|_| (name.as_str(), shoal_api::site::policy_in(demands)))
        });
        let scopes = std::cell::LazyCell::new(|| {
            BTreeSet::from_iter(self.offers.agents().map(|(_, row)| scope_of(&row.info)))
        });
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, policy) in services.chain(jobs) {
            let scope = policy.and_then(|it| scopes.get(&it.site)).cloned();
            all.entry(scope.unwrap_or_default()).or_default().insert(id);
        }
        all
    }

    /// The tasks, standbys and pins with private networks on an agent.
    pub fn private_tasks(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        self.offers.tasks_of_agent(agent).filter(is_private)
    }

    /// The table of a scope. It admits no launch until all `workloads` have an address.
    pub fn network_table<'a>(
        &self,
        scope: &str,
        workloads: impl IntoIterator<Item = &'a str>,
    ) -> Option<Table> {
        let pool: Pool = self.records.get(scope)?;
        let mut lingering = BTreeMap::<_, Vec<_>>::new();
        for (id, spec) in self.services.deployments.lingering() {
            lingering
                .entry(id.as_str())
                .or_default()
                .extend(spec.private_networks());
        }
        let services = pool.addresses.iter().map(|(id, address)| Service {
            id: id.clone(),
            address: *address,
            networks: self.private_names(id, &lingering),
        });
        let mut table = Table {
            range: pool.range,
            services: services.collect(),
            ..Table::default()
        };
        for lease in pool.leases.into_iter().filter(|it| !it.is_released) {
            self.add_peer(lease, &mut table);
        }
        if workloads.into_iter().any(|id| {
            !pool.addresses.contains_key(id) && !self.private_names(id, &lingering).is_empty()
        }) {
            table.launched = 0;
        }
        (!table.peers.is_empty() || !table.services.is_empty()).then_some(table)
    }

    pub(crate) fn site_network(&self, name: &str, site: &Site<'_>) -> Option<Table> {
        let services = site.services.iter().map(|(id, _)| id.as_str());
        self.network_table(
            name,
            services.chain(site.jobs.iter().map(|(name, _)| name.as_str())),
        )
    }

    fn private_names(
        &self,
        id: &str,
        lingering: &BTreeMap<&str, Vec<&PrivateNetworks>>,
    ) -> Vec<Names> {
        let service = ServiceId::new(id)
            .ok()
            .and_then(|id| self.services.service(&id));
        let job = JobName::new(id).ok().and_then(|name| self.jobs.job(&name));
        let job = job.and_then(|row| PrivateNetworks::among(self.jobs.demands_of(row.number)));
        let all = service
            .into_iter()
            .flat_map(definitions)
            .chain(job)
            .chain(lingering.get(id).into_iter().flatten().copied())
            .flat_map(|it| &it.networks);
        let mut seen = BTreeSet::new();
        let names = all.filter(|it| seen.insert(&it.name)).map(|it| Names {
            network: it.name.to_string(),
            names: it.names.iter().map(ToString::to_string).collect(),
        });
        names.collect()
    }

    fn add_peer(&self, lease: Lease, table: &mut Table) {
        let agent = self.offers.agent_of(lease.node.into());
        let Some((agent, row)) = agent.and_then(|id| Some((id, self.offers.agent(id)?))) else {
            return;
        };
        let mut tasks = Vec::from_iter(self.private_tasks(agent));
        // The agent may have reused the address of a task whose end is not committed yet.
        tasks.sort_by_key(|it| std::cmp::Reverse(it.key.launch));
        let mut hostnames = BTreeMap::<_, BTreeSet<String>>::new();
        for task in tasks.iter().map(|it| &it.row.assignment) {
            let (owner, own) = (task.network_owner(), task.spec.hostname());
            let name = own.map_or_else(|| owner.to_string(), |it| it.to_ascii_lowercase());
            hostnames.entry(owner).or_default().insert(name);
        }
        let mut used = BTreeSet::new();
        for task in tasks {
            table.launched = table.launched.max(task.key.launch.0);
            if !task.row.assignment.is_sidecar() {
                let address =
                    address_of(&task).filter(|it| lease.subnet.contains(*it) && used.insert(*it));
                let names = hostnames
                    .remove(&task.row.assignment.network_owner())
                    .unwrap_or_default();
                table
                    .tasks
                    .extend(self.private_task(&task, address.unwrap_or(0), names));
            }
        }
        table.peers.push(Peer {
            node: lease.node,
            name: row.info.name.to_string(),
            subnet: lease.subnet,
            host: row.info.http.host.to_string(),
            tunnel: lease.tunnel,
        });
    }

    fn private_task(
        &self,
        task: &TaskRef<'_>,
        address: u32,
        hostnames: BTreeSet<String>,
    ) -> Option<Task> {
        let (row, spec) = (task.row, &task.row.assignment.spec);
        let own = spec
            .private_networks()
            .filter(|_| spec.local_job().is_none())?;
        let is_stopping = row.kill.is_some()
            || row.unreachable_since.is_some()
            || row.reported == TaskState::Killing;
        let serves = match InstanceId::parse(task.key.task.as_str()) {
            Some(id) => self
                .services
                .instance(id)
                .and_then(|it| it.placed())
                .is_some_and(|it| it.serves()),
            None => row.reported == TaskState::Running,
        };
        Some(Task {
            id: task.key.task.to_string(),
            service: own.owner.to_string(),
            index: spec
                .environment
                .first(INDEX_VARIABLE)
                .and_then(|it| it.parse().ok()),
            address,
            networks: own.networks.iter().map(|it| it.name.to_string()).collect(),
            is_ready: serves && !is_stopping,
            is_stopping,
            hostnames: hostnames.into_iter().collect(),
        })
    }
}
