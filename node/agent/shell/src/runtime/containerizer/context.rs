//! The host resources that the containerizer shares between tasks.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use shoal_api::{HostPort, NodeId, TaskKey};
use shoal_images::Images;
use shoal_images::fetch::Cache;
use shoal_secrets::agent::TaskSecrets;

use super::docker::Docker;
use crate::exec::fork_server::ForkServer;
use crate::runtime::executors::tokens::Tokens;
use crate::runtime::isolators::gpus::Gpus;
use crate::runtime::isolators::ipc::IpcSpaces;
use crate::runtime::isolators::isolation::Isolation;
use crate::runtime::isolators::nfs;
use crate::runtime::network::Networks;
use crate::runtime::output::log_handles::LogHandles;
use crate::runtime::sandbox::access::INIT_FILE;
use crate::runtime::{OutputObserver, RuntimeConfig, RuntimeError, directory_error};

/// The configuration and the host resources that all tasks of an agent share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AgentContext {
    /// The agent's HTTP address, as its tasks see it.
    pub http: HostPort,
    pub node: NodeId,
    pub isolation: Arc<Isolation>,
    /// Authenticates executors.
    pub tokens: Arc<Tokens>,
    /// The `shoal` binary, for `shoal enter`.
    pub(crate) program: Arc<Path>,
    /// Where the init process of containers is stored.
    pub(crate) init_path: Arc<Path>,
    /// Starts command checks and hooks.
    pub fork_server: Arc<ForkServer>,
    /// Whether a task fails when it exceeds its `disk` resource.
    pub(crate) enforces_quota: bool,
    /// The fetcher cache.
    pub(crate) cache: Arc<Cache>,
    pub images: Arc<Images>,
    pub networks: Arc<Networks>,
    pub gpus: Arc<Gpus>,
    /// Runs containers of type DOCKER. With `None`, the agent does.
    pub(crate) docker: Option<Arc<Docker>>,
    pub(crate) ipc: Arc<IpcSpaces>,
    pub(crate) nfs: Arc<nfs::NfsMounts>,
    pub(crate) log_handles: Arc<LogHandles>,
    pub(crate) output_observer: Option<Arc<dyn OutputObserver>>,
    /// The cluster's secrets, if the agent uses TLS.
    pub(crate) secrets: Option<Arc<TaskSecrets>>,
    /// The node's identity, whose trust store has the cluster's security settings.
    pub(crate) identity: Option<shoal_peer::Identity>,
    pub(crate) launch_secrets: Arc<super::content::launch_secrets::LaunchSecrets>,
}

impl AgentContext {
    /// Recovers the state that is stored in `data`.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn of(config: &RuntimeConfig, data: &Path) -> Result<AgentContext, RuntimeError> {
        let kept = Cache::new(data.join("fetched"), config.storage.fetched_bytes);
        let tokens = Tokens::of(data, config.asks_executors);
        let images = Images::new(data, config.isolation.images.clone().unwrap_or_default());
        let settings = config.isolation.networks.clone();
        let networks = Networks::of(data, config.info.node, settings);
        let docker = Docker::of(data, config.info.node, config.isolation.daemon.as_ref());
        Ok(AgentContext {
            http: config.info.http.clone(),
            node: config.info.node,
            isolation: Arc::clone(&config.isolation),
            tokens: Arc::new(tokens.map_err(|error| directory_error(data, error))?),
            program: Arc::from(config.keeper.program.as_path()),
            init_path: Arc::from(data.join(INIT_FILE)),
            fork_server: Arc::new(ForkServer::new(config.keeper.program.clone())),
            enforces_quota: config.storage.enforces_quota,
            cache: Arc::new(kept.with_downloads(images.downloads())),
            images: Arc::new(images),
            networks: Arc::new(networks.map_err(|error| directory_error(data, error))?),
            gpus: Arc::new(Gpus::of(data, config.isolation.gpus.clone())),
            docker: docker
                .map_err(|error| directory_error(data, error))?
                .map(Arc::new),
            ipc: Arc::new(IpcSpaces::of(config.info.node)),
            nfs: nfs::NfsMounts::of(config.info.node),
            output_observer: config.output_observer.clone(),
            log_handles: Arc::new(LogHandles::new(data)),
            secrets: None,
            identity: Some(config.identity.clone()),
            launch_secrets: Arc::default(),
        })
    }

    /// Releases the GPUs, CPUs, mounts and secrets of a terminated task.
    pub fn free(&self, task: &TaskKey) {
        self.gpus.release(task);
        self.launch_secrets.lock().remove(task);
        self.ipc.release(task.launch);
        self.nfs.retain(|launch| launch != task.launch);
        if let Some(pins) = &self.isolation.pins {
            pins.release(task.launch);
        }
        if let Some(docker) = &self.docker {
            docker.release(task);
        }
    }

    /// Releases those of all tasks but `living`.
    pub fn retain_tasks(&self, living: &BTreeSet<&TaskKey>) {
        self.gpus.retain(living);
        (self.launch_secrets.lock()).retain(|task, _| living.contains(task));
        self.ipc
            .retain(|launch| living.iter().any(|task| task.launch == launch));
        self.nfs
            .retain(|launch| living.iter().any(|task| task.launch == launch));
        if let Some(pins) = &self.isolation.pins {
            pins.retain(self.node, &living.iter().map(|task| task.launch).collect());
        }
        if let Some(docker) = &self.docker {
            docker.retain(living);
        }
    }
}
