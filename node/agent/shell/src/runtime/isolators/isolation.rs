//! The agent's isolation settings, and the cgroups and rlimits that follow from them for a task.
//!
//! `cgroups::controllers` has the kernel's file names. The keeper creates and removes cgroups, because tasks outlive
//! the agent.

use std::path::PathBuf;
use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use shoal_agent::Spawn;
use shoal_api::isolation::{Capabilities, Ceiling, ResourceLimits};
use shoal_api::task::{Limited, ProcessLimit};
use shoal_api::{LaunchIndex, NodeId, Resources, TaskSpec, size};
use shoal_host::cgroups::{self, Hierarchy, Sharing};
use shoal_images::Sources;
use shoal_keeper::protocol::{Confinement, Group, Limit};

use super::run_as::RunAs;
use super::selection::{IsolatorSet, possible};
use crate::runtime::capabilities::has_capability;
use crate::runtime::cgroups::controllers::{
    Control, Controller, QuotaScope, find, group_name, omit_no_quota,
};
use crate::runtime::cgroups::cpuset::Cpusets;
use crate::runtime::cgroups::scope;
use crate::runtime::sandbox::private::View;
use crate::settings::docker::Daemon;
use crate::settings::gpus::Gpu;
use crate::settings::isolation::{HostAccess, HostPath, Isolator, SandboxAccess, UserName};
use crate::settings::network::Networking;

/// The isolators of an agent, and what it allows tasks to request.
#[derive(Clone, Debug, Default)]
pub struct Isolation {
    /// Only those that the host supports.
    isolators: Vec<Isolator>,
    /// How many of them, from the first, are defaults that `isolation` does not name.
    pub(crate) defaults: usize,
    controllers: Vec<Controller>,
    pub(crate) run_as: RunAs,
    pub(crate) sandbox_access: SandboxAccess,
    /// Set with the isolator `cgroups/cpuset`.
    pub(crate) pins: Option<Arc<Cpusets>>,
    /// The default and the maximum capabilities of tasks.
    pub(crate) grants: Capabilities,
    /// The maximum size of a core dump. `None` inherits the agent's limit.
    core_bytes: Option<u64>,
    /// The host paths that tasks may mount.
    pub(super) host_paths: Vec<HostPath>,
    pub(crate) host_access: HostAccess,
    /// The GPUs that can be assigned.
    pub(crate) gpus: Vec<Gpu>,
    /// `secrets_dir`.
    pub(crate) secrets: Option<PathBuf>,
    /// The directory of seccomp profiles.
    pub(crate) seccomp_profiles: Option<PathBuf>,
    /// The container networks that tasks may join.
    pub(crate) networks: Networking,
    /// `None` disables images.
    pub(crate) images: Option<Sources>,
    /// Runs containers of type DOCKER. With `None`, the agent does.
    pub(crate) daemon: Option<Daemon>,
}

impl Isolation {
    /// Enables the configured isolators or, with `None`, the defaults that the host supports.
    ///
    /// # Errors
    /// The host does not support a configured isolator.
    pub fn of(configured: Option<&[Isolator]>) -> Result<Isolation, String> {
        // The keeper needs the scope even if no isolator does, and creating it blocks.
        scope::Scope::own();
        Isolation::with(configured, &cgroups::mounted())
    }

    /// Enables these isolators, and the defaults that the host supports.
    ///
    /// # Errors
    /// The host does not support one of `added`.
    pub fn adding(added: &[Isolator]) -> Result<Isolation, String> {
        scope::Scope::own();
        Isolation::combine(&Isolator::STANDARD, added, &cgroups::mounted())
    }

    /// Sets the default and the maximum capabilities of tasks.
    #[must_use]
    pub fn with_capabilities(mut self, grants: Capabilities) -> Isolation {
        self.grants = grants;
        self
    }

    /// Runs every task as the agent's user.
    #[must_use]
    pub fn ignoring_users(mut self) -> Isolation {
        self.run_as = RunAs::AgentUser;
        self
    }

    /// Whether tasks run as the users that they name.
    pub fn switches_users(&self) -> bool {
        self.run_as.switches()
    }

    /// Runs tasks that name no user as `user`.
    ///
    /// # Errors
    /// The agent cannot switch users, so tasks would have its own access to the node's files.
    pub fn with_default_user(mut self, user: Option<&UserName>) -> Result<Isolation, String> {
        let Some(UserName(user)) = user else {
            return Ok(self);
        };
        let RunAs::TaskUser { default } = &mut self.run_as else {
            return Err(format!(
                "default_user is '{user}', but only an agent that is root and has `switch_user = true` can switch users"
            ));
        };
        *default = Some(Arc::from(user.as_str()));
        Ok(self)
    }

