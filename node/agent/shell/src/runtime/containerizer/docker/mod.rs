//! The Docker containerizer: a Docker daemon, if configured, runs the containers of type DOCKER.
//!
//! The agent creates the container, and the keeper runs `docker start --attach`, which copies its output and exits
//! with its status. Such a task differs from others in two ways. Signals go through the daemon, which can deliver
//! them after the attach process has exited. And the task's pid is that of the container's first process, so checks,
//! statistics and `exec` reach the container.
//!
//! Each container is recorded on disk before it is created, so one without a record is an orphan and is removed. So
//! is another local agent's container that has no attach process: its keeper has exited and its agent has not
//! returned.

mod client;
mod create;
mod enter;
mod events;
mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use shoal_agent::image::{Digest, ImageHealth, Process as ImageConfig};
use shoal_agent::{End, Input, KeeperEvent, KeeperTask, Process};
use shoal_api::image::Rules;
use shoal_api::network::{Joined, Network};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{ContainerId, Image, NodeId, TaskKey, Timestamp};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::context::AgentContext;
use crate::limits;
use crate::lock::lock;
use crate::runtime::sandbox::private;
use crate::settings::docker::Daemon;
use client::{Client, Inspected, Listed};

pub use create::{check_hooks, copy_directory, numeric_user, provide, request};
pub use enter::entry;
pub use events::DockerEvents;

/// Limits concurrent inspections. After a restart, the agent inspects every container.
static INSPECTIONS: Semaphore = Semaphore::const_new(limits::DOCKER_INSPECTIONS);

/// The agent's Docker daemon, and the containers that it runs for the agent.
#[derive(Debug)]
pub struct Docker {
    client: Client,
    node: NodeId,
    /// The agent's PID namespace.
    pid_namespace: String,
    records: PathBuf,
    /// By container name.
    containers: Mutex<BTreeMap<String, Tracked>>,
    /// Held during a sweep.
    sweep: Mutex<()>,
}

/// The state of a recorded container.
#[derive(Debug, Default)]
struct Tracked {
    /// The key of its task.
    task: String,
    /// Its first process, once it runs.
    process: Option<u32>,
    /// The future that polls for `process`.
    watch: Option<AbortHandle>,
    /// Whether a `docker kill` is in progress.
    is_killed: bool,
}

/// The daemon that runs a task's container, or `None` if the agent does. The agent always runs executors and their
/// tasks.
pub fn of<'a>(context: &'a AgentContext, task: &Assignment) -> Option<&'a Arc<Docker>> {
    let image = task.spec.image()?;
    let is_alone = task.spec.host().is_none() && !task.key.task.is_executor();
    let docker = context.docker.as_ref();
    // The keeper could not stop a container of the daemon at the end of a lease.
    let docker = docker.filter(|_| !task.spec.supervision().is_exclusive);
    // The agent mounts NFS volumes only into its own containers.
    let docker = docker.filter(|_| shoal_api::nfs::mounts(&task.spec.demands).next().is_none());
    // The agent cannot tell how the daemon confines a container.
    let needs_daemon = image.daemon != shoal_api::image::DaemonOptions::default();
    let docker = docker.filter(|_| needs_daemon || !task.spec.settings().confined);
    docker.filter(|_| is_alone && image.rules == Rules::Docker)
}

/// The containers among `names` that have no attach process, so that no keeper would report their exit. Empty unless
/// the agent is root, because only root sees all processes.
///
/// # Errors
/// A process cannot be inspected, and might be an attach process.
fn abandoned(mut names: BTreeSet<String>) -> io::Result<BTreeSet<String>> {
    if names.is_empty() || !rustix::process::getuid().is_root() {
        return Ok(BTreeSet::new());
    }
    for process in fs::read_dir("/proc")? {
        let process = process?;
        let name = process.file_name().to_string_lossy().into_owned();
        if name.parse::<u32>().is_err() {
            continue;
        }
        let line = match fs::read(process.path().join("cmdline")) {
            Err(error) if is_gone(&error) => continue,
            line => line?,
        };
        let words = line.split(|byte| *byte == 0);
        for word in words.filter_map(|word| str::from_utf8(word).ok()) {
            names.remove(word);
        }
    }
    Ok(names)
}

