//! Builds the router, attaches tasks to it, and reconciles it with the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use prost::Message as _;
use shoal_api::network::{Network, Transport};
use shoal_api::private_network::{NUMBER, PrivateNetworks};
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, NodeId};
use shoal_netlink::nftables::{self, Generation};
use shoal_site::network::{Report, Table};
use tokio::sync::watch;

use super::addresses::Addresses;
use super::flows::{Departures, abort_sockets};
use super::handshakes::{Handshakes, Reading, Refusal, Sockets};
use super::plan::{Plan, gateway, neighbours, subnet_of};
use super::protocol::{Config, Status};
use super::reachability::Reachability;
use super::tunnel::Identity;
use super::{links, rules};
use crate::firewall::Repair;
use crate::lease::{Lease, Member, Part, ROUTER_PREFIX, Resolution};
use crate::settings::Subnet;
use crate::{Leases, Networks, bridge, conntrack, limits, lock, space};

/// The router's connections to the rest of the agent.
#[derive(Debug)]
pub struct Channels {
    /// From the masters or the site. `None` if this agent takes no part in private networks.
    pub table: watch::Receiver<Option<Arc<Table>>>,
    /// To the masters or the site.
    pub report: watch::Sender<Report>,
    /// To the masters.
    pub refusals: watch::Sender<Vec<Refusal>>,
    /// To the data plane, which keeps its last configuration while this is `None`.
    pub config: watch::Sender<Option<Config>>,
    /// From the data plane.
    pub status: watch::Receiver<Option<Status>>,
    /// From gossip.
    pub members: watch::Receiver<Arc<[shoal_api::member::Member]>>,
}

/// The router of one agent. Its namespace and uplink are a lease without tasks.
#[derive(Debug)]
pub struct Router {
    node: NodeId,
    pub(super) space: String,
    pub(super) reachability: Mutex<Reachability>,
    /// The routers whose tunnels answer neither traffic nor probes.
    pub(super) silent: Mutex<BTreeSet<Ipv4Addr>>,
    pub(super) channels: OnceLock<Channels>,
    /// The addresses of the peers that advertise a host name.
    pub(super) hosts: Mutex<BTreeMap<String, IpAddr>>,
    /// Locked before any part of [`Leases`].
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    addresses: Addresses,
    departures: Departures,
    handshakes: Handshakes,
    /// The plan in effect, and the generation of its rules. Any other generation means an external change.
    installed: Option<(Plan, Generation)>,
    identity: Option<Identity>,
    /// The last table in which this agent has a subnet.
    table: Option<Arc<Table>>,
}

impl Router {
    pub(crate) fn new(node: NodeId, leases: &Leases) -> Router {
        let mut state = State::default();
        for (lease, member) in leases.members() {
            state.addresses.touch(member.address, lease.container);
        }
        Router {
            node,
            space: format!("{ROUTER_PREFIX}{node}"),
            channels: OnceLock::new(),
            hosts: Mutex::default(),
            silent: Mutex::default(),
            reachability: Mutex::default(),
            state: Mutex::new(state),
        }
    }

    pub(crate) fn recall(&self, address: Ipv4Addr, container: ContainerId) {
        lock(&self.state).addresses.touch(address, container);
    }

    /// Gives a lease its address and link. When it returns, the task can resolve and reach its neighbours.
    pub(crate) fn attach(
        &self,
        networks: &Networks,
        lease: &mut Lease,
        task: &Assignment,
        wanted: &PrivateNetworks,
    ) -> Result<(), String> {
        let ports: Vec<_> = task
            .spec
            .networks()
            .iter()
            .flat_map(|it| it.ports.clone())
            .collect();
        bridge::check_free(&ports)?;
        let (channels, table) = self.await_table(task)?;
        let subnet = subnet_of(table.peer(self.node).expect("it was awaited").subnet);
        let mut state = lock(&self.state);
        let address = state.choose(&networks.leases, &table, subnet, task, lease.container)?;
        networks.leases.take_over(&ports);
        let has_ports = !ports.is_empty();
        lease.parts.push(Part::Private(Member {
            address,
            gateway: gateway(subnet),
            ports,
            networks: wanted
                .networks
                .iter()
                .map(|it| it.name.to_string())
                .collect(),
            is_internal: wanted.is_internal(),
            names: instance_names(task, wanted),
            resolution: resolution(task, wanted, &lease.space),
        }));
        networks.leases.keep(lease)?;
        state.table = Some(table);
        self.converge(networks, &mut state)?;
        links::connect(&self.space, &lease.space, subnet, address, self.mtu(&state))?;
        drop(state);
        links::redirect_dns(&lease.space, subnet, address)?;
        if has_ports {
            networks.leases.lead()?;
        }
        await_data_plane(channels)
    }

