//! Task networks. They are created before a task starts, recovered after an agent restart, and
//! removed with the task.
//!
//! A task's networks are in a network namespace that the agent creates and the keeper's child
//! enters. A *lease* on disk records each part before it is created, so that cleanup finds all of
//! them, even after an agent restart or a reboot. The tasks of one executor share a lease.
//!
//! A reboot removes namespaces, links and rules, so a lease is synced only if a plugin needs it
//! afterwards. The agent's checkpoint restores private addresses.
//!
//! The ledger, not this crate, allocates host ports.
//!
//! # Modules
//!
//! - `lease`, `space`, `settings`: leases; named namespaces; the configured networks.
//! - `bridge`, `private`, `plugins`: the bridge network; private networks; CNI.
//! - `firewall`, `iptables`, `listing`, `conntrack`, `forwarding`: port mappings, firewall rules
//!   and IP forwarding.
//! - `names`, `resolver`: a task's `hosts` and `resolv.conf`.
//! - `forwarder`, `silent_servers`: the DNS relay; unresponsive name servers.
//! - `tools`: runs `nft`, `iptables` and plugins.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod bridge;
mod conntrack;
mod firewall;
mod forwarder;
pub mod forwarding;
mod iptables;
mod lease;
pub mod limits;
mod listing;
mod names;
mod plugins;
pub mod private;
mod resolver;
pub mod settings;
mod silent_servers;
mod space;
mod tools;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak};
use std::{fs, io};

use rustix::thread::{CapabilitySet, capabilities};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use shoal_api::network::{Joined, Network, PortMapping, Transport};
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, NodeId, TaskKey};
use shoal_disk::atomic_write;
use tokio::sync::Notify;

use bridge::Bridge;
use firewall::{Firewall, Repair};
use forwarding::Forwarding;
use lease::{Lease, Member, Part};
use plugins::{End, Plan};
use private::Router;
use settings::Networking;

pub use lease::Place;
pub use names::NameFile;
pub use resolver::{HOST_FILE as RESOLV_CONF, ResolvConf, UPSTREAM_FILE, with_dns_settings};
pub use tools::{finish_within, missing, path as search_path};

/// The task networks of one agent.
#[derive(Debug)]
pub struct Networks {
    leases: Leases,
    router: Router,
    told: Networking,
    /// The MAC address of the bridge, which distinguishes it from those of other agents.
    hardware: String,
    /// One lock per container, held while its lease is created or removed.
    turns: Mutex<BTreeMap<ContainerId, Arc<Mutex<()>>>>,
    /// Held during a sweep.
    sweep: Mutex<()>,
}

/// All leases, in memory and on disk. A missing directory means that there are none.
#[derive(Debug)]
struct Leases {
    folder: PathBuf,
    all: Mutex<BTreeMap<ContainerId, Lease>>,
    /// Present while a task uses the bridge.
    bridge: Mutex<Option<Bridge>>,
    /// Locked after `bridge`.
    firewall: Mutex<Firewall>,
    /// Locked after `bridge`.
    forwarding: Mutex<Forwarding>,
    /// Why the bridge cannot be repaired, for `shoal status`.
    failure: Mutex<Option<String>>,
    /// Wakes the reconciliation of the router.
    changed: Notify,
}

const BRIDGE: &str = "bridge.json";

impl Networks {
    /// Recovers the networks that are recorded in the agent's data directory.
    ///
    /// # Errors
    /// The directory of leases cannot be read.
    pub fn of(data: &Path, node: NodeId, told: Networking) -> io::Result<Networks> {
        let [.., a, b, c, d, e] = (node.0 ^ node.0 >> 64).to_be_bytes();
        let leases = Leases::read(&folder(data))?;
        lock(&leases.forwarding).has_plugins = told.configs.is_some();
        Ok(Networks {
            router: Router::new(node, &leases),
            leases,
            told,
            // The first byte marks a locally administered unicast address.
            hardware: format!("02:{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}"),
            turns: Mutex::default(),
            sweep: Mutex::default(),
        })
    }

    /// Notes the private address that a task has reported, so that it gets it again if a power cut has taken its lease.
    pub fn recall(&self, task: &Assignment, address: Ipv4Addr) {
        let container = task.network_owner();
        let lease = self.leases.get(container);
        if lease.is_none_or(|it| !space::path(&it.space).exists()) {
            self.router.recall(address, container);
        }
    }