    /// Sets which users of the host can read sandboxes and volumes.
    #[must_use]
    pub fn with_sandbox_access(mut self, access: SandboxAccess) -> Isolation {
        self.sandbox_access = access;
        self
    }

    /// Limits the size of core dumps.
    #[must_use]
    pub fn with_core_limit(mut self, core_bytes: Option<u64>) -> Isolation {
        // Without SYS_RESOURCE, the agent cannot exceed its own hard limit.
        let own = getrlimit(Resource::Core).maximum;
        let own = own.filter(|_| !has_capability("SYS_RESOURCE"));
        self.core_bytes = core_bytes.map(|most| most.min(own.unwrap_or(u64::MAX)));
        self
    }

    /// Sets the host paths that tasks may mount.
    #[must_use]
    pub fn with_host_paths(mut self, host_paths: Vec<HostPath>) -> Isolation {
        self.host_paths = host_paths;
        self
    }

    /// Provides the files in this directory as secrets.
    #[must_use]
    pub fn with_secrets_dir(mut self, secrets: Option<PathBuf>) -> Isolation {
        self.secrets = secrets;
        self
    }

    /// Lets tasks select the seccomp profiles in this directory.
    #[must_use]
    pub fn with_seccomp_profiles(mut self, directory: Option<PathBuf>) -> Isolation {
        self.seccomp_profiles = directory;
        self
    }

    /// Sets the container networks that tasks may join.
    #[must_use]
    pub fn with_networks(mut self, networks: Networking) -> Isolation {
        self.networks = networks;
        self
    }

    /// Sets the sources of images. `None` disables images.
    #[must_use]
    pub fn with_images(mut self, images: Option<Sources>) -> Isolation {
        self.images = images;
        self
    }

    /// Delegates containers of type DOCKER to this daemon.
    #[must_use]
    pub fn with_docker(mut self, daemon: Option<Daemon>) -> Isolation {
        self.daemon = daemon;
        self
    }

    fn with(configured: Option<&[Isolator]>, mounted: &[Hierarchy]) -> Result<Isolation, String> {
        match configured {
            Some(named) => Isolation::combine(&[], named, mounted),
            None => Isolation::combine(&Isolator::STANDARD, &[], mounted),
        }
    }

    /// A named isolator replaces the default of that name, which may have another number.
    fn combine(
        defaults: &[Isolator],
        named: &[Isolator],
        mounted: &[Hierarchy],
    ) -> Result<Isolation, String> {
        let mut isolation = Isolation::default();
        for isolator in defaults {
            if named.iter().all(|it| it.as_str() != isolator.as_str())
                && let Err(why) = isolation.enable(*isolator, mounted)
            {
                tracing::info!(%isolator, why, "an isolator is unavailable; tasks run without it");
            }
        }
        isolation.defaults = isolation.isolators.len();
        for isolator in named {
            let enabled = isolation.enable(*isolator, mounted);
            enabled.map_err(|why| format!("cannot use isolator {isolator}: {why}"))?;
        }
        isolation.enable_quotas(mounted);
        Ok(isolation)
    }

    fn enable(&mut self, isolator: Isolator, mounted: &[Hierarchy]) -> Result<(), String> {
        possible(isolator)?;
        if isolator == Isolator::Processors {
            self.pins = Some(Arc::new(Cpusets::find(mounted)?));
        }
        if isolator == Isolator::Disks
            && let Some(why) = cgroups::uncounted(mounted)
        {
            tracing::warn!(%isolator, why, "disk I/O statistics of tasks are unavailable");
        }
        let weights: Vec<Control>;
        let wanted: &[Control] = match isolator {
            Isolator::Cpu => &[Control::Shares, Control::CpuAccounting],
            Isolator::Quota => &[Control::Quota(QuotaScope::All)],
            Isolator::Memory => &[Control::Memory { swap: false }],
            Isolator::Pids(most) => &[Control::Pids(most)],
            Isolator::Disks => &[Control::IoAccounting],
            Isolator::DiskWeights => {
                let ways = Sharing::in_use(mounted)?;
                weights = ways.into_iter().map(Control::DiskWeight).collect();
                &weights
            }
            Isolator::Posix
            | Isolator::Privileges
            | Isolator::Namespaces
            | Isolator::Capabilities
            | Isolator::Seccomp
            | Isolator::Landlock
            | Isolator::Users(_)
            | Isolator::NoNetwork
            | Isolator::Ports
            | Isolator::Processors
            | Isolator::Images => &[],
        };
        let found: Vec<Option<Controller>> = wanted
            .iter()
            .map(|control| find(*control, mounted))
            .collect::<Result<_, _>>()?;
        self.controllers.extend(found.into_iter().flatten());
        self.isolators.push(isolator);
        Ok(())
    }