    /// Waits for a table that is as new as the task's launch. Without masters, an older one has to do.
    fn await_table(&self, task: &Assignment) -> Result<(&Channels, Arc<Table>), String> {
        let latest = || {
            let channels = self.channels.get()?;
            let table = channels.table.borrow().clone()?;
            table.peer(self.node).is_some().then_some((channels, table))
        };
        let first = wait_for(limits::SUBNET_WAIT, latest).ok_or(
            "the masters have not given this agent a subnet for private networks: see `shoal status`",
        )?;
        let current = || latest().filter(|(_, table)| table.admits(self.node, &task.key));
        Ok(wait_for(limits::TABLE_WAIT, current)
            .or_else(latest)
            .unwrap_or(first))
    }

    /// Reconciles the router with the current table and leases. Returns whether this agent needs one.
    pub(super) fn reconcile(&self, networks: &Networks) -> Result<bool, String> {
        let mut state = lock(&self.state);
        self.converge(networks, &mut state)?;
        Ok(state.table.is_some())
    }

    /// Restores the rules and links that another program has changed.
    pub(super) fn repair(&self, networks: &Networks) -> Result<(), String> {
        let mut state = lock(&self.state);
        let Some((plan, generation)) = &state.installed else {
            return Ok(());
        };
        let subnet = plan.subnet;
        if links::generation(&self.space) != Ok(*generation) {
            state.installed = None;
            self.converge(networks, &mut state)?;
            Repair::Nftables.report(&self.space);
        }
        let routes = links::routes(&self.space)?;
        for (lease, Member { address, .. }) in networks.leases.members() {
            let exists = || lease.is_whole && space::path(&lease.space).exists();
            if subnet.contains(address)
                && !routes.contains(&Subnet::around(address, 32))
                && exists()
            {
                tracing::warn!(%address, "restoring the link of a task on a private network");
                let linked =
                    links::connect(&self.space, &lease.space, subnet, address, self.mtu(&state));
                if exists() {
                    linked?;
                }
            }
        }
        Ok(())
    }

    /// The instances that fail their neighbours. A router or a task that cannot be read gives no evidence.
    pub(super) fn refusals(&self, leases: &Leases) -> Vec<Refusal> {
        let state = &mut *lock(&self.state);
        let Some((table, (plan, _))) = state.table.as_ref().zip(state.installed.as_ref()) else {
            state.handshakes = Handshakes::default();
            return Vec::new();
        };
        let reading = space::within(&self.space, Reading::take).unwrap_or_default();
        let sockets = |address| {
            let mut members = leases.members().into_iter();
            let (lease, _) = members.find(|it| it.1.address == address)?;
            space::within(&lease.space, Sockets::take).ok()
        };
        let own = (&**table, plan.subnet);
        (state.handshakes).judge(own, &reading, sockets, Instant::now())
    }

    fn converge(&self, networks: &Networks, state: &mut State) -> Result<(), String> {
        let channels = self.channels.get().expect("callers have the channels");
        let mut members = networks.leases.members();
        members.retain(|(lease, _)| space::path(&lease.space).exists());
        let latest = channels.table.borrow().clone();
        let latest = latest.filter(|table| table.peer(self.node).is_some());
        let is_detached = latest.is_none();
        match latest {
            Some(table) => state.table = Some(table),
            None if members.is_empty() => return self.remove(networks, state, channels),
            None => {}
        }
        let Some(table) = state.table.clone() else {
            return Ok(());
        };
        crate::check_privileges("a task or a published port needs a private network")?;
        for (lease, member) in &members {
            state.addresses.touch(member.address, lease.container);
        }
        let subnet = subnet_of(table.peer(self.node).expect("it was checked").subnet);
        let members = Vec::from_iter(members.into_iter().map(|(_, member)| member));
        let mut down = down_routers(channels);
        down.extend(lock(&self.reachability).watch(neighbours(&table, subnet, &members)));
        let mut plan = Plan::new(&table, subnet, members, &down);
        self.build(networks, state, &plan)?;
        let mut config = plan.names(&table);
        plan.avoid(&lock(&self.reachability).avoided(), &mut config);
        self.install(&networks.leases, state, plan)?;
        let identity = match &state.identity {
            Some(identity) => identity,
            None => state.identity.insert(Identity::load(
                &networks.leases.folder,
                networks.told.wireguard_port,
            )?),
        };
        let path = space::path(&self.space);
        config.namespace = path.display().to_string();
        let file = fs::metadata(&path).map_err(|error| format!("{}: {error}", path.display()));
        (config.inode, config.is_detached) = (file?.ino(), is_detached);
        config.wireguard = identity.config(&table, self.node, &config, &lock(&self.hosts));
        let mut hasher = DefaultHasher::new();
        hasher.write(&config.encode_to_vec());
        config.revision = hasher.finish();
        publish(channels, config, Some(identity));
        Ok(())
    }

