//! A node's side of fault injection: checks orders, starts guards, and reverts the faults of guards that have died.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{IpAddr, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Weak};
use std::time::Instant;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::{Notify, RwLock};
use tokio::task::spawn_blocking;

use crate::order::{Effect, Key, Network, Order};
use crate::plan::{self, Links, Plan, Trust};
use crate::processes::{Process, Task};
use crate::{delay, guard, limits};

/// The directory of the plan files, in a node's data directory.
const DIRECTORY: &str = "chaos";

/// The part of a node's configuration that faults depend on.
#[derive(Debug)]
pub struct Host {
    /// Whether the node accepts faults.
    pub is_enabled: bool,
    /// Whether a supervisor restarts the node.
    pub is_supervised: bool,
    /// The node's data directory.
    pub data: PathBuf,
    /// Its advertised address.
    pub address: IpAddr,
    /// Its gossip and peer ports.
    pub ports: Vec<u16>,
    /// The hosts at which it is configured to dial the masters.
    pub masters: Vec<String>,
    /// The lifeline of `shoal dev`: a descriptor whose closing makes guards end their faults. The
    /// reference is weak, because the injector outlives its node and `shoal dev` waits until all
    /// copies are closed.
    pub lifeline: Weak<OwnedFd>,
}

/// Injects faults on one node.
#[derive(Debug)]
pub struct Injector {
    host: Host,
    directory: PathBuf,
    /// Held for reading until a new guard has locked its plan, and for writing by a sweep.
    starting: RwLock<()>,
    started: Notify,
}

impl Injector {
    /// Starts the sweeps on the current runtime. The first one covers the faults from before a restart.
    pub fn start(host: Host) -> Arc<Injector> {
        let injector = Arc::new(Injector {
            directory: host.data.join(DIRECTORY),
            host,
            starting: RwLock::new(()),
            started: Notify::new(),
        });
        tokio::spawn(Arc::clone(&injector).sweep());
        injector
    }

    async fn sweep(self: Arc<Self>) {
        loop {
            let plans = plan::list(&self.directory);
            if plans.is_empty() {
                self.started.notified().await;
                continue;
            }
            let exclusive = self.starting.write().await;
            let _panicked =
                spawn_blocking(move || plans.iter().for_each(|path| revert_orphan(path))).await;
            drop(exclusive);
            tokio::time::sleep(limits::GUARD_SWEEP).await;
        }
    }

