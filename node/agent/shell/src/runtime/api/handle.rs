//! The interface of a running agent for the HTTP APIs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use shoal_agent::image::ImageName;
use shoal_agent::{AgentView, Input, OverrideInput, TaskView};
use shoal_api::overrides::{Command, Refusal};
use shoal_api::session::{FileError, FilePiece, FileRead};
use shoal_api::task::Assignment;
use shoal_api::{AgentId, AgentInfo, ContainerId, TaskKey, Timestamp};
use shoal_builtin::services::{Adoption, Prerequisites};
use shoal_client::exec::{ExecRequest, Wanted};
use shoal_mesos::agent::Usage;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};

use super::nested::Containers;
use super::port_forward::{self, TaskAddress};
use crate::exec::enter::Entry;
use crate::limits;
use crate::lock::lock;
use crate::runtime::Status;
use crate::runtime::cgroups::pressure::Pressures;
use crate::runtime::cgroups::usage;
use crate::runtime::containerizer::content::carry;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::containerizer::oci::pull;
use crate::runtime::containerizer::{exec, trial_task};
use crate::runtime::executors::callers::ExecutorInput;
use crate::runtime::executors::tokens::Token;
use crate::runtime::housekeeping::Housekeeper;
use crate::runtime::isolators::selection::IsolatorSet;
use crate::runtime::lanes::{LaneStreams, Lanes};
use crate::runtime::output::logs::Logs;
use crate::runtime::sandbox::files::Files;
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::site::{self, Notes, SiteChannels};
use crate::runtime::trash::VolumeTrash;

/// Queries and controls a running agent. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AgentHandle {
    /// The addresses, resources and attributes with which the agent registers.
    pub info: AgentInfo,
    pub files: Files,
    pub trash: VolumeTrash,
    pub lanes: Lanes,
    /// Updated after each round of the event loop.
    pub status: watch::Receiver<Status>,
    /// Its site, once it has a plan.
    pub site: watch::Receiver<Option<Arc<shoal_site::View>>>,
    /// The notes that it exchanges with the other members of its site.
    pub notes: Notes,
    /// Maps times to offsets in task logs.
    pub logs: Arc<Mutex<Logs>>,
    pressures: Arc<Mutex<Pressures>>,
    sandboxes: Sandboxes,
    context: AgentContext,
    launcher: Launcher,
    snapshots: mpsc::Sender<oneshot::Sender<AgentSnapshot>>,
    /// Passes the calls of custom executors to the event loop.
    pub executors: mpsc::Sender<ExecutorInput>,
    /// The nested containers.
    pub containers: Containers,
}

/// Requests to the event loop for a snapshot.
pub type SnapshotRequests = mpsc::Receiver<oneshot::Sender<AgentSnapshot>>;

/// The agent's tasks at one moment.
#[derive(Debug)]
pub struct AgentSnapshot {
    pub view: AgentView,
    /// The first process of each running task, as the keeper last reported it.
    pub pids: BTreeMap<TaskKey, u32>,
}

impl AgentHandle {
    /// Returns the handle, and the event loop's ends of its channels.
    pub fn new(
        info: AgentInfo,
        launcher: &Launcher,
        status: watch::Receiver<Status>,
        housekeeper: &Housekeeper,
        site: &SiteChannels,
    ) -> (
        AgentHandle,
        SnapshotRequests,
        mpsc::Receiver<ExecutorInput>,
        LaneStreams,
    ) {
        let (snapshots, requests) = mpsc::channel(limits::VIEWS);
        let (executors, calls) = mpsc::channel(limits::EXECUTOR_CALLS);
        let (streams, lanes) = LaneStreams::new(&launcher.sandboxes);
        let (site, notes) = site.ends(launcher.events.clone());
        let window = AgentHandle {
            lanes,
            info,
            files: Files::new(&launcher.sandboxes.root),
            status,
            site,
            notes,
            trash: housekeeper.trash(),
            logs: housekeeper.logs(),
            pressures: housekeeper.pressures(),
            sandboxes: launcher.sandboxes.clone(),
            context: launcher.context.clone(),
            launcher: launcher.clone(),
            snapshots,
            executors,
            containers: Containers::find(
                &launcher.sandboxes.root,
                Arc::clone(&launcher.context.program),
            ),
        };
        (window, requests, calls, streams)
    }

    /// The agent's tasks. `None` if the agent has stopped.
    pub async fn view(&self) -> Option<AgentView> {
        self.snapshot().await.map(|seen| seen.view)
    }

    /// Like [`Self::view`], with the pids.
    pub async fn snapshot(&self) -> Option<AgentSnapshot> {
        let (reply, seen) = oneshot::channel();
        self.snapshots.send(reply).await.ok()?;
        seen.await.ok()
    }

    /// Runs a short task under a keeper of this binary. No master learns of it.
    ///
    /// # Errors
    /// The task did not start, or failed.
    pub async fn run_trial_task(&self) -> std::io::Result<()> {
        let (directory, context) = (self.sandboxes.root.join("trial"), self.context.clone());
        tokio::task::spawn_blocking(move || trial_task::run(&directory, context)).await?
    }

