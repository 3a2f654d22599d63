//! Turns a launch into a keeper request: provisions the image, the sandbox, fetched files, volumes and networks.

use std::collections::BTreeMap;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use shoal_agent::{Input, Spawn, Start};
use shoal_api::isolation::ResourceLimits;
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, LaunchIndex, Resources, TaskKey};
use shoal_client::exec::Wanted;
use shoal_failpoint::{Point, pass};
use shoal_host::cancel::Cancel;
use shoal_images::{Root, fetch};
use shoal_keeper::protocol::{
    Confinement, Group, Identity, Output, Request, Runtime, Seclusion, Spec,
};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

use super::context::AgentContext;
use super::dns::name_files;
use super::fetch_slots::FetchSlots;
use super::oci::confine::Container;
use super::oci::{container_user, image};
use super::{command, docker, exec, init};
use crate::exec::enter::Entry;
use crate::lock::lock;
use crate::runtime::cgroups::controllers;
use crate::runtime::isolators::host_access;
use crate::runtime::isolators::mounts::FileAccess;
use crate::runtime::isolators::selection::IsolatorSet;
use crate::runtime::keeper::{self, KeeperEpoch, Order};
use crate::runtime::network::Place;
use crate::runtime::sandbox::layout::{self, Sandboxes};
use crate::runtime::sandbox::private::View;
use crate::runtime::sandbox::provisional::ProvisionalCopies;
use crate::runtime::sandbox::{durability, quota};
use crate::runtime::trash;

/// Prepares tasks. Cheap to clone, for use on blocking threads.
#[derive(Clone, Debug)]
pub struct Launcher {
    pub sandboxes: Sandboxes,
    pub orders: mpsc::Sender<Order>,
    pub events: mpsc::Sender<Input>,
    pub context: AgentContext,
    limits: Arc<CgroupUpdates>,
    pub(crate) provisional: Arc<ProvisionalCopies>,
    /// The housekeeper sets it.
    pub(crate) trash: Arc<OnceLock<trash::VolumeTrash>>,
}

/// The pending cgroup updates of executors. Only the newest is written: a delayed older one would limit an executor
/// to less than its tasks were allocated.
#[derive(Debug, Default)]
struct CgroupUpdates {
    wanted: Mutex<BTreeMap<LaunchIndex, Vec<Group>>>,
    /// Serializes the writes.
    writing: Mutex<()>,
}

impl CgroupUpdates {
    fn want(&self, executor: LaunchIndex, groups: Vec<Group>) {
        let mut wanted = lock(&self.wanted);
        wanted.insert(executor, groups);
    }

    fn write(&self, executor: LaunchIndex) {
        let _writing = lock(&self.writing);
        let mut wanted = lock(&self.wanted);
        let newest = wanted.remove(&executor);
        drop(wanted);
        if let Some(groups) = newest {
            controllers::adjust(&groups);
        }
    }
}

/// The keeper request, or the reason why the task cannot start.
type Prepared = Result<Request, String>;

impl Launcher {
    pub fn new(
        data: &Path,
        orders: mpsc::Sender<Order>,
        events: mpsc::Sender<Input>,
        context: AgentContext,
    ) -> Launcher {
        Launcher {
            sandboxes: Sandboxes::new(data).with_access(context.isolation.sandbox_access),
            orders,
            events,
            context,
            limits: Arc::default(),
            provisional: Arc::new(ProvisionalCopies::recover(data)),
            trash: Arc::default(),
        }
    }

    /// Updates an executor's cgroups after a change of its resources. One that runs without cgroups stays unlimited.
    pub fn update_limits(&self, executor: &TaskKey, resources: &Resources, limits: ResourceLimits) {
        let context = &self.context;
        let groups = (context.isolation).groups(context.node, executor.launch, resources, limits);
        if !groups.is_empty() {
            let (limits, launch) = (Arc::clone(&self.limits), executor.launch);
            limits.want(launch, groups);
            spawn_blocking(move || limits.write(launch));
        }
    }

