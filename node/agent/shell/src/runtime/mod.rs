//! The executor: the shell around the agent machine of this node.
//!
//! What lives here: connections to masters, the checkpoint log, sandboxes on disk, users, and the
//! keeper as a child process. What deliberately does not: any decision about a task or a session;
//! those are `shoal_agent`'s, which this only obeys.

pub mod access;
mod apart;
mod beside;
pub mod callers;
mod carry;
mod cgroup_mounts;
mod check_output;
mod checks;
mod command;
pub mod confine;
mod controllers;
mod devices;
mod docker;
mod docker_mounts;
mod drive;
mod durability;
mod entry;
mod executor_pids;
#[cfg(test)]
mod faults;
mod file_access;
mod file_capabilities;
pub mod files;
mod forward;
mod gauge;
mod gpus;
mod hooks;
mod host_access;
mod image;
mod image_files;
mod image_user;
mod init;
mod ipc;
pub mod isolation;
mod isolators;
mod keeper;
mod lanes;
mod launch_secrets;
mod layer;
mod log;
mod log_handles;
mod logs;
mod mounts;
mod name_files;
mod name_watch;
mod named;
pub mod nested;
mod nfs;
mod output_observer;
mod overrides;
mod oversubscription;
mod pins;
mod ports;
mod prepare;
mod pressure;
mod privacy;
mod private;
mod probe;
mod processes;
mod pull;
mod reach;
mod reserve;
mod resolv_conf;
mod run_as;
#[doc(hidden)]
pub mod sample;
mod sandbox;
mod sandboxing;
pub mod scope;
mod secrets;
mod set_id;
mod site;
mod site_job;
mod standby;
pub mod storage;
mod store;
mod task_connection;
mod templates;
pub mod tokens;
mod tombstones;
pub mod trash;
mod trial_task;
mod turns;
mod usage;
pub mod user;
mod volumes;
mod weigh;
mod window;
mod wire;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shoal_agent::{Agent, Config, Counters, Input, Recovered, Share};
use shoal_api::session::SessionRefusal;
use shoal_api::{AgentId, AgentInfo, Generation, HostPort, NodeId, Room, Timestamp};
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_keeper::BootId;
use shoal_peer::{Identity, Stream};
use shoal_secrets::agent::TaskSecrets;
use thiserror::Error;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::task::JoinHandle;

use crate::limits;

pub use controllers::ENABLE_MEMORY_CGROUP;
pub use isolation::Isolation;
pub use keeper::{Ends, KeeperProgram};
pub use lanes::Lanes;
pub use log::LogError;
pub use output_observer::OutputObserver;
pub use shoal_network as network;
pub use site::Notes;
pub use storage::Storage;
pub use task_connection::TaskAddress;
pub use usage::measure;
pub use window::{Seen, Window};

/// What an executor is given.
#[derive(Debug)]
pub struct ExecutorConfig {
    /// The agent's own folder, absolute: checkpoint, keeper and sandboxes are in it. Made if missing.
    pub data: PathBuf,
    /// What the agent is and has.
    pub info: AgentInfo,
    /// How much it lends of what its tasks hold and do not use; nothing without it.
    pub lends: Option<Share>,
    /// The node's life.
    pub generation: Generation,
    /// For everything left to chance; other than in the node's earlier lives.
    pub seed: u64,
    /// How this node introduces itself to masters.
    pub identity: Identity,
    /// How a keeper is started where none runs.
    pub keeper: KeeperProgram,
    /// By what tasks are held.
    pub isolation: Arc<Isolation>,
    /// Whether executors of frameworks must prove who they are.
    pub asks_executors: bool,
    /// Whether it tells what tasks have used.
    pub ends: Ends,
    /// How it looks after its disk.
    pub storage: Storage,
    /// Forwards the logs of its tasks to other machines.
    pub output_observer: Option<Arc<dyn OutputObserver>>,
}