    /// Creates the networks that a task requests, or reuses existing ones. `None` if the task uses
    /// the host network.
    ///
    /// # Errors
    /// The message names the network and the cause. Partly created networks are removed.
    pub fn attach(&self, task: &Assignment) -> Result<Option<Place>, String> {
        if !task.needs_network_namespace() {
            return Ok(None);
        }
        check_privileges(match task.spec.private_networks() {
            Some(_) => "the task requests a private network",
            None => "the task requests a container network",
        })?;
        let container = task.network_owner();
        let turn = self.turn(container);
        let _held = lock(&turn);
        if let Some(mut lease) = self.leases.get(container) {
            if lease.is_whole && space::path(&lease.space).exists() {
                if !lease.tasks.contains(&task.key) {
                    lease.tasks.push(task.key.clone());
                    self.leases.keep(&lease)?;
                }
                return Ok(Some(lease.place(self.leases.forwarder())));
            }
            // The agent was killed during its creation, or the machine has rebooted.
            self.leases.remove(&lease)?;
        }
        // The containers of a pod share the lease, and each sets its own hostname.
        let hostname = task
            .spec
            .hostname()
            .filter(|_| task.pod_container().is_none());
        let mut lease = Lease {
            container,
            tasks: vec![task.key.clone()],
            space: format!("shoal-{container}"),
            hostname: hostname.map_or_else(|| container.to_string(), ToString::to_string),
            parts: Vec::new(),
            is_whole: false,
        };
        if let Err(why) = self.make(&mut lease, task) {
            if let Err(left) = self.leases.remove(&lease) {
                tracing::warn!(%container, why = left, "cannot fully remove a network; will retry");
            }
            return Err(format!("cannot create the task's network: {why}"));
        }
        Ok(Some(lease.place(self.leases.forwarder())))
    }

    fn make(&self, lease: &mut Lease, task: &Assignment) -> Result<(), String> {
        self.leases.keep(lease)?;
        space::make(&lease.space)?;
        let mut wanted = task.spec.networks();
        if let Some(private) = task.spec.private_networks() {
            // The router replaces the bridge.
            self.router.attach(self, lease, task, private)?;
            wanted = &[];
        }
        for (at, network) in wanted.iter().enumerate() {
            let interface = format!("eth{at}");
            let name = network.name.as_deref();
            if name.is_none_or(|name| name == self.told.bridge.0) {
                self.join_bridge(lease, network, &interface)?;
            } else {
                let joined = self.join_other(lease, network, &interface);
                let name = name.unwrap_or_default();
                joined.map_err(|why| format!("network '{name}': {why}"))?;
            }
        }
        lease.is_whole = true;
        self.leases.keep(lease)
    }

    fn join_bridge(
        &self,
        lease: &mut Lease,
        network: &Network,
        interface: &str,
    ) -> Result<(), String> {
        bridge::check_free(&network.ports)?;
        lock(&self.leases.forwarding).enable()?;
        let is_way_out = lease.parts.is_empty();
        let (bridge, address) = {
            let mut held = lock(&self.leases.bridge);
            let known = held.take().filter(Bridge::is_there);
            let known = known.or_else(|| self.leases.recover_bridge().unwrap_or_default());
            let note = |bridge: &Bridge| self.leases.note(bridge);
            let is_new = known.is_none();
            let bridge = held.insert(match known {
                Some(bridge) => bridge,
                None => {
                    *lock(&self.leases.firewall) = Firewall::default();
                    Bridge::make(self.told.subnet, &self.hardware, note)?
                }
            });
            let starts_dns = bridge.enable_forwarder(note)?;
            if is_new || starts_dns {
                bridge.open(note)?;
            }
            let address = bridge.give(&self.leases.addresses());
            if let Some(address) = address {
                lease.parts.push(Part::Bridge {
                    name: self.told.bridge.0.clone(),
                    address,
                    ports: network.ports.clone(),
                });
            }
            // Record the address under the bridge's lock, so that no other task gets it.
            self.leases.take_over(&network.ports);
            self.leases.keep(lease)?;
            (bridge.clone(), address)
        };
        let address = address.ok_or("all addresses of the agent's bridge are in use")?;
        bridge.join(&lease.space, interface, address, is_way_out)?;
        self.leases.lead()
    }

