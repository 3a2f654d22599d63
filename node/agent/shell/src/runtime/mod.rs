//! The agent runtime: the shell that does the I/O of the `shoal_agent` state machine, which makes all decisions
//! about tasks and sessions.
//!
//! This file wires the parts together. Each row imports only from the rows below it.
//!
//! | Modules | Job |
//! | --- | --- |
//! | `drive` | The event loop; start at `Driver::perform` |
//! | `api` | The handle for the HTTP APIs, and nested containers |
//! | `health`, `housekeeping` | Checks and hooks; periodic enforcement and garbage collection |
//! | `containerizer` | From a task to a keeper request; start at `Launcher::make` |
//! | `isolators`, `output`, `trash` | Restrictions and mounts; task logs; removed and restored volumes |
//! | `checkpoint`, `keeper`, `masters` | The write-ahead log; the connections to the keeper and to masters |
//! | `executors`, `lanes`, `site` | The channels to custom executors, lane placers and site members |
//! | `sandbox` | Sandboxes and volumes on disk |
//! | `cgroups` | Limits and statistics |
//! | `capabilities`, `pids`, `running` | Facts about processes |

mod api;
mod capabilities;
mod cgroups;
mod checkpoint;
mod containerizer;
mod drive;
mod executors;
mod health;
mod housekeeping;
mod isolators;
mod keeper;
mod lanes;
mod masters;
mod output;
mod pids;
mod running;
#[doc(hidden)]
pub mod sample;
mod sandbox;
mod site;
pub mod trash;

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

use super::limits;
use checkpoint::{batch, store};
use containerizer::{context, docker, launcher, queue};
use drive::orders;
use health::checks;
use sandbox::durability;

pub use api::handle::{AgentHandle, AgentSnapshot};
pub use api::nested;
pub use api::port_forward::TaskAddress;
pub use cgroups::controllers::ENABLE_MEMORY_CGROUP;
pub use cgroups::scope;
pub use cgroups::usage::measure;
pub use checkpoint::log::LogError;
pub use executors::{callers, tokens};
pub use housekeeping::Storage;
pub use isolators::isolation::Isolation;
pub use isolators::user;
pub use keeper::{ExitReports, KeeperProgram};
pub use lanes::Lanes;
pub use output::observer::OutputObserver;
pub use sandbox::{access, files};
pub use shoal_network as network;
pub use site::Notes;

/// The settings that are fixed when an agent starts.
#[derive(Debug)]
pub struct RuntimeConfig {
    /// The absolute path of the directory for the checkpoint, the keeper and the sandboxes. It is created if
    /// missing.
    pub data: PathBuf,
    /// The addresses, resources and attributes with which the agent registers.
    pub info: AgentInfo,
    /// The share of allocated but unused resources that is offered as revocable. `None` disables oversubscription.
    pub lends: Option<Share>,
    /// Distinguishes this run of the node from earlier ones.
    pub generation: Generation,
    /// Seeds the state machine's RNG. It must differ between generations.
    pub seed: u64,
    /// Authenticates this node to masters.
    pub identity: Identity,
    /// Started if no keeper runs.
    pub keeper: KeeperProgram,
    /// The isolators, and what tasks may request of the host.
    pub isolation: Arc<Isolation>,
    /// Whether custom executors must authenticate.
    pub asks_executors: bool,
    /// Whether the usage of exited tasks is reported.
    pub ends: ExitReports,
    /// Log limits, disk quotas and garbage collection.
    pub storage: Storage,
    /// Forwards the logs of its tasks to other machines.
    pub output_observer: Option<Arc<dyn OutputObserver>>,
}

impl RuntimeConfig {
    /// The configuration of the state machine.
    fn machine(&self, boot: BootId) -> Config {
        Config {
            info: self.info.clone(),
            generation: self.generation,
            boot: shoal_agent::BootId(boot.0),
            lends: self.lends,
            bugs: shoal_api::Bugs::NONE,
            calendar: shoal_builtin::jobs::local::coming,
            seed: self.seed,
        }
    }
}

/// A summary of the agent's state, for metrics and health endpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Its id, once it has one.
    pub agent: Option<AgentId>,
    /// Whether it has a session with a master.
    pub connected: bool,
    /// Whether its cluster was ever restored or recovered by force.
    pub was_restored: bool,
    /// Whether it is connected to its keeper.
    pub keeper: bool,
    /// Whether it can write to its disk.
    pub room: Room,
    /// Whether its clock is before the last time that it knew, or far from those of other members.
    pub doubts_clock: bool,
    /// Whether its machine is shutting down.
    pub is_shutting_down: bool,
    /// Whether it has stopped its tasks for the machine's shutdown.
    pub is_ready_for_power_off: bool,
    /// The tasks that it tracks, including terminal ones.
    pub tasks: usize,
    /// The tasks that are not terminal.
    pub running: usize,
    pub counters: Counters,
}

/// Why an agent failed to start or has stopped. Its tasks keep running.
#[derive(Debug, Error)]
pub enum RuntimeError {
    /// Its directory cannot be used.
    #[error("cannot use the agent's directory {path}: {error}")]
    Folder { path: PathBuf, error: io::Error },
    /// The checkpoint log cannot be recovered.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A write to the checkpoint log failed.
    #[error("cannot write the agent's checkpoint: {0}")]
    Disk(io::Error),
    /// A master has permanently refused the session.
    #[error("the cluster rejected this agent: {0}")]
    Refused(SessionRefusal),
    /// The event loop panicked.
    #[error("the agent's loop ended unexpectedly")]
    Broken,
}