/// Whether the error means that the process has exited.
fn is_gone(error: &io::Error) -> bool {
    let ended = rustix::io::Errno::SRCH.raw_os_error();
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(ended)
}

/// The container's name in Docker.
fn name_of(container: ContainerId) -> String {
    format!("shoal-{container}")
}

impl AgentContext {
    /// The `HEALTHCHECK` of a running task's image, whichever runtime started it. It blocks.
    pub(crate) fn image_health(&self, task: &Assignment) -> Result<ImageHealth, String> {
        let container = task.container();
        match self.docker.as_ref().filter(|docker| docker.has(container)) {
            Some(docker) => docker.client.configuration(&name_of(container)),
            None => self.images.health_of_task(container),
        }
    }

    /// The first process of a running task. After a restart of the agent, this waits until a Docker container's pid
    /// is known again: without it, a check would run against the host.
    pub async fn pid_of(&self, task: &Assignment, known: Option<u32>) -> Option<u32> {
        let container = task.container();
        let docker = self.docker.as_ref().filter(|_| known.is_none());
        let Some(docker) = docker.filter(|docker| docker.has(container)) else {
            return known;
        };
        loop {
            let first = docker.process(container);
            if first.is_some() {
                return first;
            }
            tokio::time::sleep(limits::DOCKER_POLL_MIN).await;
        }
    }
}

impl Docker {
    /// The id and the configuration of an image, if the daemon has it.
    pub(crate) fn inspect_image(
        &self,
        image: &Image,
    ) -> Option<(Option<Digest>, serde_json::Value)> {
        self.client.inspect_image(image)
    }

    /// Recovers the recorded containers from `data`. `None` if no daemon is configured.
    ///
    /// # Errors
    /// An I/O error.
    pub fn of(data: &Path, node: NodeId, daemon: Option<&Daemon>) -> io::Result<Option<Docker>> {
        let Some(daemon) = daemon else {
            return Ok(None);
        };
        let directory = data.join("docker");
        let records = directory.join("containers");
        private::create_dir(&directory, 0o700)?;
        private::create_dir(&records, 0o700)?;
        let mut containers = BTreeMap::new();
        for record in fs::read_dir(&records)? {
            let record = record?;
            let task = fs::read_to_string(record.path())?;
            let name = record.file_name().to_string_lossy().into_owned();
            containers.insert(name, Tracked::of(task));
        }
        let pid_namespace = fs::read_link("/proc/self/ns/pid")?;
        Ok(Some(Docker {
            client: Client::of(&directory, daemon)?,
            node,
            pid_namespace: pid_namespace.display().to_string(),
            records,
            containers: Mutex::new(containers),
            sweep: Mutex::default(),
        }))
    }

    /// Whether the daemon runs this container. False for a task that started before the daemon was configured.
    pub fn has(&self, container: ContainerId) -> bool {
        lock(&self.containers).contains_key(&name_of(container))
    }

    /// The configuration of a container. It blocks.
    pub(super) fn configuration(&self, container: ContainerId) -> Result<ImageConfig, String> {
        self.client.configuration(&name_of(container))
    }

    /// The first process of a container that runs, once that is known.
    pub fn process(&self, container: ContainerId) -> Option<u32> {
        lock(&self.containers).get(&name_of(container))?.process
    }

    /// Sets whether a `docker kill` is in progress, and returns the previous value.
    fn set_killed(&self, name: &str, now: bool) -> bool {
        let mut containers = lock(&self.containers);
        let known = containers.get_mut(name);
        known.is_some_and(|known| std::mem::replace(&mut known.is_killed, now))
    }

    /// Records a container before it is created.
    fn record(&self, container: ContainerId, task: &TaskKey) -> io::Result<()> {
        let (name, task) = (name_of(container), task.to_string());
        let mut containers = lock(&self.containers);
        let known = containers.get(&name);
        if known.is_none_or(|known| known.task != task) {
            fs::write(self.records.join(&name), &task)?;
            containers.insert(name, Tracked::of(task));
        }
        Ok(())
    }

