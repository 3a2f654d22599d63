//! By what this agent holds its tasks: control groups and their limits, rights, namespaces.
//!
//! What lives here: what the machine allows, and which of it holds a task. What deliberately does not: the words of
//! the kernel for that, which `controllers` has; and making groups and removing them, which is the keeper's, as tasks
//! outlive the agent.

use std::path::PathBuf;
use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use shoal_agent::Spawn;
use shoal_api::isolation::{Capabilities, Ceiling, ResourceLimits};
use shoal_api::size;
use shoal_api::task::{Limited, ProcessLimit};
use shoal_api::{LaunchIndex, NodeId, Resources, TaskSpec};
use shoal_host::cgroups::{self, Hierarchy, Sharing};
use shoal_images::Sources;
use shoal_keeper::protocol::{Confinement, Group, Limit};

use super::controllers::{By, Held, Whose, find, group_name, omit_no_quota};
use super::isolators::{Means, has_right, possible};
use super::pins::Pins;
use super::private::View;
use super::run_as::RunAs;
use crate::settings::docker::Daemon;
use crate::settings::gpus::Gpu;
use crate::settings::isolation::{HostAccess, HostPath, Isolator, SandboxAccess, UserName};
use crate::settings::network::Networking;

/// What holds the tasks of an agent.
#[derive(Clone, Debug, Default)]
pub struct Isolation {
    /// In effect.
    isolators: Vec<Isolator>,
    /// Whether they are the defaults, because `isolation` is not set.
    pub(super) is_default: bool,
    held: Vec<Held>,
    pub(super) run_as: RunAs,
    pub(super) sandbox_access: SandboxAccess,
    /// On which processors tasks run, if they are not to wander.
    pub(super) pins: Option<Arc<Pins>>,
    /// Which capabilities tasks have, and may have.
    pub(super) grants: Capabilities,
    /// Bytes that a core dump of theirs has at most; what the agent itself may without it.
    core_bytes: Option<u64>,
    /// What of the machine tasks may mount.
    pub(super) host_paths: Vec<HostPath>,
    pub(super) host_access: HostAccess,
    /// The GPUs that they have for themselves.
    pub(super) gpus: Vec<Gpu>,
    /// Where the secrets are that they have by name.
    pub(super) secrets: Option<PathBuf>,
    /// The directory of their seccomp profiles.
    pub(super) seccomp_profiles: Option<PathBuf>,
    /// In which networks of their own they may be.
    pub(super) networks: Networking,
    /// Where they have images from, if they may have any.
    pub(super) images: Option<Sources>,
    /// Who runs containers of type DOCKER, if the agent does not.
    pub(super) daemon: Option<Daemon>,
}

impl Isolation {
    /// What an agent was told to hold its tasks by; if nothing, then all that the machine allows.
    ///
    /// # Errors
    /// The machine does not allow what it was told.
    pub fn of(told: Option<&[Isolator]>) -> Result<Isolation, String> {
        // The keeper needs the scope even if no isolator does, and creating it blocks.
        super::scope::Scope::own();
        Isolation::with(told, &cgroups::mounted())
    }

    /// The same, with these capabilities for tasks that say nothing, and for none more.
    #[must_use]
    pub fn granting(mut self, grants: Capabilities) -> Isolation {
        self.grants = grants;
        self
    }

    /// The same, but it runs every task as the agent's user.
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

    /// The same, whose tasks leave core dumps of so many bytes at most.
    #[must_use]
    pub fn dumping(mut self, core_bytes: Option<u64>) -> Isolation {
        // Nobody else gives a task more than it has itself.
        let own = getrlimit(Resource::Core).maximum;
        let own = own.filter(|_| !has_right("SYS_RESOURCE"));
        self.core_bytes = core_bytes.map(|most| most.min(own.unwrap_or(u64::MAX)));
        self
    }