/// A running agent.
#[derive(Debug)]
pub struct AgentRuntime {
    /// Updated after each round of the event loop.
    pub status: watch::Receiver<Status>,
    /// The handle for the agent's API.
    pub window: AgentHandle,
    /// Connections on which masters send requests. If the receiver is dropped, they are closed.
    pub tunnels: Option<mpsc::Receiver<Stream>>,
    /// The networks of its tasks.
    pub networks: Arc<network::Networks>,
    events: mpsc::Sender<Input>,
    drive: JoinHandle<Result<(), RuntimeError>>,
}

impl AgentRuntime {
    /// Recovers the checkpoint, connects to the keeper, and dials one of `masters`, preferring the first. The agent
    /// stops when `stop` is set, and its tasks keep running.
    ///
    /// # Errors
    /// Its directory or its checkpoint log is unusable.
    pub fn start(
        config: RuntimeConfig,
        masters: watch::Receiver<Vec<HostPort>>,
        stop: Stop,
    ) -> Result<AgentRuntime, RuntimeError> {
        let data = create_data_directory(&config.data)
            .map_err(|error| directory_error(&config.data, error))?;
        let keeper_dir = make_keeper_directory(&data)?;
        let boot = BootId::current().map_err(|error| directory_error(Path::new("/proc"), error))?;
        let (store_events, store_reports) = mpsc::channel(limits::EVENTS);
        let (checkpoint, io) = (data.join("checkpoint"), Arc::new(shoal_disk::System));
        let (store, records) = store::Store::start(&checkpoint, io, store_events)?;
        let mut context = context::AgentContext::of(&config, &data)?;
        context.secrets = TaskSecrets::open(&data, &config.identity, masters.clone()).map(Arc::new);
        let networks = Arc::clone(&context.networks);
        durability::recall_addresses(&records, |task, address| networks.recall(task, address));
        tokio::spawn(network::watch_firewall(Arc::downgrade(&networks)));
        let (publisher, status) = watch::channel(Status::default());
        let agent = Agent::new(clock::now(), config.machine(boot), &Recovered { records });
        let (events, inputs) = mpsc::channel(limits::EVENTS);
        let (orders, order_queue) = mpsc::channel(limits::ORDERS);
        let (update, updates) = mpsc::channel(limits::EVENTS);
        let launcher = launcher::Launcher::new(&data, orders.clone(), events.clone(), context);
        let (keeper, ends) = (config.keeper, config.ends);
        tokio::spawn(keeper::run(keeper_dir, keeper, ends, order_queue, update));
        let housekeeper = housekeeping::Housekeeper::new(config.storage, &config.info, &launcher);
        let site = site::SiteChannels::new();
        let (window, snapshots, executors, lanes) =
            AgentHandle::new(config.info, &launcher, status.clone(), &housekeeper, &site);
        let (tunnels, opened) = mpsc::channel(limits::TUNNELS);
        let driver = drive::Driver {
            agent,
            housekeeper,
            lanes,
            site,
            masters: masters::Connections::new(config.identity, events.clone(), tunnels),
            checkpoints: batch::Checkpointer::new(store),
            keeper: orders::KeeperOrders::new(orders),
            docker: docker::DockerEvents::new(launcher.clone()),
            pids: pids::Pids::default(),
            launches: queue::LaunchQueue::new(launcher.clone()),
            checks: checks::Checks::new(launcher.clone()),
            launcher,
            status: publisher,
            callers: callers::Callers::default(),
            measures: config.lends.is_some(),
        };
        let inbox = drive::Receivers {
            events: inputs,
            keeper: updates,
            store: store_reports,
            masters,
            snapshots,
            executors,
            stop,
        };
        Ok(AgentRuntime {
            status,
            window,
            tunnels: Some(opened),
            networks,
            events,
            drive: tokio::spawn(driver.run(inbox)),
        })
    }

    /// Compares the agent's clock with the times of other members, until the agent stops.
    pub fn compare_clocks(&self, mut times: broadcast::Receiver<(NodeId, Timestamp)>) {
        let events = self.events.clone();
        tokio::spawn(async move {
            while !events.is_closed() {
                match times.recv().await {
                    // Drop the sample if the queue is full, because waiting would make it stale.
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

    /// Waits until the agent has stopped.
    ///
    /// # Errors
    /// It stopped without a request.
    pub async fn ended(&mut self) -> Result<(), RuntimeError> {
        (&mut self.drive).await.unwrap_or(Err(RuntimeError::Broken))
    }
}

fn directory_error(path: &Path, error: io::Error) -> RuntimeError {
    RuntimeError::Folder {
        path: path.to_owned(),
        error,
    }
}

/// Creates and syncs the agent's directory.
fn create_data_directory(path: &PathBuf) -> io::Result<PathBuf> {
    let home = create_directory(path, 0o755)?;
    shoal_disk::sync_path(&home)?;
    match home.to_str() {
        Some(_) => Ok(home),
        None => Err(io::Error::other(
            "the path must be valid UTF-8, because it is passed to tasks",
        )),
    }
}

fn make_keeper_directory(data: &Path) -> Result<PathBuf, RuntimeError> {
    let path = data.join("keeper");
    create_directory(&path, 0o700).map_err(|error| directory_error(&path, error))
}

/// Creates a directory if necessary, and returns its canonical path.
fn create_directory(path: &PathBuf, mode: u32) -> io::Result<PathBuf> {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(mode).create(path)?;
    fs::canonicalize(path)
}