    fn join_other(
        &self,
        lease: &mut Lease,
        network: &Network,
        interface: &str,
    ) -> Result<(), String> {
        let configs = self.told.configs.as_deref().ok_or_else(|| {
            format!(
                "this agent has only '{}', as network_cni_config_dir is not set",
                self.told.bridge.0
            )
        })?;
        let plan = Plan::find(configs, &self.told.plugins.0, network)?;
        let at = lease.parts.len();
        lease.parts.push(Part::Plugins {
            plan: Box::new(plan.clone()),
            interface: interface.to_owned(),
            result: Value::Null,
        });
        self.leases.keep(lease)?;
        let (container, space) = (lease.container.to_string(), space::path(&lease.space));
        let end = End {
            container: &container,
            space: Some(&space),
            interface,
        };
        let made = plan.add(end)?;
        if let Some(Part::Plugins { result, .. }) = lease.parts.get_mut(at) {
            *result = made;
        }
        self.leases.keep(lease)
    }

    /// The current network settings of a running task that has its own namespace. Starts the
    /// bridge's DNS forwarder if the host's current name servers need it.
    ///
    /// # Errors
    /// The forwarder cannot start.
    pub fn refresh(&self, task: &TaskKey) -> Result<Option<Place>, String> {
        let note = |bridge: &Bridge| self.leases.note(bridge);
        if let Some(bridge) = lock(&self.leases.bridge).as_mut()
            && bridge.enable_forwarder(note)?
        {
            bridge.open(note)?;
            self.leases.reconcile(bridge)?;
        }
        let lease = self.leases.of_task(task).filter(|lease| lease.is_whole);
        Ok(lease.map(|lease| lease.place(self.leases.forwarder())))
    }

    /// The networks and addresses of a task. Empty if it uses the host network.
    pub fn joined(&self, task: &TaskKey) -> Vec<Joined> {
        let lease = self.leases.of_task(task).filter(|lease| lease.is_whole);
        lease.map_or_else(Vec::new, |lease| lease.joined())
    }

    /// The hostname of a task that has a network of its own.
    pub fn hostname(&self, task: &TaskKey) -> Option<String> {
        self.leases.of_task(task).map(|lease| lease.hostname)
    }

    /// Whether a task has a lease.
    pub fn has(&self, task: &TaskKey) -> bool {
        self.leases.of_task(task).is_some()
    }

    /// Releases the networks of a task that has stopped or never started. They are removed unless
    /// another task shares them.
    pub fn leave(&self, task: &TaskKey) {
        let Some(Lease { container, .. }) = self.leases.of_task(task) else {
            self.forget_turns();
            return;
        };
        let turn = self.turn(container);
        let held = lock(&turn);
        if let Some(mut lease) = self.leases.get(container) {
            lease.tasks.retain(|other| other != task);
            let done = match lease.tasks.is_empty() {
                true => self.leases.remove(&lease),
                false => self.leases.save(&lease, atomic_write),
            };
            if let Err(why) = done {
                tracing::warn!(%task, why, "cannot fully remove a network; will retry");
            }
        }
        drop(held);
        drop(turn);
        self.forget_turns();
    }

    /// The tasks that have networks and are not in `living`.
    pub fn others(&self, living: &BTreeSet<&TaskKey>) -> Vec<TaskKey> {
        let all = lock(&self.leases.all);
        let tasks = all.values().flat_map(|lease| &lease.tasks);
        tasks
            .filter(|task| !living.contains(task))
            .cloned()
            .collect()
    }

    /// Removes the networks of the tasks in `over`, and retries failed removals.
    pub fn sweep(&self, over: &[TaskKey]) {
        let _turn = match self.sweep.try_lock() {
            // A hanging plugin can make a sweep slow. The next sweep handles these tasks.
            Err(TryLockError::WouldBlock) => return,
            turn => turn,
        };
        over.iter().for_each(|task| self.leave(task));
        for container in self.leases.abandoned() {
            let turn = self.turn(container);
            let _held = lock(&turn);
            // Another thread may have removed it meanwhile.
            let left = self.leases.get(container);
            let Some(lease) = left.filter(|lease| lease.tasks.is_empty()) else {
                continue;
            };
            if let Err(why) = self.leases.remove(&lease) {
                tracing::warn!(%container, why, "cannot fully remove a network");
            }
        }
    }

    fn turn(&self, container: ContainerId) -> Arc<Mutex<()>> {
        Arc::clone(lock(&self.turns).entry(container).or_default())
    }