    /// The exec request for a check or a hook. `None` if the agent can spawn the command directly.
    pub fn check_entry(
        &self,
        task: &Assignment,
        pid: u32,
        sandbox: &Path,
    ) -> Result<Option<Entry>, String> {
        let wanted = Wanted {
            command: Vec::new(),
            terminal: None,
        };
        let entry = exec::entry(task, pid, sandbox, &self.sandboxes, &self.context, wanted)?;
        let must_enter = entry.seclusion != Seclusion::default() || exec::has_namespaces(pid);
        Ok(must_enter.then_some(entry))
    }

    /// Removes a task's root file system, and prepares a spare sandbox and overlay for the next launch.
    pub fn remove_rootfs(&self, task: TaskKey, container: ContainerId, epoch: Option<KeeperEpoch>) {
        let Some((folder, layers)) = self.context.images.release(container) else {
            return;
        };
        self.sandboxes.make_spare();
        if let (Some(epoch), Some(folder)) = (epoch, folder.to_str()) {
            let folder = folder.to_owned();
            let order = Order {
                epoch,
                task,
                request: Request::Stack { folder, layers },
            };
            // An error means that the agent has stopped.
            let _stopped = self.orders.blocking_send(order);
        }
    }

    /// Prepares a task in a fetch slot, and orders its process once the state machine permits it.
    pub(super) async fn await_start(
        &self,
        expected: Spawn,
        permission: oneshot::Receiver<(Spawn, KeeperEpoch)>,
        slots: &FetchSlots,
        cancel: &Cancel,
    ) {
        let prepare = |spawn: &Spawn| {
            let (launcher, spawn, own) = (self.clone(), spawn.clone(), cancel.clone());
            let work = async { spawn_blocking(move || launcher.prepare(&spawn, &own)).await };
            slots.take(cancel, work)
        };
        let early = match self.is_self_contained(&expected) {
            true => Some(prepare(&expected).await),
            false => None,
        };
        let Ok((spawn, epoch)) = permission.await else {
            if early.is_some() {
                let launcher = self.clone();
                let _ended = spawn_blocking(move || launcher.release(&expected)).await;
            }
            return;
        };
        let prepared = match early.filter(|_| spawn == expected) {
            Some(prepared) => prepared,
            None => prepare(&spawn).await,
        };
        // An error means that the agent stops.
        if let Ok(prepared) = prepared {
            self.start(spawn.task, prepared, epoch, cancel).await;
        }
    }

    /// Whether preparing a task touches no shared resource. A task that is killed before its launch is durable
    /// terminates at once, so its ports, devices and volumes can be reassigned during the preparation.
    fn is_self_contained(&self, spawn: &Spawn) -> bool {
        let (spec, isolation) = (&spawn.assignment.spec, &self.context.isolation);
        let has_devices = !isolation.gpus.is_empty() || isolation.pins.is_some();
        let volumes = [&spec.resources, &spawn.host_volumes].map(|all| self.sandboxes.volumes(all));
        !has_devices
            && volumes.iter().all(Vec::is_empty)
            && spec.named_volumes().is_empty()
            && shoal_api::nfs::mounts(&spec.demands).next().is_none()
            && spec.settings().kept_layer.is_none()
            && !spawn.assignment.needs_network_namespace()
            && spec.uris().is_empty()
            && docker::of(&self.context, &spawn.assignment).is_none()
    }

    /// Sends the request to the keeper, or reports the failure to the state machine.
    pub(crate) async fn start(
        &self,
        task: TaskKey,
        prepared: Prepared,
        epoch: KeeperEpoch,
        cancel: &Cancel,
    ) {
        match prepared {
            Ok(request) => {
                pass(Point::AgentOrder);
                let order = Order {
                    epoch,
                    task,
                    request,
                };
                // An error means that the agent has stopped.
                let _stopped = self.orders.send(order).await;
            }
            Err(_) if cancel.is_superseded() => {}
            Err(why) => {
                tracing::warn!(%task, why, "cannot start a task");
                let event = keeper::not_started(task, &why);
                let _stopped = self.events.send(Input::Keeper(event)).await;
            }
        }
    }