    /// Connects to a port of a running task.
    ///
    /// # Errors
    /// The task is not running, or does not accept the connection.
    pub async fn connect(&self, task: &TaskKey, to: TaskAddress) -> Result<TcpStream, String> {
        let seen = self.snapshot().await.ok_or("the agent is stopping")?;
        port_forward::connect(&self.context, &seen, task, to).await
    }

    /// Measures the usage and the memory pressure of tasks. It scans `/proc`, and blocks.
    pub fn measure(&self, pids: &BTreeMap<TaskKey, u32>) -> BTreeMap<TaskKey, Usage> {
        let mut measured = usage::measure(pids);
        let mut pressures = lock(&self.pressures);
        for (task, usage) in &mut measured {
            if let Some(grouped) = &mut usage.grouped {
                grouped.pressure = pressures.of(task);
            }
        }
        measured
    }

    /// The user that a task names, or else the agent's `default_user`. Empty if there is neither.
    pub fn user_of<'a>(&'a self, task: &'a Assignment) -> &'a str {
        let default = self.context.isolation.run_as.default_for(task);
        default.unwrap_or_else(|| shoal_auth::authorize::user_of(task))
    }

    /// The sandbox of a task, as its path on this machine.
    pub fn directory(&self, task: &TaskView) -> String {
        let (agent, key) = (task.assignment.agent, task.assignment.process());
        let path = self.sandboxes.path(agent, &key, task.container);
        path.display().to_string()
    }