    /// Drops the unused locks of containers that have no lease.
    fn forget_turns(&self) {
        let mut turns = lock(&self.turns);
        turns.retain(|container, turn| {
            Arc::strong_count(turn) > 1 || self.leases.get(*container).is_some()
        });
    }
}

/// Restores the bridge and its firewall settings whenever they are removed, until the networks are dropped.
pub async fn watch_firewall(networks: Weak<Networks>) {
    Repair::register();
    let mut failure = None;
    loop {
        tokio::time::sleep_until(shoal_host::clock::next_tick(limits::FIREWALL_CHECK)).await;
        let Some(networks) = networks.upgrade() else {
            return;
        };
        if failure.is_none() && lock(&networks.leases.all).is_empty() && !forwarding::is_marked() {
            continue;
        }
        let own = Arc::clone(&networks);
        let repaired = tokio::task::spawn_blocking(move || own.leases.repair()).await;
        let latest = repaired.ok().and_then(Result::err);
        if let Some(why) = latest.as_ref().filter(|_| latest != failure) {
            tracing::error!(
                why,
                "cannot restore the bridge or its firewall settings; retrying"
            );
        }
        // A single failure can be a race with a task that stops.
        let lasting = latest.as_ref().filter(|_| failure.is_some());
        let lasting =
            lasting.map(|why| format!("cannot restore the bridge or its firewall settings: {why}"));
        if *lock(&networks.leases.failure) != lasting {
            *lock(&networks.leases.failure) = lasting;
            networks.leases.changed.notify_one();
        }
        failure = latest;
    }
}

/// Removes all networks that are recorded in a data directory. Neither its agent nor its tasks may
/// be running.
pub fn clean_up(data: &Path) {
    let leases = match Leases::read(&folder(data)) {
        Ok(leases) => leases,
        Err(error) => {
            tracing::warn!(%error, "cannot list task networks");
            return;
        }
    };
    let all: Vec<Lease> = lock(&leases.all).values().cloned().collect();
    for lease in &all {
        if let Err(why) = leases.remove(lease) {
            tracing::warn!(container = %lease.container, why, "cannot fully remove a task's network");
        }
    }
    leases.settle();
}

fn check_privileges(need: &str) -> Result<(), String> {
    for (right, bit) in [
        ("NET_ADMIN", CapabilitySet::NET_ADMIN),
        ("SYS_ADMIN", CapabilitySet::SYS_ADMIN),
    ] {
        if !capabilities(None).is_ok_and(|own| own.effective.contains(bit)) {
            return Err(format!(
                "{need}, but the agent must run as root to create one (CAP_{right})"
            ));
        }
    }
    Ok(())
}