    /// Prepares a task, and blocks. After a failure, only its sandbox remains.
    pub(crate) fn prepare(&self, spawn: &Spawn, cancel: &Cancel) -> Prepared {
        let prepared = self.make(spawn, cancel);
        prepared.inspect_err(|_| self.release(spawn))
    }

    /// Undoes a preparation, except for the sandbox.
    fn release(&self, spawn: &Spawn) {
        self.context.networks.leave(&spawn.task);
        self.context.free(&spawn.task);
        if spawn.assignment.spec.image().is_some() {
            self.context.images.release(spawn.container);
        }
    }

    fn make(&self, spawn: &Spawn, cancel: &Cancel) -> Prepared {
        let assignment = &spawn.assignment;
        let isolators = self.context.isolation.admit(assignment)?;
        let root = image::provide(self, spawn, &isolators, cancel)?;
        if cancel.is_cancelled() {
            return Err("cancelled because the task was killed".to_owned());
        }
        let own = self.context.isolation.run_as.identity(assignment)?;
        let own = image::identity(own, assignment, &self.context, root.as_ref())?;
        container_user::advise(self, assignment, root.as_ref(), own.as_ref());
        let identity = isolators.owner(own)?;
        self.provide_named(spawn, identity.as_ref(), root.as_ref(), cancel)?;
        let with = (&isolators, root.as_ref(), cancel);
        // Other processes of the task's user may be running, so the agent owns the sandbox until it is complete.
        let failed = |error| format!("cannot create the sandbox: {error}");
        let sandbox = self.sandboxes.of_spawn(spawn);
        let lacks_files = super::overrides::select_sandbox(spawn, &sandbox).map_err(failed)?;
        // Even a first start may have been prepared before, for a keeper that never got the request.
        layout::reclaim(&sandbox).map_err(failed)?;
        let is_first = durability::recover(spawn, &sandbox).map_err(failed)? == Start::First;
        let is_first = lacks_files.unwrap_or(is_first);
        let request = self.populate(spawn, is_first, identity.clone(), with)?;
        layout::make_output(&sandbox);
        if is_first && durability::restarts_at_boot(&assignment.spec) {
            durability::sync_first(&assignment.spec, &sandbox)?;
        }
        self.context.log_handles.open(spawn.container, &sandbox);
        if let Some(observer) = &self.context.output_observer {
            observer.starting(assignment, sandbox.clone());
        }
        if let Some(owner) = &identity {
            chown(&sandbox, Some(owner.uid), Some(owner.gid)).map_err(failed)?;
        }
        let protected = self.sandboxes.protect(spawn, identity.as_ref(), &sandbox);
        protected.map_err(|error| format!("cannot set the permissions of {error}"))?;
        Ok(request)
    }

    /// Populates the sandbox, sets up volumes and networks, and builds the keeper request.
    fn populate(
        &self,
        spawn: &Spawn,
        is_first: bool,
        identity: Option<Identity>,
        (isolators, root, cancel): (&IsolatorSet, Option<&Root>, &Cancel),
    ) -> Result<Request, String> {
        let assignment = &spawn.assignment;
        let (agent, task, container) = (assignment.agent, &spawn.task, spawn.container);
        let failed = |error| format!("cannot create the sandbox: {error}");
        let make = || self.sandboxes.make(agent, task, container).map_err(failed);
        (self.sandboxes)
            .link_host_volumes(assignment, &spawn.host_volumes, identity.as_ref())
            .map_err(|error| format!("cannot set up a volume of the executor: {error}"))?;
        let shared = self.sandboxes.shared(assignment);
        let mut shared =
            shared.map_err(|error| format!("cannot set up the shared directory: {error}"))?;
        shared.extend(self.sandboxes.linked(&assignment.spec));
        let link = |sandbox: &Path| {
            if assignment.spec.image().is_some() {
                // Volumes are mounted into an image, where links to the host would dangle.
                return Ok(());
            }
            let (resources, owner) = (&assignment.spec.resources, identity.as_ref());
            (self.sandboxes)
                .link_volumes(sandbox, resources, &shared, owner)
                .map_err(|error| format!("cannot set up a volume: {error}"))
        };
        let uris = assignment.spec.uris();
        if is_first && !uris.is_empty() {
            let sandbox = self.sandboxes.path(agent, task, container);
            fetch::empty(&sandbox).map_err(failed)?;
            make()?;
            // Link before fetching, because an existing entry prevents the link.
            link(&sandbox)?;
            if let Err(why) = self.fetch(spawn, &sandbox, identity.as_ref(), cancel) {
                // Partial downloads can be large, and no process will use them.
                fetch::empty(&sandbox).map_err(failed)?;
                make()?;
                return Err(why);
            }
        }
        let sandbox = (self.sandboxes.make_from_spare(agent, task, container)).map_err(failed)?;
        link(&sandbox)?;
        let shared = shared.into_iter().map(|shared| shared.folder);
        let volumes = self.make_volumes(spawn, identity.as_ref(), shared)?;
        let view = View {
            data: &self.sandboxes.root,
            sandbox: &sandbox,
            volumes,
        };
        if let Some(daemon) = docker::of(&self.context, assignment) {
            let owner = identity.as_ref();
            return docker::request(daemon, self, spawn, owner, &view, isolators, cancel);
        }
        let place = self.network(assignment)?;
        let places = (place.as_ref(), root);
        self.request(spawn, identity, &view, isolators, places, cancel)
    }