    /// The same, whose tasks may have these paths of the machine as volumes.
    #[must_use]
    pub fn allowing(mut self, host_paths: Vec<HostPath>) -> Isolation {
        self.host_paths = host_paths;
        self
    }

    /// The same, whose tasks may have the files of this folder as secrets.
    #[must_use]
    pub fn knowing(mut self, secrets: Option<PathBuf>) -> Isolation {
        self.secrets = secrets;
        self
    }

    /// Lets tasks select the seccomp profiles in this directory.
    #[must_use]
    pub fn with_seccomp_profiles(mut self, directory: Option<PathBuf>) -> Isolation {
        self.seccomp_profiles = directory;
        self
    }

    /// The same, whose tasks may have these networks of their own.
    #[must_use]
    pub fn joining(mut self, networks: Networking) -> Isolation {
        self.networks = networks;
        self
    }

    /// The same, whose tasks have images from there; none without it.
    #[must_use]
    pub fn providing(mut self, images: Option<Sources>) -> Isolation {
        self.images = images;
        self
    }

    /// The same, whose containers of type DOCKER are for this daemon to run.
    #[must_use]
    pub fn delegating(mut self, daemon: Option<Daemon>) -> Isolation {
        self.daemon = daemon;
        self
    }

    fn with(told: Option<&[Isolator]>, mounted: &[Hierarchy]) -> Result<Isolation, String> {
        let mut isolation = Isolation {
            is_default: told.is_none(),
            ..Isolation::default()
        };
        for isolator in told.unwrap_or(&Isolator::STANDARD) {
            let used = isolation.take(*isolator, mounted);
            match (used, told) {
                (Ok(()), _) => {}
                (Err(why), Some(_)) => {
                    return Err(format!("cannot use isolator {isolator}: {why}"));
                }
                (Err(why), None) => {
                    tracing::info!(%isolator, why, "an isolator is unavailable; tasks run without it")
                }
            }
        }
        isolation.take_limits(mounted);
        Ok(isolation)
    }