    /// Creates the namespace and its uplink, unless they exist for this subnet. A resized range keeps them.
    fn build(&self, networks: &Networks, state: &mut State, plan: &Plan) -> Result<(), String> {
        let container = ContainerId(self.node.0);
        let address = format!("{}/{}", gateway(plan.subnet), plan.range.prefix());
        if let Some(old) = networks.leases.get(container) {
            let is_same = old.hostname.split('/').next() == address.split('/').next();
            if old.is_whole && is_same && space::path(&old.space).exists() {
                return Ok(());
            }
            networks.leases.remove(&old)?;
        }
        state.installed = None;
        let mut lease = Lease {
            container,
            tasks: Vec::new(),
            space: self.space.clone(),
            hostname: address,
            parts: Vec::new(),
            is_whole: false,
        };
        networks.leases.keep(&lease)?;
        space::make(&self.space)?;
        networks.join_bridge(&mut lease, &Network::default(), rules::UPLINK)?;
        lease.is_whole = true;
        networks.leases.keep(&lease)
    }

    /// Changes the rules as little as possible, and returns their generation.
    fn update_rules(
        &self,
        installed: Option<&(Plan, Generation)>,
        plan: &Plan,
    ) -> Result<Generation, String> {
        let new = rules::of_router(plan);
        if let Some((old, generation)) = installed
            && let Some(changes) = new.changes_since(&rules::of_router(old))
        {
            let apply = || nftables::apply(c"shoal", *generation, &changes);
            if let Ok(next) = space::within(&self.space, apply) {
                return Ok(next);
            }
            Repair::Nftables.report(&self.space);
        }
        links::nft(&self.space, &new.replacement())
    }

    /// Updates the rules if the plan has changed, and deletes the flows that it no longer allows.
    fn install(&self, leases: &Leases, state: &mut State, plan: Plan) -> Result<(), String> {
        let old = state.installed.as_ref().map(|(plan, _)| plan);
        let generation =
            (old != Some(&plan)).then(|| self.update_rules(state.installed.as_ref(), &plan));
        let generation = generation.transpose()?;
        if old.is_none() {
            links::enable_routing(&self.space, plan.subnet)?;
        }
        let now = Instant::now();
        let gone = state.departures.advance(old, &plan, now);
        if !gone.is_empty() || old.is_none_or(|old| plan.invalidates_flows_of(old)) {
            let mut broken = Vec::new();
            let is_stale = |transport: Transport, flow: conntrack::Flow| {
                let is_stale = state
                    .departures
                    .is_stale(&plan, &gone, transport, flow, now);
                broken.extend((is_stale && transport == Transport::Tcp).then_some(flow));
                is_stale
            };
            if let Err(error) = space::within(&self.space, || conntrack::delete(is_stale)) {
                tracing::warn!(%error, "cannot delete stale flows; load the kernel module nf_conntrack_netlink");
            }
            abort_sockets(leases, &broken);
        }
        if let Some(generation) = generation {
            state.installed = Some((plan, generation));
        }
        Ok(())
    }

    fn remove(
        &self,
        networks: &Networks,
        state: &mut State,
        channels: &Channels,
    ) -> Result<(), String> {
        (state.table, state.installed) = (None, None);
        publish(channels, Config::default(), None);
        let lease = networks.leases.get(ContainerId(self.node.0));
        lease.map_or(Ok(()), |lease| networks.leases.remove(&lease))
    }

    fn mtu(&self, state: &State) -> u32 {
        let hosts = lock(&self.hosts);
        let peers = state.table.iter().flat_map(|table| &table.peers);
        shoal_wireguard::mtu_towards(peers.filter_map(|peer| super::tunnel::endpoint(peer, &hosts)))
    }
}