    /// Creates the task's volumes, and returns them followed by `shared` and its named volumes.
    fn make_volumes(
        &self,
        spawn: &Spawn,
        identity: Option<&Identity>,
        shared: impl Iterator<Item = PathBuf>,
    ) -> Result<Vec<PathBuf>, String> {
        let mut volumes = self.sandboxes.volumes(&spawn.assignment.spec.resources);
        for volume in &volumes {
            let made = self.sandboxes.make_volume(volume, identity);
            made.map_err(|error| format!("cannot set up {}: {error}", volume.display()))?;
        }
        let spec = &spawn.assignment.spec;
        for held in [&spec.resources, &spawn.host_volumes] {
            let described = self.sandboxes.describe_volumes(spec, held);
            described.map_err(|error| format!("cannot record a volume: {error}"))?;
        }
        let described = self.sandboxes.describe_directories(spec);
        described.map_err(|error| format!("cannot record a host directory: {error}"))?;
        volumes.extend(shared);
        let named = spawn.assignment.spec.named_volumes().iter();
        volumes.extend(named.map(|it| self.sandboxes.named(it)));
        Ok(volumes)
    }

    /// Fetches a task's URIs into its sandbox.
    pub(crate) fn fetch(
        &self,
        spawn: &Spawn,
        sandbox: &Path,
        owner: Option<&Identity>,
        cancel: &Cancel,
    ) -> Result<(), String> {
        let spec = &spawn.assignment.spec;
        let resources = spawn.holds.as_ref().unwrap_or(&spec.resources);
        let (quota, _) = quota::quotas(&self.sandboxes, resources);
        // An image chooses its user freely, so that user must not decide which files of the host can be read.
        let run_as = &self.context.isolation.run_as;
        let default = run_as.default_for(&spawn.assignment);
        let reader = match default
            .or(run_as.image_user(&spawn.assignment))
            .and(spec.image())
        {
            Some(_) => run_as.identity(&spawn.assignment)?,
            None => None,
        };
        let fallback = self.fallback_of(&spawn.assignment);
        let order = fetch::FetchOptions {
            fallback: fallback.as_deref(),
            owner,
            reader: reader.as_ref(),
            cache: Some(&self.context.cache),
            kept: spec.kept_uris(),
            version: spec.environment.first("MARATHON_APP_VERSION"),
            quota: quota
                .filter(|_| self.context.enforces_quota)
                .map(quota::bytes_of),
        };
        fetch::fetch(spec.uris(), sandbox, order, cancel.clone())
    }

    /// Attaches a task to its container networks.
    fn network(&self, assignment: &Assignment) -> Result<Option<Place>, String> {
        let is_executor = assignment.key.task.is_executor();
        let agent = self.context.http.ip();
        if is_executor
            && !assignment.spec.networks().is_empty()
            && agent.is_some_and(|ip| ip.is_loopback())
        {
            return Err(
                "an executor with its own network cannot reach this agent, which advertises a \
                 loopback address: set advertise_agent_http"
                    .to_owned(),
            );
        }
        self.context.networks.attach(assignment)
    }