    /// Checks that this node can carry out an order on these tasks. It changes nothing.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub async fn check(self: &Arc<Self>, order: Order, tasks: Vec<Task>) -> Result<(), String> {
        self.plan(order, tasks, None).await.map(drop)
    }

    /// Starts the guard of an order. A repeated order has no effect while its fault is active.
    ///
    /// # Errors
    /// The reason why the fault is not in effect.
    pub async fn inject(
        self: &Arc<Self>,
        order: Order,
        tasks: Vec<Task>,
        trust: Option<Trust>,
    ) -> Result<(), String> {
        let path = plan::path(&self.directory, order.key);
        if path.exists() {
            return Ok(());
        }
        let plan = self.plan(order, tasks, trust).await?;
        let _starting = self.starting.read().await;
        let written = fs::create_dir_all(&self.directory).and_then(|()| plan.write(&path));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        self.started.notify_one();
        let line = tokio::time::timeout(limits::GUARD_START, self.spawn_guard(&path)).await;
        let why = match line {
            Ok(Ok(line)) if line == guard::READY => return Ok(()),
            Ok(Ok(line)) => line,
            Ok(Err(error)) => format!("cannot start the guard process: {error}"),
            Err(_) => "the guard process did not start in time".to_owned(),
        };
        request_halt(&path);
        Err(why)
    }

    /// Ends a fault, and returns whether it has ended.
    pub async fn halt(&self, key: Key) -> bool {
        let plans = vec![plan::path(&self.directory, key)];
        let left = spawn_blocking(move || halt(plans)).await;
        left.is_ok_and(|left| left.is_empty())
    }

    /// Returns the guard's first line.
    async fn spawn_guard(&self, path: &Path) -> std::io::Result<String> {
        let lifeline = self.host.lifeline.upgrade();
        let lifeline = lifeline.map(|it| it.try_clone()).transpose()?;
        let mut command = Command::new(shoal_program::path());
        command
            .arg0(shoal_program::NAME)
            .arg(guard::COMMAND)
            .arg(path);
        command.stdin(lifeline.map_or_else(Stdio::null, Stdio::from));
        let mut child = command.stdout(Stdio::piped()).process_group(0).spawn()?;
        let output = child.stdout.take().expect("it is piped");
        tokio::spawn(async move { child.wait().await });
        let line = BufReader::new(output).lines().next_line().await?;
        Ok(line.unwrap_or_else(|| "the fault was halted before it started".to_owned()))
    }

    async fn plan(
        self: &Arc<Self>,
        order: Order,
        tasks: Vec<Task>,
        trust: Option<Trust>,
    ) -> Result<Plan, String> {
        if !self.host.is_enabled {
            return Err(
                "it does not accept faults; set `chaos = true` in its configuration".to_owned(),
            );
        }
        if order.effect == Effect::KillNode && !self.host.is_supervised {
            return Err(
                "nothing would restart it; run it under a supervisor and set `supervised = true`"
                    .to_owned(),
            );
        }
        let injector = Arc::clone(self);
        let planned = spawn_blocking(move || {
            let plan = Plan {
                links: injector.links(&order.effect)?,
                node: Process::of(std::process::id()).ok_or("cannot read /proc")?,
                has_lifeline: injector.host.lifeline.strong_count() > 0,
                order,
                tasks,
                trust,
            };
            plan.check().map(|()| plan)
        });
        planned.await.map_err(|error| error.to_string())?
    }

    fn links(&self, effect: &Effect) -> Result<Links, String> {
        let (Effect::Drop(network, _) | Effect::Delay(network, _)) = effect else {
            return Ok(Links::default());
        };
        let (peers, own) = (self.resolve(network)?, self.host.address);
        if peers.contains(&own) {
            return Err(format!(
                "it shares the address {own} with a peer, so their traffic cannot be separated"
            ));
        }
        let ports = network.ports.iter().chain(&self.host.ports).copied();
        Ok(Links {
            loopback: own.is_loopback().then(|| (own, ports.collect())),
            devices: match effect {
                Effect::Delay(..) => delay::devices(&peers)?,
                _ => BTreeSet::new(),
            },
            peers,
        })
    }

    fn resolve(&self, network: &Network) -> Result<BTreeSet<IpAddr>, String> {
        let dialled = self.host.masters.iter().filter(|_| network.has_all_masters);
        let mut peers = BTreeSet::new();
        for host in network.peers.iter().chain(dialled) {
            let addresses = (host.as_str(), 0).to_socket_addrs();
            let addresses =
                addresses.map_err(|error| format!("cannot resolve the peer {host}: {error}"))?;
            peers.extend(addresses.map(|address| address.ip().to_canonical()));
        }
        Ok(peers)
    }
}

/// Ends all faults of the node with this data directory, without the node. Returns the name of each fault, and whether
/// it has ended.
///
/// # Errors
/// The directory is missing, or cannot be read.
pub fn halt_all(data: &Path) -> std::io::Result<Vec<(String, bool)>> {
    let directory = data.join(DIRECTORY);
    fs::read_dir(if directory.exists() { &directory } else { data })?;
    let plans = plan::list(&directory);
    let name = |path: &PathBuf| {
        Plan::read(path).map_or_else(|_| path.display().to_string(), |plan| plan.order.fault)
    };
    let names: Vec<String> = plans.iter().map(name).collect();
    let left = halt(plans.clone());
    Ok(names
        .into_iter()
        .zip(plans.iter().map(|path| !left.contains(path)))
        .collect())
}

/// Returns the plans whose faults have not ended in time.
fn halt(mut plans: Vec<PathBuf>) -> Vec<PathBuf> {
    let deadline = Instant::now() + limits::HALT_WAIT;
    plans.iter().for_each(|path| request_halt(path));
    loop {
        plans.iter().for_each(|path| revert_orphan(path));
        plans.retain(|path| path.exists());
        if plans.is_empty() || Instant::now() >= deadline {
            return plans;
        }
        std::thread::sleep(limits::GUARD_POLL);
    }
}

fn request_halt(path: &Path) {
    // The guard may remove its plan at any moment, and the request must not outlive it.
    if File::create(plan::halt_file(path)).is_ok() && !path.exists() {
        plan::remove(path);
    }
}

/// Reverts a fault that has no guard.
fn revert_orphan(path: &Path) {
    let Some(_lock) = File::open(path).ok().filter(|file| file.try_lock().is_ok()) else {
        return;
    };
    match Plan::read(path).map(|plan| (plan.revert(), plan.order.fault)) {
        Ok((Err(error), fault)) => return tracing::error!(fault, error, "cannot revert a fault"),
        Ok((Ok(()), fault)) => tracing::warn!(fault, "reverted a fault whose guard had exited"),
        Err(_) => {}
    }
    plan::remove(path);
}