    /// Reads a chunk of a task's `stdout` or `stderr`. It blocks.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn read_log(&self, task: &TaskView, read: &FileRead) -> Result<FilePiece, FileError> {
        let agent = Some(task.assignment.agent);
        self.sandboxes.read(agent, read, task.state.is_terminal())
    }

    /// When a task's `stdout` or `stderr` reached which size. It blocks.
    pub fn log_times(&self, agent: AgentId, task: &TaskKey, file: &str) -> Vec<(Timestamp, u64)> {
        let container = ContainerId::of(agent, task.launch);
        let sandbox = self.sandboxes.path(agent, task, container);
        let logs = lock(&self.logs);
        logs.times(container, &sandbox, file)
    }

    /// Whether a task is a custom executor, and `token` authenticates it.
    pub fn is_executor(&self, task: &TaskView, token: &Token) -> bool {
        let key = &task.assignment.key;
        let (executor, container) = (key.task.executor(), Some(task.container));
        let tokens = &self.context.tokens;
        key.task.is_executor() && tokens.verify(&key.framework, &executor, container, Some(token))
    }

    /// The digest, the user and the volumes of an image. It blocks.
    ///
    /// # Errors
    /// Why the image was not found.
    pub fn inspect_image(
        &self,
        wanted: &shoal_client::copy::Inspection,
    ) -> Result<shoal_client::copy::InspectedImage, String> {
        let found = pull::inspect(&self.context, wanted)?;
        let check = found.health.filter(|it| it.command().is_some());
        Ok(shoal_client::copy::InspectedImage {
            id: found.digest.map(|it| it.to_string()).unwrap_or_default(),
            volumes: found
                .process
                .volume_paths()
                .map(|it| format!("/{it}"))
                .collect(),
            lowest_port: found.lowest_port,
            architectures: found.architectures,
            user: found.process.user.unwrap_or_default(),
            retries: check.map(|it| it.timing(Default::default()).failures),
            manifest: found.manifest.map(|it| it.to_string()),
            matches_cache: found.matches_cache,
        })
    }

    /// Connects to instances, and returns the error of each. It blocks.
    pub fn probe(&self, addresses: Vec<String>) -> Vec<Option<String>> {
        let probing = shoal_network::private::probe(&self.context.networks, addresses);
        tokio::runtime::Handle::current().block_on(probing)
    }

    /// Pulls an image that no task needs yet. `secret` names the credentials for its registry.
    ///
    /// # Errors
    /// Why it cannot be pulled.
    pub async fn pull_image(
        &self,
        image: shoal_api::Image,
        secret: Option<String>,
    ) -> Result<(), String> {
        self.with_live_tasks(move |context, tasks| {
            pull::pull(
                context,
                tasks,
                image,
                secret.as_deref(),
                &Default::default(),
            )
        })
        .await
    }

    /// Runs `work` on a blocking thread, with the tasks that are not terminal.
    async fn with_live_tasks(
        &self,
        work: impl FnOnce(&AgentContext, &[&Assignment]) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let view = self.view().await.ok_or("the agent is stopping")?;
        let context = self.context.clone();
        let done = tokio::task::spawn_blocking(move || {
            let live = view.tasks.iter().filter(|task| !task.state.is_terminal());
            work(
                &context,
                &Vec::from_iter(live.map(|task| &*task.assignment)),
            )
        });
        done.await.map_err(|error| error.to_string())?
    }

    /// Checks what a launch would check of the host, before an update stops the instance that it replaces.
    ///
    /// # Errors
    /// Why the launch would fail.
    pub async fn check_prerequisites(&self, needed: Prerequisites) -> Result<(), String> {
        self.with_live_tasks(move |context, _| {
            let isolation = &context.isolation;
            (needed.secrets.iter()).try_for_each(|it| context.require_secret_file(it))?;
            (needed.mounts.iter()).try_for_each(|it| isolation.check_host_mount(it))?;
            isolation.device_nodes(&needed.devices)?;
            // A Docker daemon may run the container, and decides for itself.
            if needed.is_privileged && context.docker.is_none() {
                isolation.check_privileged(&IsolatorSet::of_agent(isolation))?;
            }
            Ok(())
        })
        .await
    }

    /// Keeps the data of a container for a carry-over.
    ///
    /// # Errors
    /// Why the update must not stop the container.
    pub async fn hold_data(&self, carry: shoal_api::layer::CarryOver) -> Result<(), String> {
        let volumes = self.trash.named_directory();
        self.with_live_tasks(move |context, tasks| carry::hold(context, &volumes, tasks, &carry))
            .await
    }

    /// Makes a container's writable copy a provisional one, before an update replaces it with a volume.
    ///
    /// # Errors
    /// Why the update must not stop the container.
    pub async fn adopt_copy(&self, adoption: Adoption) -> Result<(), String> {
        let launcher = self.launcher.clone();
        self.with_live_tasks(move |_, tasks| {
            tasks
                .iter()
                .try_for_each(|it| launcher.adopt(it, &adoption))
        })
        .await
    }

    /// Downloads a file for the next `launches` tasks of a `version` of a service.
    ///
    /// # Errors
    /// Why it cannot be downloaded.
    pub async fn stage_file(
        &self,
        version: String,
        url: String,
        launches: u32,
    ) -> Result<(), String> {
        let cache = Arc::clone(&self.context.cache);
        let stage = move || shoal_images::fetch::stage(&cache, &version, &url, launches);
        tokio::task::spawn_blocking(stage)
            .await
            .map_err(|error| error.to_string())?
    }

    /// The agent's image store.
    pub fn images(&self) -> &shoal_images::Images {
        &self.context.images
    }

    /// An NFS export that a task cannot use, and why.
    pub fn nfs_problem(&self) -> watch::Receiver<Option<String>> {
        self.context.nfs.problem.subscribe()
    }

    /// Removes all images that no task uses, except those with these names and those in the site plan.
    ///
    /// # Errors
    /// Some may be left.
    pub async fn prune_images(&self, kept: Vec<String>) -> Result<(), String> {
        let images = Arc::clone(&self.context.images);
        let name = |name: &String| ImageName::parse(name).ok().map(|name| name.to_string());
        let mut kept: BTreeSet<String> = kept.iter().filter_map(name).collect();
        kept.extend(site::kept_images(self.site.borrow().as_deref(), []));
        let pruned = tokio::task::spawn_blocking(move || images.prune(Duration::ZERO, &kept)).await;
        let pruned = pruned.map_err(|error| error.to_string())?;
        pruned.map_err(|error| format!("cannot remove the images: {error}"))
    }

    /// The exec request for the task whose first process is `pid`. It looks up the user, so it may block.
    ///
    /// # Errors
    /// The task's user has been removed, or the agent's current configuration rejects the task.
    pub fn entry(&self, task: &TaskView, pid: u32, wanted: Wanted) -> Result<Entry, String> {
        let sandbox = PathBuf::from(self.directory(task));
        let (sandboxes, context) = (&self.sandboxes, &self.context);
        exec::entry(&task.assignment, pid, &sandbox, sandboxes, context, wanted)
    }

    /// Like [`Self::entry`], with the task's secret variables. A missing secret does not lock an operator out.
    ///
    /// # Errors
    /// As [`Self::entry`].
    pub fn exec_entry(
        &self,
        task: &TaskView,
        pid: u32,
        request: ExecRequest,
    ) -> Result<Entry, String> {
        let (command, terminal) = (request.command, request.terminal);
        let mut entered = task.clone();
        if let Some(user) = request.user {
            entered.assignment = exec::with_user(&task.assignment, &user, &self.context)?.into();
        }
        let mut entry = self.entry(&entered, pid, Wanted { command, terminal })?;
        match self.context.given_secrets(&task.assignment) {
            Ok(given) => entry.environment.extend_from_slice(&given.variables),
            Err(error) => tracing::warn!(error, "exec runs without the task's secret variables"),
        }
        Ok(entry)
    }

    /// Carries out a local command. It returns once the decision is on this agent's disk.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn control(&self, command: Command) -> Result<(), Refusal> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let (number, mut answers) = (
            NEXT.fetch_add(1, Ordering::Relaxed),
            self.notes.answers.subscribe(),
        );
        let answer = async {
            self.notes
                .events
                .send(Input::Override(OverrideInput::Command(number, command)))
                .await
                .ok()?;
            loop {
                let (answered, result) = answers.recv().await.ok()?;
                if answered == number {
                    return Some(result);
                }
            }
        };
        let answer = tokio::time::timeout(limits::OVERRIDE_ANSWER, answer).await;
        let unknown = "the agent did not confirm the command; `shoal site status` shows whether it took effect";
        answer
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(Refusal::Unavailable(unknown.to_owned())))
    }
}