    /// Forgets the container of a terminated task. If it still exists, the next sweep removes it.
    pub fn release(&self, task: &TaskKey) {
        let task = task.to_string();
        self.forget(|other| *other == task);
    }

    /// Forgets all tasks but `living`, and removes their containers on a blocking thread.
    pub fn retain(self: &Arc<Docker>, living: &BTreeSet<&TaskKey>) {
        let living: BTreeSet<String> = living.iter().map(|task| task.to_string()).collect();
        self.forget(|task| !living.contains(task));
        let docker = Arc::clone(self);
        tokio::task::spawn_blocking(move || docker.remove_orphans());
    }

    fn forget(&self, is_over: impl Fn(&String) -> bool) {
        lock(&self.containers).retain(|name, known| {
            let is_over = is_over(&known.task);
            if is_over {
                known.stop_waiting();
                // A record that remains is removed after the next restart.
                let _stays = fs::remove_file(self.records.join(name));
            }
            !is_over
        });
    }

    /// Removes this agent's unrecorded containers, and those that other agents have abandoned.
    fn remove_orphans(&self) {
        let Ok(_turn) = self.sweep.try_lock() else {
            return;
        };
        let all = match self.client.list() {
            Ok(all) => all,
            Err(why) => {
                return tracing::warn!(why, "cannot list the containers of the Docker daemon");
            }
        };
        let node = self.node.to_string();
        let (own, others): (Vec<Listed>, Vec<Listed>) =
            all.into_iter().partition(|one| one.node == node);
        // Read the records after the listing: every listed container was recorded before its creation.
        let recorded = lock(&self.containers);
        let own = own.into_iter().map(|one| one.name);
        let own: Vec<String> = own.filter(|name| !recorded.contains_key(name)).collect();
        drop(recorded);
        own.iter().for_each(|name| self.remove(name));
        // The attach process of a newly created container may be about to start.
        let others = others.into_iter();
        let others = others.filter(|one| one.runs && one.pid_namespace == self.pid_namespace);
        let left = match abandoned(others.map(|one| one.name).collect()) {
            Ok(left) => left,
            Err(error) => {
                return tracing::warn!(%error, "cannot check for containers that other agents left behind");
            }
        };
        for name in left {
            tracing::info!(
                container = name,
                "stopping a container that another agent left behind"
            );
            self.remove(&name);
        }
    }

    fn remove(&self, name: &str) {
        match self.client.remove(name) {
            Ok(()) => tracing::debug!(container = name, "removed a container"),
            // The daemon may be about to remove it by itself.
            Err(why) => tracing::debug!(container = name, why, "cannot remove a container"),
        }
    }

    /// Forgets the pid of a stopped container, and stops polling for it.
    fn lose_process(&self, name: &str) {
        if let Some(known) = lock(&self.containers).get_mut(name) {
            known.stop_waiting();
            known.process = None;
        }
    }

    /// Handles the exit or the failed start of an attach process. After a failure the container may still run
    /// unsupervised, so it is removed.
    fn ended(self: &Arc<Docker>, container: ContainerId, process: &Process) {
        let name = name_of(container);
        self.lose_process(&name);
        let succeeded = matches!(
            process,
            Process::Ended {
                end: End::Exit(Exit::Code(0)),
                ..
            }
        );
        if !succeeded {
            let docker = Arc::clone(self);
            tokio::task::spawn_blocking(move || docker.remove(&name));
        }
    }

    /// Polls until a container runs. Then reports its networks, followed by the running task.
    fn watch(
        self: &Arc<Docker>,
        task: &Arc<Assignment>,
        since: Timestamp,
        events: &mpsc::Sender<Input>,
    ) {
        let (docker, events) = (Arc::clone(self), events.clone());
        let (task, name) = (Arc::clone(task), name_of(task.container()));
        // Lock first, so that the poll cannot record a pid before it is registered.
        let mut containers = lock(&self.containers);
        if let Some(known) = containers.get_mut(&name) {
            known.stop_waiting();
            let watch = tokio::spawn(docker.wait(task, since, events));
            known.watch = Some(watch.abort_handle());
        }
    }