    /// Enforces explicit CPU limits even without the isolator `cgroups/cfs`.
    fn enable_quotas(&mut self, mounted: &[Hierarchy]) {
        let is_of = |it: &Controller, word: &str| it.control.controller() == word;
        let has_quota = (self.controllers.iter()).any(|it| matches!(it.control, Control::Quota(_)));
        if !has_quota && self.controllers.iter().any(|it| is_of(it, "cpu")) {
            // If the kernel lacks CFS quotas, a task with a limit is rejected at launch.
            let found = find(Control::Quota(QuotaScope::Limited), mounted)
                .ok()
                .flatten();
            self.controllers.extend(found);
        }
    }

    /// Rejects limits that no enabled controller enforces.
    fn check_limits(&self, limits: ResourceLimits) -> Result<(), String> {
        let needs = [
            (limits.cpus, "cpus", "cpu", "cgroups/cpu"),
            (limits.mem, "mem", "memory", "cgroups/mem"),
        ];
        for (limit, name, controller, isolator) in needs {
            let is_enforced = self.controllers.iter().any(|it| {
                matches!(it.control, Control::Quota(_) | Control::Memory { .. })
                    && it.control.controller() == controller
            });
            if let Some(Ceiling::Amount(most)) = limit.filter(|_| !is_enforced) {
                return Err(format!(
                    "cannot enforce the limit of {most} {name}: this agent does not use the \
                     isolator {isolator}"
                ));
            }
        }
        Ok(())
    }

    /// The enabled isolators.
    pub fn isolators(&self) -> &[Isolator] {
        &self.isolators
    }

    /// The cgroups, rlimits and private mounts of a new task.
    ///
    /// # Errors
    /// The agent cannot enforce a limit, or cannot create the task's private directories.
    pub fn confinement(
        &self,
        node: NodeId,
        spawn: &Spawn,
        view: &View<'_>,
        isolators: &IsolatorSet,
    ) -> Result<Confinement, String> {
        let (spec, launch) = (&spawn.assignment.spec, spawn.assignment.key.launch);
        let resources = spawn.holds.as_ref().unwrap_or(&spec.resources);
        self.check_limits(spawn.limits)?;
        // A container with an image sees no host paths that need hiding.
        let sees_host = spec.image().is_none();
        let private = match isolators.has(Isolator::Namespaces) && sees_host {
            true => Some(view.mounts()),
            false => None,
        };
        let mut groups = self.groups(node, launch, resources, spawn.limits);
        if !spawn.task.task.is_executor() {
            groups.iter_mut().for_each(omit_no_quota);
        }
        Ok(Confinement {
            groups,
            no_new_privileges: isolators.has(Isolator::Privileges),
            limits: self.process_limits(spec)?,
            private: private.transpose().map_err(|error| {
                format!("cannot prepare the task's private file systems: {error}")
            })?,
        })
    }

    /// The rlimits of a task.
    ///
    /// # Errors
    /// The task requests more than the agent allows.
    pub fn process_limits(&self, spec: &TaskSpec) -> Result<Vec<Limit>, String> {
        let mut limits: Vec<Limit> = spec.limits().iter().map(limit).collect();
        let Some(most) = self.core_bytes else {
            return Ok(limits);
        };
        let core = Resource::Core as u32;
        match limits.iter().find(|limit| limit.resource == core) {
            Some(asked) if asked.soft.max(asked.hard) > most => {
                return Err(format!(
                    "the task's core dump limit exceeds the {} that this agent allows (task_core_size)",
                    size::write(most)
                ));
            }
            Some(_) => {}
            None => limits.push(Limit {
                resource: core,
                soft: most,
                hard: most,
            }),
        }
        Ok(limits)
    }

    /// The cgroups of a task, one for each hierarchy.
    pub fn groups(
        &self,
        node: NodeId,
        launch: LaunchIndex,
        resources: &Resources,
        limits: ResourceLimits,
    ) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        let controllers = self.controllers.iter().map(|it| {
            let folder = it.parent.join(group_name(node, launch));
            it.group(folder.display().to_string(), resources, limits)
        });
        let pinned = self.pins.iter();
        let pinned = pinned.map(|pins| pins.group(node, launch, resources, limits));
        for group in controllers.chain(pinned) {
            let mut known = groups.iter_mut();
            match known.find(|known| known.folder == group.folder) {
                Some(known) => {
                    known.around.extend(group.around);
                    known.values.extend(group.values);
                    known.later.extend(group.later);
                }
                None => groups.push(group),
            }
        }
        groups
    }
}