impl ExecutorConfig {
    /// The configuration of the state machine.
    fn machine(&self, boot: BootId) -> Config {
        Config {
            info: self.info.clone(),
            generation: self.generation,
            boot: shoal_agent::BootId(boot.0),
            lends: self.lends,
            plants: shoal_api::Plants::NONE,
            calendar: shoal_builtin::jobs::local::coming,
            seed: self.seed,
        }
    }
}

/// How the agent is, for whoever shows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Its id, once it has one.
    pub agent: Option<AgentId>,
    /// Whether a master commands it.
    pub connected: bool,
    /// Whether its keeper is reached.
    pub keeper: bool,
    /// Whether it can write to its disk.
    pub room: Room,
    /// Whether its clock is before the last time that it knew, or far from those of other members.
    pub doubts_clock: bool,
    /// Whether its machine is shutting down.
    pub is_shutting_down: bool,
    /// Whether it has stopped its tasks for the machine's shutdown.
    pub is_ready_for_power_off: bool,
    /// Tasks that are not forgotten.
    pub tasks: usize,
    /// Those of them that have not ended.
    pub running: usize,
    /// What the machine counted.
    pub counters: Counters,
}

/// Why an agent does not run, or runs no more. Its tasks do.
#[derive(Debug, Error)]
pub enum ExecutorError {
    /// Its folder cannot be used.
    #[error("cannot use the agent's directory {path}: {error}")]
    Folder {
        /// Which.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// What it wrote down cannot be relied on.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The disk failed while it ran.
    #[error("cannot write the agent's checkpoint: {0}")]
    Disk(io::Error),
    /// The cluster does not take it as it is.
    #[error("the cluster rejected this agent: {0}")]
    Refused(SessionRefusal),
    /// The loop ended by a bug.
    #[error("the agent's loop ended unexpectedly")]
    Broken,
}

/// A running agent.
#[derive(Debug)]
pub struct Executor {
    /// How it is.
    pub status: watch::Receiver<Status>,
    /// For whoever looks at it.
    pub window: Window,
    /// Connections to masters who want to ask something; for one who answers. Where nobody takes them they are
    /// closed.
    pub tunnels: Option<mpsc::Receiver<Stream>>,
    /// The networks of its tasks.
    pub networks: Arc<network::Networks>,
    events: mpsc::Sender<Input>,
    drive: JoinHandle<Result<(), ExecutorError>>,
}

impl Executor {
    /// Starts the agent: reads what it wrote down, finds its keeper and its tasks, and then dials one
    /// of `masters`, the first being its home. It stops when `stop` is set; its tasks go on.
    ///
    /// # Errors
    /// [`ExecutorError`] if it must not or cannot start.
    pub fn start(
        config: ExecutorConfig,
        masters: watch::Receiver<Vec<HostPort>>,
        stop: Stop,
    ) -> Result<Executor, ExecutorError> {
        let data = make_home(&config.data).map_err(|error| folder(&config.data, error))?;
        let keeper_dir = make_keeper_directory(&data)?;
        let boot = BootId::current().map_err(|error| folder(Path::new("/proc"), error))?;
        let (store_events, store_ears) = mpsc::channel(limits::EVENTS);
        let (checkpoint, io) = (data.join("checkpoint"), Arc::new(shoal_disk::System));
        let (store, records) = store::Store::start(&checkpoint, io, store_events)?;
        let mut around = prepare::Surroundings::of(&config, &data)?;
        around.secrets = TaskSecrets::open(&data, &config.identity, masters.clone()).map(Arc::new);
        let networks = Arc::clone(&around.networks);
        durability::recall_addresses(&records, |task, address| networks.recall(task, address));
        tokio::spawn(network::watch_firewall(Arc::downgrade(&networks)));
        let (show, status) = watch::channel(Status::default());
        let agent = Agent::new(clock::now(), config.machine(boot), &Recovered { records });
        let (events, event_ears) = mpsc::channel(limits::EVENTS);
        let (orders, order_ears) = mpsc::channel(limits::ORDERS);
        let (news, keeper_ears) = mpsc::channel(limits::EVENTS);
        let preparer = prepare::Preparer::new(&data, orders, events.clone(), around);
        let (keeper, ends) = (config.keeper, config.ends);
        tokio::spawn(keeper::run(keeper_dir, keeper, ends, order_ears, news));
        let caretaker = storage::Caretaker::new(config.storage, &config.info, &preparer.workshop);
        let (site, workshop) = (site::SiteChannels::new(), &preparer.workshop);
        let (window, asks, visits, lanes) =
            Window::new(config.info, workshop, status.clone(), &caretaker, &site);
        let (tunnels, opened) = mpsc::channel(limits::TUNNELS);
        let driver = drive::Driver {
            agent,
            caretaker,
            lanes,
            site,
            tunnels,
            wires: wire::Wires::new(config.identity, events.clone()),
            store,
            preparer,
            status: show,
            life: None,
            unwritten: drive::Unwritten::default(),
            checks: checks::Checks::new(),
            pids: BTreeMap::new(),
            executor_pids: executor_pids::ExecutorPids::default(),
            inquests: tokio::task::JoinSet::new(),
            callers: callers::Callers::default(),
            measures: config.lends.is_some(),
        };
        let ears = drive::Ears {
            events: event_ears,
            keeper: keeper_ears,
            store: store_ears,
            masters,
            asks,
            visits,
            stop,
        };
        Ok(Executor {
            status,
            window,
            tunnels: Some(opened),
            networks,
            events,
            drive: tokio::spawn(driver.run(ears)),
        })
    }