fn folder(data: &Path) -> PathBuf {
    data.join("networks")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Leases {
    fn read(folder: &Path) -> io::Result<Leases> {
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries?.collect::<io::Result<Vec<_>>>()?,
        };
        let mut all = BTreeMap::new();
        for entry in entries {
            let path = entry.path();
            let is_lease = path.extension().is_some_and(|kind| kind == "json");
            if !is_lease || entry.file_name() == BRIDGE {
                continue;
            }
            match Lease::read(&path) {
                Ok(lease) => drop(all.insert(lease.container, lease)),
                Err(_) if is_torn(&path) => {
                    tracing::info!(file = %path.display(), "removing an incomplete record of a network");
                    let _retried_at_next_start = fs::remove_file(&path);
                }
                Err(error) => {
                    tracing::error!(%error, "cannot read the record of a network, so it cannot be cleaned up")
                }
            }
        }
        let leases = Leases {
            folder: folder.to_owned(),
            all: Mutex::new(all),
            bridge: Mutex::default(),
            firewall: Mutex::default(),
            forwarding: Mutex::default(),
            failure: Mutex::default(),
            changed: Notify::new(),
        };
        *lock(&leases.bridge) = leases.recover_bridge().unwrap_or_default();
        // The agent may have been killed after the last task stopped, but before it removed the
        // bridge.
        leases.settle();
        Ok(leases)
    }

    fn get(&self, container: ContainerId) -> Option<Lease> {
        lock(&self.all).get(&container).cloned()
    }

    fn of_task(&self, task: &TaskKey) -> Option<Lease> {
        let all = lock(&self.all);
        let mut leases = all.values();
        // Compare the cheap launch number first, because this runs for each task that starts or
        // stops.
        let is_it = |other: &TaskKey| other.launch == task.launch && other == task;
        leases.find(|lease| lease.tasks.iter().any(is_it)).cloned()
    }

    /// The leases whose removal failed when their last task stopped.
    fn abandoned(&self) -> Vec<ContainerId> {
        let all = lock(&self.all);
        let left = all
            .values()
            .filter(|lease| lease.tasks.is_empty() && !lease.is_router());
        left.map(|lease| lease.container).collect()
    }

    /// Stores a lease. It is synced only if it has a CNI network, whose plugin may hold an address
    /// across a reboot.
    fn keep(&self, lease: &Lease) -> Result<(), String> {
        match lease
            .parts
            .iter()
            .any(|it| matches!(it, Part::Plugins { .. }))
        {
            true => self.save(lease, atomic_write),
            false => self.save(lease, replace_unsynced),
        }
    }

    fn save(&self, lease: &Lease, replace: Replace) -> Result<(), String> {
        let file = self.folder.join(format!("{}.json", lease.container));
        self.write(&file, &lease.stored(), replace)?;
        lock(&self.all).insert(lease.container, lease.clone());
        Ok(())
    }

    fn note(&self, bridge: &Bridge) -> Result<(), String> {
        self.write(&self.folder.join(BRIDGE), bridge, atomic_write)
    }

    fn write(&self, file: &Path, what: &impl Serialize, replace: Replace) -> Result<(), String> {
        let text = serde_json::to_vec(what).map_err(|error| error.to_string())?;
        fs::create_dir_all(&self.folder)
            .and_then(|()| replace(file, &text))
            .map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    /// All addresses of the bridge that are in use.
    fn addresses(&self) -> BTreeSet<Ipv4Addr> {
        let all = lock(&self.all);
        all.values().flat_map(Lease::bridge_addresses).collect()
    }

    /// The leases on private networks.
    fn members(&self) -> Vec<(Lease, Member)> {
        let all = lock(&self.all);
        let members = all
            .values()
            .filter_map(|lease| lease.member().map(|it| (lease.clone(), it.clone())));
        members.collect()
    }

    /// Removes these host ports from all leases. Their previous task has stopped, but its network
    /// may still exist.
    fn take_over(&self, ports: &[PortMapping]) {
        let outside: BTreeSet<(u16, Transport)> = ports
            .iter()
            .map(|port| (port.host, port.transport))
            .collect();
        for lease in lock(&self.all).values_mut() {
            for part in &mut lease.parts {
                if let Part::Bridge { ports, .. } | Part::Private(Member { ports, .. }) = part {
                    ports.retain(|port| !outside.contains(&(port.host, port.transport)));
                }
            }
        }
    }

    /// Updates the port mappings in the firewall, if there is a bridge.
    fn lead(&self) -> Result<(), String> {
        let bridge = lock(&self.bridge);
        bridge
            .as_ref()
            .map_or(Ok(()), |bridge| self.reconcile(bridge))
    }

    /// Restores what a firewall reload or a network restart has removed.
    fn repair(&self) -> Result<(), String> {
        let restricted = lock(&self.forwarding).restrict();
        self.repair_bridge().and(restricted)
    }

    /// The recorded bridge. A deleted one is recreated if tasks still use it, which is not so after a reboot.
    fn recover_bridge(&self) -> Result<Option<Bridge>, String> {
        let Ok(bridge) = parse::<Bridge>(&self.folder.join(BRIDGE)) else {
            return Ok(None);
        };
        if !bridge.is_there() {
            let addresses = self.linked_addresses();
            if addresses.is_empty() {
                return Ok(None);
            }
            bridge.restore_links(&addresses)?;
            tracing::warn!(device = bridge.device, "recreated the deleted bridge");
        }
        Ok(Some(bridge))
    }

    /// The bridge addresses of the namespaces that exist.
    fn linked_addresses(&self) -> Vec<Ipv4Addr> {
        let all = lock(&self.all);
        let linked = all
            .values()
            .filter(|it| it.is_whole && space::path(&it.space).exists());
        linked.flat_map(Lease::bridge_addresses).collect()
    }

    fn repair_bridge(&self) -> Result<(), String> {
        let mut bridge = lock(&self.bridge);
        if bridge.is_none() {
            *bridge = self.recover_bridge()?;
        }
        let Some(bridge) = bridge.as_mut() else {
            return Ok(());
        };
        if bridge.restore_links(&self.linked_addresses())? {
            tracing::warn!(
                device = bridge.device,
                "restored the bridge after an external change"
            );
        }
        self.reconcile(bridge)?;
        if bridge.open(|bridge| self.note(bridge))? {
            Repair::Iptables.report(&bridge.device);
        }
        let was_off = lock(&self.forwarding).enable()?;
        if bridge.route_loopback()? || was_off {
            Repair::Sysctl.report(&bridge.device);
        }
        Ok(())
    }

    /// The address at which tasks on the bridge reach the DNS forwarder, if it runs.
    fn forwarder(&self) -> Option<Ipv4Addr> {
        let bridge = lock(&self.bridge);
        let bridge = bridge.as_ref().filter(|bridge| bridge.forwards_dns);
        bridge.map(|bridge| bridge.gateway)
    }

    fn reconcile(&self, bridge: &Bridge) -> Result<(), String> {
        // After a crash, a stopped task and its successor can briefly have the same host port.
        let mut ports = BTreeMap::new();
        let all = lock(&self.all);
        let router = all.values().find(|lease| lease.is_router());
        let router = router.and_then(|lease| lease.bridge_addresses().next());
        let mut add = |port: PortMapping, to| {
            ports.insert((port.host, port.transport), (port, to));
        };
        for part in all.values().flat_map(|lease| &lease.parts) {
            match (part, router) {
                (Part::Bridge { address, ports, .. }, _) => {
                    ports.iter().for_each(|port| add(*port, *address))
                }
                (Part::Private(member), Some(router)) => {
                    for port in &member.ports {
                        let container = port.host;
                        add(PortMapping { container, ..*port }, router);
                    }
                }
                (Part::Private(_) | Part::Plugins { .. }, _) => {}
            }
        }
        drop(all);
        let ports: Vec<(PortMapping, Ipv4Addr)> = ports.into_values().collect();
        lock(&self.firewall).reconcile(bridge, &ports)
    }

    /// Removes a lease with its networks and its namespace.
    fn remove(&self, lease: &Lease) -> Result<(), String> {
        let (container, space) = (lease.container.to_string(), space::path(&lease.space));
        let mut outcome = Ok(());
        for part in lease.parts.iter().rev() {
            if let Part::Plugins {
                plan,
                interface,
                result,
            } = part
            {
                let end = End {
                    container: &container,
                    space: space.exists().then_some(&*space),
                    interface,
                };
                outcome = outcome.and(plan.remove(end, result));
            }
        }
        if let Err(why) = outcome {
            // Keep the lease without tasks, so that a sweep retries the removal.
            let left = Lease {
                tasks: Vec::new(),
                is_whole: false,
                ..lease.clone()
            };
            self.keep(&left)?;
            return Err(why);
        }
        space::remove(&lease.space)?;
        lock(&self.all).remove(&lease.container);
        if lease.member().is_some() {
            self.changed.notify_one();
        }
        self.settle();
        let file = self.folder.join(format!("{container}.json"));
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {error}", file.display()))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Removes the bridge if no task uses it. Otherwise updates its port mappings.
    fn settle(&self) {
        let mut held = lock(&self.bridge);
        if self.addresses().is_empty() {
            if let Some(bridge) = held.take() {
                bridge.remove();
                lock(&self.firewall).release(&bridge);
            }
            let _gone = fs::remove_file(self.folder.join(BRIDGE));
            return;
        }
        drop(held);
        if let Err(why) = self.lead() {
            tracing::warn!(why, "cannot forward host ports to tasks");
        }
    }
}

/// Replaces the content of a file.
type Replace = fn(&Path, &[u8]) -> io::Result<()>;

/// Atomic if the agent crashes, but not in a power cut.
fn replace_unsynced(file: &Path, text: &[u8]) -> io::Result<()> {
    let temporary = file.with_extension("tmp");
    shoal_disk::create_private(&temporary)?.write_all(text)?;
    fs::rename(temporary, file)
}

fn is_torn(file: &Path) -> bool {
    fs::read(file).is_ok_and(|text| serde_json::from_slice::<IgnoredAny>(&text).is_err())
}

fn parse<T: DeserializeOwned>(file: &Path) -> io::Result<T> {
    let text = fs::read(file)?;
    serde_json::from_slice(&text)
        .map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
}