    /// Builds the keeper request for a task that the Docker daemon does not run.
    fn request(
        &self,
        spawn: &Spawn,
        identity: Option<Identity>,
        view: &View<'_>,
        isolators: &IsolatorSet,
        (place, root): (Option<&Place>, Option<&Root>),
        cancel: &Cancel,
    ) -> Result<Request, String> {
        let (assignment, context) = (&spawn.assignment, &self.context);
        let (key, isolation) = (keeper::key_text(&spawn.task), &context.isolation);
        let mut confinement = isolation.confinement(context.node, spawn, view, isolators)?;
        let (task, secrets) =
            context.resolve_secrets(assignment, view.sandbox, identity.as_ref(), cancel)?;
        let access = FileAccess::of(assignment, context)?;
        let mut mounts = isolation.mounts(&task, view, identity.as_ref(), &access)?;
        mounts.fixtures.splice(..0, host_access::sysctls(&task));
        (mounts.fixtures).extend(context.nfs.provide(assignment, cancel)?);
        if confinement.private.is_some() {
            view.check(&mounts.fixtures)?;
        }
        let ipc = context
            .ipc
            .provide(assignment, isolators, &mut mounts.fixtures)?;
        let resources = spawn.holds.as_ref().unwrap_or(&assignment.spec.resources);
        let gpus = (context.gpus).assign(&spawn.task, resources, root.is_some())?;
        mounts.fixtures.extend(gpus.fixtures);
        mounts.writes.extend(gpus.writes);
        if let Some(place) = place {
            (mounts.fixtures).extend(name_files::of_network(place, &task, view.sandbox)?);
        }
        let mut seclusion = isolation.seclusion(&task, view, mounts, isolators)?;
        isolation.grant(&task, identity.as_ref(), &mut seclusion)?;
        seclusion.network = place.map(|place| place.network.clone());
        seclusion.no_network &= place.is_none();
        let mut spec = command::spec(assignment, view.sandbox, &context.http, identity);
        if let Some(root) = root {
            let all = (&mut spec, &mut confinement, &mut seclusion);
            image::configure(self, spawn, root, view, all)?;
            let container = Container {
                context,
                task: assignment,
                isolators,
                root,
            };
            container.protect(view.sandbox, &spec, &mut confinement, &mut seclusion)?;
        }
        init::wrap_process(&assignment.spec, &mut spec);
        for secret in secrets {
            command::set_variable(&mut spec.environment, secret);
        }
        if spawn.task.task.is_executor() {
            let environment = &mut spec.environment;
            (context.tokens).issue(&spawn.task, spawn.container, environment);
        }
        let mut runtime = Runtime {
            output: output(assignment, &mut spec),
            stop_signal: image::stop_signal(&task, root),
            ipc,
        };
        let all = (&mut spec, &mut confinement, &mut seclusion, &mut runtime);
        super::oci::processes::configure(context, assignment, all, cancel)?;
        Ok(oldest_request(key, spec, confinement, seclusion, runtime))
    }
}

/// How the output of a task reaches its logs. As under Docker, a terminal comes with a default for `TERM`.
fn output(task: &Assignment, spec: &mut Spec) -> Output {
    let Some(size) = task.spec.terminal() else {
        return task.spec.image().map_or(Output::Files, |_| Output::Pipes);
    };
    if spec.environment.iter().all(|(name, _)| name != "TERM") {
        spec.environment
            .push(("TERM".to_owned(), "xterm".to_owned()));
    }
    Output::Terminal {
        rows: size.rows,
        columns: size.columns,
    }
}