    /// Has it hold its clock against those of other members, for as long as it runs.
    pub fn compare_clocks(&self, mut times: broadcast::Receiver<(NodeId, Timestamp)>) {
        let events = self.events.clone();
        tokio::spawn(async move {
            while !events.is_closed() {
                match times.recv().await {
                    // One that had to wait would be wrong by then.
                    Ok((node, time)) => drop(events.try_send(Input::Witness { node, time })),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                }
            }
        });
    }

    /// A future that, once polled, stops all tasks gracefully for the machine's shutdown.
    pub fn prepare_power_off(&self) -> impl Future<Output = ()> + use<> {
        let (events, mut status) = (self.events.clone(), self.status.clone());
        async move {
            // Both fail only if the agent has stopped already.
            drop(events.send(Input::MachineShutdown).await);
            drop(status.wait_for(|now| now.is_ready_for_power_off).await);
        }
    }

    /// Kills all tasks because the cluster revoked this node, and waits until the agent has stopped.
    pub async fn evict(&mut self) {
        // The send fails only if the agent has stopped already.
        drop(self.events.send(Input::Evicted).await);
        drop(self.ended().await);
    }

    /// Waits until it has stopped.
    ///
    /// # Errors
    /// [`ExecutorError`] if nobody asked it to.
    pub async fn ended(&mut self) -> Result<(), ExecutorError> {
        (&mut self.drive)
            .await
            .unwrap_or(Err(ExecutorError::Broken))
    }
}

fn folder(path: &Path, error: io::Error) -> ExecutorError {
    ExecutorError::Folder {
        path: path.to_owned(),
        error,
    }
}

/// The agent's own folder.
fn make_home(path: &PathBuf) -> io::Result<PathBuf> {
    let home = make_folder(path, 0o755)?;
    shoal_disk::sync_path(&home)?;
    match home.to_str() {
        Some(_) => Ok(home),
        None => Err(io::Error::other(
            "the path must be valid UTF-8, because it is passed to tasks",
        )),
    }
}

fn make_keeper_directory(data: &Path) -> Result<PathBuf, ExecutorError> {
    let path = data.join("keeper");
    make_folder(&path, 0o700).map_err(|error| folder(&path, error))
}

/// The folder, made if missing, by the name that its tasks see.
fn make_folder(path: &PathBuf, mode: u32) -> io::Result<PathBuf> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(mode).create(path)?;
    fs::canonicalize(path)
}