    async fn wait(
        self: Arc<Docker>,
        task: Arc<Assignment>,
        since: Timestamp,
        events: mpsc::Sender<Input>,
    ) {
        let mut pause = limits::DOCKER_POLL_MIN;
        let networks = loop {
            let (docker, assignment) = (Arc::clone(&self), Arc::clone(&task));
            let permit = INSPECTIONS.acquire().await;
            let found = tokio::task::spawn_blocking(move || docker.find(&assignment));
            if let Ok(Some(networks)) = found.await {
                break networks;
            }
            drop(permit);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(limits::DOCKER_POLL_MAX);
        };
        let task = task.key.clone();
        // Errors mean that the agent has stopped.
        if !networks.is_empty() {
            let task = task.clone();
            let _stopped = events.send(Input::Joined { task, networks }).await;
        }
        let process = Process::Running { since };
        let event = KeeperEvent::Task(KeeperTask { task, process });
        let _stopped = events.send(Input::Keeper(event)).await;
    }

    /// If the task's container runs, records its pid and returns its networks.
    fn find(&self, task: &Assignment) -> Option<Vec<Joined>> {
        let name = name_of(task.container());
        let state = self.client.inspect(&name)?;
        let process = state.process?;
        let networks = task.spec.networks().first();
        let networks = networks.map(|network| self.joined(network, state));
        lock(&self.containers).get_mut(&name)?.process = Some(process);
        Some(networks.unwrap_or_default())
    }

    fn joined(&self, network: &Network, state: Inspected) -> Vec<Joined> {
        let joined = state.networks.into_iter().map(|(name, addresses)| Joined {
            is_local: self.client.is_local(&name),
            name: Arc::from(name),
            addresses,
            ports: network.ports.clone(),
        });
        joined.collect()
    }
}

impl Tracked {
    fn of(task: String) -> Tracked {
        Tracked {
            task,
            ..Tracked::default()
        }
    }

    fn stop_waiting(&mut self) {
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::sample;
    use crate::settings::docker::{DockerClient, DockerSocket};

    fn docker(data: &Path) -> Arc<Docker> {
        let daemon = Daemon {
            client: DockerClient("/none/docker".to_owned()),
            socket: DockerSocket("/none/socket".to_owned()),
            logins: Some(PathBuf::from("/none/logins")),
        };
        let docker = Docker::of(data, NodeId(1), Some(&daemon)).unwrap();
        Arc::new(docker.unwrap())
    }

    #[test]
    fn a_container_is_left_behind_once_no_process_names_it() {
        let own = std::env::args().next().unwrap();
        let left = abandoned(BTreeSet::from([own, "shoal-left".to_owned()])).unwrap();
        let state = rustix::process::getuid().is_root();
        assert_eq!(left.len(), usize::from(state), "{left:?}");
        assert!(left.iter().all(|name| name == "shoal-left"));
    }

    #[test]
    fn container_records_survive_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let (first, second) = (ContainerId(1), ContainerId(2));
        let key = |launch| {
            let mut key = sample::assignment(None, &[]).key;
            key.launch = shoal_api::LaunchIndex(launch);
            key
        };
        let agent = docker(data.path());
        agent.record(first, &key(1)).unwrap();
        agent.record(second, &key(2)).unwrap();
        assert!(agent.has(first) && agent.process(first).is_none());
        let kill = |now| agent.set_killed(&name_of(first), now);
        let before = [true, true, false, true].map(kill);
        assert_eq!(before, [false, true, true, false]);
        agent.release(&key(1));
        let agent = docker(data.path());
        assert!(!agent.has(first) && agent.has(second));
        let none = Docker::of(data.path(), NodeId(1), None).unwrap();
        assert!(none.is_none());
    }
}