/// Converts an rlimit to the kernel's numbers.
fn limit(limit: &ProcessLimit) -> Limit {
    let resource = match limit.of {
        Limited::AddressSpace => Resource::As,
        Limited::Core => Resource::Core,
        Limited::Cpu => Resource::Cpu,
        Limited::Data => Resource::Data,
        Limited::FileSize => Resource::Fsize,
        Limited::Locks => Resource::Locks,
        Limited::LockedMemory => Resource::Memlock,
        Limited::MessageQueues => Resource::Msgqueue,
        Limited::Nice => Resource::Nice,
        Limited::OpenFiles => Resource::Nofile,
        Limited::Processes => Resource::Nproc,
        Limited::ResidentSet => Resource::Rss,
        Limited::RealtimePriority => Resource::Rtprio,
        Limited::RealtimeTime => Resource::Rttime,
        Limited::PendingSignals => Resource::Sigpending,
        Limited::Stack => Resource::Stack,
    };
    Limit {
        resource: resource as u32,
        soft: limit.soft.unwrap_or(u64::MAX),
        hard: limit.hard.unwrap_or(u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Amount;
    use shoal_api::task::Demand;

    use super::*;
    use crate::runtime::cgroups::controllers::tests::enabled;
    use crate::runtime::sample;

    #[test]
    fn an_unenforceable_limit_is_rejected() {
        let limits = |cpus| ResourceLimits {
            cpus: Some(cpus),
            mem: None,
        };
        let plain = Isolation::with(Some(&[Isolator::Posix]), &[]).unwrap();
        let why = plain.check_limits(limits(Ceiling::Amount(Amount(1500))));
        assert!(
            why.unwrap_err()
                .contains("cannot enforce the limit of 1.5 cpus")
        );
        assert_eq!(plain.check_limits(limits(Ceiling::Infinite)), Ok(()));
    }

    #[test]
    fn core_dumps_are_no_larger_than_allowed() {
        let mut spec = (*sample::assignment(None, &[]).spec).clone();
        let agent = Isolation::default();
        assert_eq!(agent.process_limits(&spec), Ok(Vec::new()));
        let agent = agent.with_core_limit(Some(1024));
        let [limit] = agent.process_limits(&spec).unwrap()[..] else {
            panic!("there is one limit");
        };
        assert_eq!((limit.soft, limit.hard), (1024, 1024));
        let mut ask = |hard| {
            *spec.demands = vec![Demand::Limits(vec![ProcessLimit {
                of: Limited::Core,
                soft: Some(0),
                hard,
            }])];
            agent.process_limits(&spec)
        };
        assert_eq!(ask(Some(7)).unwrap()[0].hard, 7);
        assert!(ask(None).unwrap_err().contains("1KB"));
    }

    #[test]
    fn an_unsupported_isolator_fails_only_if_configured() {
        let defaults = Isolation::with(None, &[]).unwrap();
        assert_eq!(defaults.isolators()[0], Isolator::Privileges);
        let why = Isolation::with(Some(&[Isolator::Memory]), &[]).unwrap_err();
        assert!(
            why.contains("cgroups/mem") && why.contains("'memory'"),
            "{why}"
        );
        let why = Isolation::with(Some(&[Isolator::DiskWeights]), &[]).unwrap_err();
        assert!(why.contains("isolator cgroups/blkio/weight: no "), "{why}");
    }

    #[test]
    fn an_added_isolator_keeps_the_defaults_and_is_required() {
        let adding = |isolator| Isolation::combine(&Isolator::STANDARD, &[isolator], &[]);
        let defaults = Isolation::with(None, &[]).unwrap().isolators;
        let added = adding(Isolator::Ports).unwrap();
        assert_eq!(
            added.isolators,
            [&defaults[..], &[Isolator::Ports]].concat()
        );
        assert_eq!(added.defaults, defaults.len());
        let named = adding(Isolator::Privileges).unwrap();
        assert_eq!(named.isolators[named.defaults..], [Isolator::Privileges]);
        assert_eq!(named.isolators.len(), defaults.len());
        assert!(adding(Isolator::Memory).is_err());
    }

    #[test]
    fn controllers_of_one_hierarchy_share_a_cgroup() {
        let isolation = Isolation {
            controllers: vec![
                enabled(Control::Shares, true),
                enabled(Control::Pids(7), true),
            ],
            ..Isolation::default()
        };
        let resources = Resources::parse("cpus:1").unwrap();
        let groups = isolation.groups(
            NodeId(0xa),
            LaunchIndex(3),
            &resources,
            ResourceLimits::default(),
        );
        let [group] = &groups[..] else {
            panic!("{groups:?}");
        };
        assert!(group.folder.starts_with("/groups/shoal/") && group.folder.ends_with("a.3"));
        let enabled = group
            .around
            .iter()
            .filter(|(file, _)| file == "cgroup.subtree_control");
        assert_eq!(enabled.count(), 2);
        assert_eq!((group.values.len(), group.later.len()), (1, 1));
    }
}