impl State {
    /// A task that restarts in place keeps its address, because no master may be there to announce another.
    fn choose(
        &self,
        leases: &Leases,
        table: &Table,
        subnet: Subnet,
        task: &Assignment,
        container: ContainerId,
    ) -> Result<Ipv4Addr, String> {
        let mut taken: BTreeSet<Ipv4Addr> =
            leases.members().iter().map(|it| it.1.address).collect();
        let listed = table
            .tasks
            .iter()
            .find(|it| it.id == task.key.task.as_str());
        let former = self
            .addresses
            .former(container)
            .or(listed.map(|it| it.address.into()));
        let former = former.filter(|it| subnet.contains(*it) && !taken.contains(it));
        taken.extend(table.tasks.iter().map(|it| Ipv4Addr::from(it.address)));
        former
            .or_else(|| self.addresses.next(subnet, &taken))
            .ok_or_else(|| {
                format!(
                    "all addresses of this agent's private subnet {subnet} are in use: add an agent"
                )
            })
    }
}

fn down_routers(channels: &Channels) -> Vec<Ipv4Addr> {
    let status = channels.status.borrow();
    let down = status
        .iter()
        .flat_map(Status::peers)
        .filter(|peer| peer.down);
    down.map(|peer| peer.address.into()).collect()
}

fn publish(channels: &Channels, config: Config, identity: Option<&Identity>) {
    let tunnel = identity.map(Identity::tunnel);
    channels
        .config
        .send_if_modified(|old| old.replace(config) != *old);
    channels
        .report
        .send_if_modified(|old| std::mem::replace(&mut old.tunnel, tunnel) != old.tunnel);
}

/// The names of one instance. It must resolve them when it starts, before the table lists it.
fn instance_names(task: &Assignment, wanted: &PrivateNetworks) -> Vec<String> {
    let Some(index) = task.spec.environment.first("SHOAL_INSTANCE_INDEX") else {
        return Vec::new();
    };
    let names = wanted.networks.iter().flat_map(|network| &network.names);
    let names = names.filter(|name| !name.ends_with(NUMBER));
    let names: BTreeSet<String> = names.map(|name| format!("{name}-{index}")).collect();
    names.into_iter().collect()
}

fn resolution(task: &Assignment, wanted: &PrivateNetworks, namespace: &str) -> Resolution {
    let (settings, index) = (
        task.spec.settings(),
        task.spec.environment.first("SHOAL_INSTANCE_INDEX"),
    );
    let index: Option<u32> = index.and_then(|it| it.parse().ok());
    let number = (u64::from(index.unwrap_or(0)) + 1).to_string();
    let names = wanted
        .networks
        .iter()
        .flat_map(|it| &it.names)
        .chain(task.spec.hostname());
    let names = names
        .filter(|_| settings.own_names)
        .map(|it| it.to_ascii_lowercase().replace(NUMBER, &number));
    Resolution {
        own_names: BTreeSet::from_iter(names).into_iter().collect(),
        instance: (wanted.owner.to_string(), index),
        servers: settings
            .name_servers
            .iter()
            .map(ToString::to_string)
            .collect(),
        namespace: space::path(namespace).display().to_string(),
    }
}

/// Waits until the data plane has the current configuration, and briefly for the handshakes of new tunnels.
fn await_data_plane(channels: &Channels) -> Result<(), String> {
    let mut sent = BTreeSet::new();
    let applied = || {
        sent.insert(channels.config.borrow().as_ref()?.revision);
        let status = channels.status.borrow();
        let status = status.as_ref().filter(|it| sent.contains(&it.revision))?;
        Some(status.error.clone())
    };
    match wait_for(limits::DATA_PLANE_WAIT, applied) {
        None => {
            return Err("the data plane process does not respond: see the agent's log".to_owned());
        }
        Some(error) if !error.is_empty() => return Err(error),
        Some(_) => {}
    }
    wait_for(limits::HANDSHAKE_WAIT, || {
        let status = channels.status.borrow();
        let mut peers = status.iter().flat_map(Status::peers);
        peers
            .all(|peer| peer.down || peer.on_demand || peer.handshake_age_seconds.is_some())
            .then_some(())
    });
    Ok(())
}

fn wait_for<T>(limit: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let end = Instant::now() + limit;
    loop {
        let found = probe();
        if found.is_some() || Instant::now() >= end {
            return found;
        }
        std::thread::sleep(limits::ATTACH_POLL);
    }
}