    fn take(&mut self, isolator: Isolator, mounted: &[Hierarchy]) -> Result<(), String> {
        possible(isolator)?;
        if isolator == Isolator::Processors {
            self.pins = Some(Arc::new(Pins::find(mounted)?));
        }
        if isolator == Isolator::Disks
            && let Some(why) = cgroups::uncounted(mounted)
        {
            tracing::warn!(%isolator, why, "disk I/O statistics of tasks are unavailable");
        }
        let weights: Vec<By>;
        let wanted: &[By] = match isolator {
            Isolator::Cpu => &[By::Shares, By::Time],
            Isolator::Quota => &[By::Quota(Whose::All)],
            Isolator::Memory => &[By::Memory { swap: false }],
            Isolator::Pids(most) => &[By::Pids(most)],
            Isolator::Disks => &[By::Transfers],
            Isolator::DiskWeights => {
                let ways = Sharing::in_use(mounted)?;
                weights = ways.into_iter().map(By::DiskWeight).collect();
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
        let found: Vec<Option<Held>> = wanted
            .iter()
            .map(|by| find(*by, mounted))
            .collect::<Result<_, _>>()?;
        self.held.extend(found.into_iter().flatten());
        self.isolators.push(isolator);
        Ok(())
    }

    /// Has tasks held to the limits that they have themselves, where nothing else says how many processors they get.
    fn take_limits(&mut self, mounted: &[Hierarchy]) {
        let is_of = |held: &Held, word: &str| held.by.controller() == word;
        let has_quota = (self.held.iter()).any(|held| matches!(held.by, By::Quota(_)));
        if !has_quota && self.held.iter().any(|held| is_of(held, "cpu")) {
            // Not every kernel has quotas; then a task with a limit is refused.
            let found = find(By::Quota(Whose::Limited), mounted).ok().flatten();
            self.held.extend(found);
        }
    }

    /// Whether a task can be held to the limits that it has.
    fn check_limits(&self, limits: ResourceLimits) -> Result<(), String> {
        let needs = [
            (limits.cpus, "cpus", "cpu", "cgroups/cpu"),
            (limits.mem, "mem", "memory", "cgroups/mem"),
        ];
        for (limit, name, controller, isolator) in needs {
            let is_held = self.held.iter().any(|held| match held.by {
                By::Quota(_) | By::Memory { .. } => held.by.controller() == controller,
                By::Shares | By::Time | By::Pids(_) | By::Transfers | By::DiskWeight(_) => false,
            });
            if let Some(Ceiling::Amount(most)) = limit.filter(|_| !is_held) {
                return Err(format!(
                    "cannot enforce the limit of {most} {name}: this agent does not use the \
                     isolator {isolator}"
                ));
            }
        }
        Ok(())
    }

    /// What is in effect.
    pub fn isolators(&self) -> &[Isolator] {
        &self.isolators
    }

    /// What holds a task of a node that is to start, which sees so much of the agent's folder, by these means.
    ///
    /// # Errors
    /// For people: the task asks for what this agent does not do, or the sandbox has no room for what is the task's
    /// alone.
    pub fn confinement(
        &self,
        node: NodeId,
        spawn: &Spawn,
        view: &View<'_>,
        means: &Means,
    ) -> Result<Confinement, String> {
        let (spec, launch) = (&spawn.assignment.spec, spawn.assignment.key.launch);
        let resources = spawn.holds.as_ref().unwrap_or(&spec.resources);
        self.check_limits(spawn.limits)?;
        // Who has an image sees nothing of the machine that would have to be hidden.
        let sees_machine = spec.image().is_none();
        let private = match means.has(Isolator::Namespaces) && sees_machine {
            true => Some(view.mounts()),
            false => None,
        };
        let mut groups = self.groups(node, launch, resources, spawn.limits);
        if !spawn.task.task.is_executor() {
            groups.iter_mut().for_each(omit_no_quota);
        }
        Ok(Confinement {
            groups,
            no_new_privileges: means.has(Isolator::Privileges),
            limits: self.process_limits(spec)?,
            private: private.transpose().map_err(|error| {
                format!("cannot prepare the task's private file systems: {error}")
            })?,
        })
    }

    /// The kernel's limits on each process of a task.
    ///
    /// # Errors
    /// For people: it asks for more than this agent allows.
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

    /// The control groups of one task of a node with these resources and limits.
    pub fn groups(
        &self,
        node: NodeId,
        launch: LaunchIndex,
        resources: &Resources,
        limits: ResourceLimits,
    ) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        let held = self.held.iter().map(|held| {
            let folder = held.parent.join(group_name(node, launch));
            held.group(folder.display().to_string(), resources, limits)
        });
        let pinned = self.pins.iter();
        let pinned = pinned.map(|pins| pins.group(node, launch, resources, limits));
        for group in held.chain(pinned) {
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

/// A limit in the numbers of the kernel.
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
    use crate::runtime::controllers::tests::held;
    use crate::runtime::sample;

    #[test]
    fn a_limit_that_nothing_keeps_is_refused() {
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
        let agent = agent.dumping(Some(1024));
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
    fn what_the_machine_lacks_is_refused_only_if_it_was_named() {
        let as_a_rule = Isolation::with(None, &[]).unwrap();
        assert_eq!(as_a_rule.isolators()[0], Isolator::Privileges);
        let why = Isolation::with(Some(&[Isolator::Memory]), &[]).unwrap_err();
        assert!(
            why.contains("cgroups/mem") && why.contains("'memory'"),
            "{why}"
        );
        let why = Isolation::with(Some(&[Isolator::DiskWeights]), &[]).unwrap_err();
        assert!(why.contains("isolator cgroups/blkio/weight: no "), "{why}");
    }

    #[test]
    fn what_shares_a_hierarchy_shares_a_group() {
        let isolation = Isolation {
            held: vec![held(By::Shares, true), held(By::Pids(7), true)],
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
