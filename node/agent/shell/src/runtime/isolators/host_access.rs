//! Checks a task's sysctls, capabilities and privileges against the agent's configuration, and grants them.

use std::path::Path;

use shoal_api::TaskSpec;
use shoal_api::container::{CapabilityChange, Namespace, Sysctl};
use shoal_api::isolation::CapabilitySet;
use shoal_api::linux::Ipc;
use shoal_api::task::Assignment;
use shoal_keeper::protocol::{Capabilities, Fixture, Identity, Seclusion};

use super::isolation::Isolation;
use super::selection::IsolatorSet;
use crate::runtime::capabilities::has_capability;
use crate::settings::isolation::{HostAccess, Isolator};

/// Whether `text` equals `pattern`, in which a final `*` matches any suffix.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == text, |prefix| text.starts_with(prefix))
}

pub(crate) fn docker_default() -> u64 {
    let sets = shoal_images::DEFAULT_CAPABILITIES
        .into_iter()
        .filter_map(CapabilitySet::named);
    sets.fold(0, |all, it| all | it.0)
}

/// The sysctls of a task that has passed [`Isolation::check_host_access`].
pub(crate) fn sysctls(spec: &TaskSpec) -> impl Iterator<Item = Fixture> {
    spec.settings()
        .sysctls
        .into_iter()
        .map(|it| Fixture::Sysctl {
            name: it.name.to_string(),
            value: it.value.to_string(),
        })
}

impl Isolation {
    /// Sets the access to the host that tasks may request.
    #[must_use]
    pub fn with_host_access(mut self, access: HostAccess) -> Isolation {
        self.host_access = access;
        self
    }

    /// Checks a task's isolators, user and host access before a launch, and returns its isolators. It may block.
    pub(crate) fn admit(&self, task: &Assignment) -> Result<IsolatorSet, String> {
        let isolators = self.for_task(&task.spec)?;
        self.run_as.check(task)?;
        self.check_host_access(&task.spec, &isolators)?;
        Ok(isolators)
    }

    /// Whether a task that requests no isolators may join the host's PID namespace.
    pub fn permits_host_pid(&self) -> bool {
        self.shares_pids(&IsolatorSet::of_agent(self))
    }

    fn shares_pids(&self, isolators: &IsolatorSet) -> bool {
        let is_isolated = isolators.has(Isolator::Namespaces) || isolators.users().is_some();
        self.host_access.privileged && !is_isolated
    }

    /// Refuses the sysctls, capabilities and ulimits that this agent does not allow.
    fn check_host_access(&self, spec: &TaskSpec, isolators: &IsolatorSet) -> Result<(), String> {
        let settings = spec.settings();
        for sysctl in settings.sysctls {
            let checked = self.check_sysctl(sysctl, spec, isolators);
            checked.map_err(|why| format!("cannot set the sysctl {}: {why}", sysctl.name))?;
        }
        if settings.raises_priority && !self.host_access.privileged {
            return Err(
                "the ulimits nice and rtprio need `allow_privileged` on the agent".to_owned(),
            );
        }
        if settings.host_pid && !self.shares_pids(isolators) {
            let why = "`pid = \"host\"` needs an agent with `allow_privileged`, and without `namespaces` in its `isolation`";
            return Err(why.to_owned());
        }
        let (allowed, key) = match self.grants.bounding {
            Some(set) => (set.0, "bounding_capabilities"),
            None if self.host_access.privileged => return Ok(()),
            None => (docker_default(), "allow_privileged"),
        };
        match CapabilitySet(settings.capabilities.map_or(0, |it| it.add.0) & !allowed) {
            CapabilitySet(0) => Ok(()),
            more => Err(format!(
                "this agent does not allow the capabilities {more}; change its `{key}`"
            )),
        }
    }

    fn check_sysctl(
        &self,
        sysctl: &Sysctl,
        spec: &TaskSpec,
        isolators: &IsolatorSet,
    ) -> Result<(), &'static str> {
        let is_own = sysctl.namespace().is_some_and(|namespace| match namespace {
            Namespace::Network => !spec.networks().is_empty() || isolators.has(Isolator::NoNetwork),
            Namespace::Ipc => spec
                .ipc()
                .map_or(spec.image().is_some(), |it| it != Ipc::Host),
        });
        let (name, allowed) = (&sysctl.name, &self.host_access.sysctls);
        // A per-interface sysctl cannot be looked up on the host, whose interfaces differ.
        let is_of_interface = name.contains(".conf.") || name.contains(".neigh.");
        if !is_own {
            Err("the task shares its namespace with the host; set `network` or `ipc`")
        } else if !sysctl.is_safe() && !allowed.iter().any(|it| matches(&it.0, name)) {
            Err("it is not in this agent's `allowed_sysctls`")
        } else if !is_of_interface
            && !Path::new("/proc/sys")
                .join(name.replace('.', "/"))
                .is_file()
        {
            Err("this kernel does not have it")
        } else {
            Ok(())
        }
    }

    /// Whether the agent itself may run a privileged container.
    pub(crate) fn check_privileged(&self, isolators: &IsolatorSet) -> Result<(), &'static str> {
        if !self.host_access.privileged {
            Err(
                "a privileged container needs an agent with `allow_privileged = true` or a Docker daemon",
            )
        } else if self.grants.bounding.is_some()
            || isolators.has(Isolator::Landlock)
            || isolators.users().is_some()
        {
            Err(
                "a privileged container would bypass bounding_capabilities, linux/landlock or namespaces/user; use another agent",
            )
        } else {
            Ok(())
        }
    }

    /// The capabilities of a task that changes the defaults.
    pub(crate) fn changed_capabilities(
        &self,
        change: CapabilityChange,
        is_root: bool,
    ) -> Capabilities {
        let apply = |base: u64| (base & !change.drop.0) | change.add.0;
        let [effective, bounding] =
            [self.grants.effective, self.grants.bounding].map(|set| set.map(|it| it.0));
        if is_root {
            let base = effective.unwrap_or(docker_default() & bounding.unwrap_or(u64::MAX));
            return Capabilities {
                bounding: apply(base),
                effective: None,
            };
        }
        // For a user other than root, the bounding set does not start from Docker's defaults, because that would enable
        // the image's file capabilities. A token needs no permission to drop a capability, so a drop must grant none.
        Capabilities {
            bounding: apply(bounding.or(effective).unwrap_or(0)),
            effective: Some(apply(effective.unwrap_or(0))),
        }
    }

    /// Applies `capabilities` and `image.privileged` to a process of the task that runs as `user`.
    pub(crate) fn grant(
        &self,
        spec: &TaskSpec,
        user: Option<&Identity>,
        seclusion: &mut Seclusion,
    ) -> Result<(), &'static str> {
        if spec.is_privileged() {
            seclusion.capabilities = None;
            if spec.seccomp_profile().is_none() && spec.system_calls().is_none() {
                seclusion.filter.clear();
            }
        } else if let Some(change) = spec.settings().capabilities {
            if !has_capability("SETPCAP") {
                return Err("the agent must run as root to change the task's capabilities");
            }
            let is_root = user.is_none_or(|it| it.uid == seclusion.users.unwrap_or(0));
            seclusion.capabilities = Some(self.changed_capabilities(change, is_root));
        }
        Ok(())
    }
}