/// The oldest kind of request that can start this process, because the keeper may be older than the agent.
fn oldest_request(
    key: String,
    spec: Spec,
    confinement: Confinement,
    seclusion: Seclusion,
    runtime: Runtime,
) -> Request {
    let (spec, seclusion) = (Box::new(spec), Box::new(seclusion));
    if runtime != Runtime::default() {
        Request::Launch {
            key,
            spec,
            confinement,
            seclusion,
            runtime,
        }
    } else if *seclusion != Seclusion::default() {
        Request::Seclude {
            key,
            spec,
            confinement,
            seclusion,
        }
    } else if confinement != Confinement::default() {
        Request::Confine {
            key,
            spec,
            confinement,
        }
    } else {
        Request::Spawn { key, spec }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::TaskSpec;
    use shoal_api::network::Network;
    use shoal_api::task::{Command, Demand, Uri};

    use super::*;
    use crate::exec::fork_server::ForkServer;
    use crate::runtime::executors::tokens::Tokens;
    use crate::runtime::isolators::gpus::Gpus;
    use crate::runtime::isolators::ipc::IpcSpaces;
    use crate::runtime::isolators::isolation::Isolation;
    use crate::runtime::network::Networks;
    use crate::runtime::output::log_handles::LogHandles;
    use crate::runtime::sample;
    use crate::runtime::sandbox::volumes;
    use shoal_api::HostPort;
    use shoal_api::NodeId;
    use shoal_images::Images;
    use shoal_images::fetch::Cache;

    fn launcher(data: &Path) -> Launcher {
        let (isolation, node) = (Arc::<Isolation>::default(), NodeId(1));
        let context = AgentContext {
            http: HostPort::new("127.0.0.1", 5051),
            node,
            tokens: Arc::new(Tokens::of(data, false).unwrap()),
            program: Arc::from(data),
            init_path: Arc::from(data.join("init")),
            fork_server: Arc::new(ForkServer::new("shoal".into())),
            enforces_quota: false,
            nfs: Arc::default(),
            cache: Arc::new(Cache::new(data.join("fetched"), 0)),
            images: Arc::new(Images::new(data, shoal_images::Sources::default())),
            networks: Arc::new(Networks::of(data, node, isolation.networks.clone()).unwrap()),
            gpus: Arc::new(Gpus::of(data, isolation.gpus.clone())),
            docker: None,
            ipc: Arc::new(IpcSpaces::of(node)),
            output_observer: None,
            log_handles: Arc::new(LogHandles::new(data)),
            secrets: None,
            identity: None,
            launch_secrets: Arc::default(),
            isolation,
        };
        Launcher::new(data, mpsc::channel(1).0, mpsc::channel(1).0, context)
    }

    fn spawn(change: impl FnOnce(&mut TaskSpec)) -> Spawn {
        let mut assignment = sample::assignment(Some(Command::Shell(Arc::from("true"))), &[]);
        assignment.framework_user = Arc::from("");
        change(Arc::make_mut(&mut assignment.spec));
        Spawn {
            task: assignment.key.clone(),
            container: ContainerId(1),
            assignment: Arc::new(assignment),
            holds: None,
            limits: ResourceLimits::default(),
            host_volumes: Resources::new(),
            start: Start::First,
        }
    }

    #[tokio::test]
    async fn a_task_with_shared_resources_is_not_prepared_early() {
        let uri = Uri {
            value: Arc::from("/dev/null"),
            file: Arc::from("null"),
            executable: false,
            extract: false,
        };
        let demanding = |demand| spawn(|spec| spec.demands.push(demand));
        let volume = || volumes::tests::volume("data", 1);
        let mut hosted = spawn(|_| {});
        hosted.host_volumes = volume();
        for (spawn, is_early) in [
            (spawn(|_| {}), true),
            (demanding(Demand::Uris(vec![uri])), false),
            (demanding(Demand::Networks(vec![Network::default()])), false),
            (spawn(|spec| spec.resources = volume()), false),
            (hosted, false),
        ] {
            let data = tempfile::tempdir().unwrap();
            let launcher = launcher(data.path());
            assert_eq!(launcher.is_self_contained(&spawn), is_early, "{spawn:?}");
            // The task is killed before its launch is durable.
            let (_, permission) = oneshot::channel();
            let (slots, cancel) = (FetchSlots::new(1, 1), Cancel::default());
            launcher
                .await_start(spawn, permission, &slots, &cancel)
                .await;
            assert_eq!(data.path().join("slaves").exists(), is_early);
        }
    }
}
