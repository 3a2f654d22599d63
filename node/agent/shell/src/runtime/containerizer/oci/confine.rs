//! Confines a container as Docker does: capabilities, a seccomp filter, masked paths and device rules.
//!
//! Root in such a container has uid 0 on the host and is not trusted. `sandbox::permissions` keeps its files from
//! the host's users.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{FileType, major, minor};
use shoal_api::container::CapabilityChange;
use shoal_api::isolation::{CapabilitySet, SystemCalls};
use shoal_api::task::Assignment;
use shoal_auth::workload::{Privilege, Workload};
use shoal_host::cgroups;
use shoal_images::Root;
use shoal_keeper::protocol::{
    Capabilities, Confinement, DeviceRule, Group, Identity, Part, Seclusion, Spec,
};

use crate::runtime::cgroups::controllers;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::isolators::host_access;
use crate::runtime::isolators::selection::{IsolatorSet, possible};
use crate::settings::isolation::Isolator;

/// What Docker masks besides the paths that every container has masked.
const MASKED: [&str; 2] = ["proc/interrupts", "sys/devices/virtual/powercap"];
/// `null`, `zero`, `full`, `random`, `urandom`, `tty` and `ptmx`. Source: the kernel's `devices.txt`, as for the next two.
const STANDARD_DEVICES: [(u32, u32); 7] = [(1, 3), (1, 5), (1, 7), (1, 8), (1, 9), (5, 0), (5, 2)];
const PSEUDO_TERMINALS: u32 = 136;
const TUN: (u32, u32) = (10, 200);

/// A task with an image that the agent runs itself.
pub(crate) struct Container<'a> {
    pub context: &'a AgentContext,
    pub task: &'a Assignment,
    pub isolators: &'a IsolatorSet,
    pub root: &'a Root,
}

/// Whether a token without `--allow-root` could have chosen any ids for this task. They must give no access to the host.
pub(crate) fn has_untrusted_ids(task: &Assignment) -> bool {
    match Workload::of_task(&task.spec, &task.framework_user).privilege() {
        Some(Privilege::ContainerRoot(_)) => true,
        Some(Privilege::Host(_)) => false,
        None => task.spec.settings().non_root,
    }
}

/// Whether the process in this sandbox was started confined. The cluster's setting may have changed since.
pub(crate) fn was_confined(task: &Assignment, sandbox: &Path) -> bool {
    (task.spec.settings().confined && !task.spec.is_privileged()) || marker(sandbox).is_symlink()
}

/// The sweep of sandboxes removes this link once it dangles.
fn marker(sandbox: &Path) -> PathBuf {
    sandbox.with_extension("confined")
}

fn capability(name: &str) -> u64 {
    CapabilitySet::named(name).expect("the kernel has it").0
}

impl Container<'_> {
    /// Decides which privileges the first process can gain, and confines it if the task or the cluster asks for that.
    pub fn protect(
        &self,
        sandbox: &Path,
        spec: &Spec,
        confinement: &mut Confinement,
        seclusion: &mut Seclusion,
    ) -> Result<(), String> {
        let task = super::file_capabilities::Task {
            in_image: self.context.images.file_capabilities(self.root),
            is_root: (spec.identity.as_ref())
                .is_none_or(|user| user.uid == seclusion.users.unwrap_or(0)),
            has_own_user: self.context.isolation.run_as.identity(self.task)?.is_some(),
        };
        task.confine(self.isolators, confinement, seclusion);
        self.confine(sandbox, confinement, seclusion)
    }

    fn confine(
        &self,
        sandbox: &Path,
        confinement: &mut Confinement,
        seclusion: &mut Seclusion,
    ) -> Result<(), String> {
        let (spec, settings) = (&self.task.spec, self.task.spec.settings());
        let trust = self
            .context
            .identity
            .as_ref()
            .and_then(|it| it.trust.as_ref());
        let is_wanted = settings.confined
            || trust.is_some_and(|it| it.current().bundle.authority.confine_images);
        let _absent = fs::remove_file(marker(sandbox));
        // The cluster's setting only ever takes privileges away.
        confinement.no_new_privileges = match settings.confined {
            true => self.forbids_new_privileges()?,
            false => confinement.no_new_privileges || settings.no_new_privileges,
        };
        if !is_wanted || spec.is_privileged() {
            return Ok(());
        }
        let mut confine = || {
            Self::check_agent()?;
            if !settings.confined {
                let name = sandbox.file_name().unwrap_or_default();
                symlink(name, marker(sandbox)).map_err(|error| error.to_string())?;
            }
            self.restrict(seclusion)?;
            self.add_parts(confinement, seclusion)
        };
        confine().map_err(|why| format!("cannot confine the container: {why}"))
    }

    fn check_agent() -> Result<(), String> {
        possible(Isolator::Capabilities)?;
        possible(Isolator::Seccomp)?;
        if !shoal_program::is_protected() {
            return Err(
                "the agent cannot put its binary on a read-only mount; its log has the cause"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Sets the capabilities and the filter of a process. What the task or the agent has chosen already stays.
    pub fn restrict(&self, seclusion: &mut Seclusion) -> Result<(), String> {
        let (spec, isolation) = (&self.task.spec, &self.context.isolation);
        let (settings, none) = (spec.settings(), CapabilitySet(0));
        let change = settings.capabilities.unwrap_or(CapabilityChange {
            drop: none,
            add: none,
        });
        let asked = spec.capabilities();
        let asked = asked.bounding.or(asked.effective).unwrap_or(none).0 | change.add.0;
        let most = host_access::docker_default() | asked;
        let own = match seclusion.capabilities {
            Some(own) if !settings.confined => own,
            own => Capabilities {
                bounding: isolation.changed_capabilities(change, true).bounding,
                // Under Docker, an added capability is not ambient.
                effective: own
                    .filter(|_| settings.capabilities.is_some() && !settings.docker_rules)
                    .and_then(|it| it.effective),
            },
        };
        let bounding = own.bounding & most;
        let effective = own.effective.map(|it| it & bounding);
        seclusion.capabilities = Some(Capabilities {
            bounding,
            effective,
        });
        if let Some(name) = spec.seccomp_profile() {
            seclusion.filter = shoal_seccomp::load(
                isolation.seccomp_profiles.as_deref(),
                name,
                CapabilitySet(bounding),
            )?;
        } else if seclusion.filter.is_empty() && spec.system_calls() != Some(SystemCalls::All) {
            seclusion.filter = shoal_seccomp::container_filter(CapabilitySet(bounding));
        }
        Ok(())
    }

    /// An image has no setuid files and volumes are `nosuid`, so only file capabilities could make a user root.
    fn forbids_new_privileges(&self) -> Result<bool, String> {
        let (spec, settings) = (&self.task.spec, self.task.spec.settings());
        let may_be_root =
            !settings.non_root && self.context.isolation.run_as.identity(self.task)?.is_none();
        let mut allowed = settings.capabilities.map_or(0, |it| it.add.0);
        if !spec.networks().is_empty() || spec.has_no_network() {
            allowed |= capability("NET_BIND_SERVICE") | capability("NET_RAW");
        }
        let gains = self.context.images.file_capabilities(self.root).0 & !allowed != 0;
        Ok(settings.no_new_privileges
            || (gains && !may_be_root)
            || self.isolators.is_requested(Isolator::Privileges)
            || self.isolators.has(Isolator::Seccomp)
            || self.isolators.has(Isolator::Landlock))
    }

    fn add_parts(
        &self,
        confinement: &mut Confinement,
        seclusion: &mut Seclusion,
    ) -> Result<(), String> {
        let name = controllers::group_name(self.context.node, self.task.key.launch);
        let cgroup = controllers::device_parent(&cgroups::mounted())?.join(name);
        let cgroup = cgroup.display().to_string();
        if confinement.groups.iter().all(|it| it.folder != cgroup) {
            confinement.groups.push(Group {
                folder: cgroup.clone(),
                around: Vec::new(),
                values: Vec::new(),
                later: Vec::new(),
            });
        }
        let devices = self
            .device_rules(seclusion)
            .map_err(|error| format!("cannot find a GPU: {error}"))?;
        let parts = &mut seclusion.root.as_mut().expect("it has an image").parts;
        let is_dev = |it: &Part| matches!(it, Part::System { target, .. } if target == "dev");
        let at = parts.iter().position(is_dev).expect("it has /dev") + 1;
        let masked = MASKED.map(|path| Part::Hidden {
            path: path.to_owned(),
        });
        parts.splice(at..at, masked);
        parts.insert(0, Part::Confined { cgroup, devices });
        Ok(())
    }

    /// The devices that the container may use. Unlike under Docker, it cannot create arbitrary
    /// device nodes, because the agent opens files in sandboxes as root.
    fn device_rules(&self, seclusion: &Seclusion) -> io::Result<Vec<DeviceRule>> {
        let rule = |(major, minor)| DeviceRule {
            is_block: false,
            major,
            minor: Some(minor),
            may_write: true,
            may_create: true,
        };
        let numbered = |number| rule((major(number), minor(number)));
        let mut rules = Vec::from(STANDARD_DEVICES.map(rule));
        rules.push(DeviceRule {
            minor: None,
            may_create: false,
            ..rule((PSEUDO_TERMINALS, 0))
        });
        if seclusion
            .capabilities
            .is_some_and(|it| it.bounding & capability("NET_ADMIN") != 0)
        {
            rules.push(rule(TUN));
        }
        for part in seclusion.parts() {
            if let Part::Device { mode, number, .. } = part {
                let is_block = FileType::from_raw_mode(*mode) == FileType::BlockDevice;
                rules.push(DeviceRule {
                    is_block,
                    may_write: mode & 0o222 != 0,
                    ..numbered(*number)
                });
            }
        }
        for path in self.context.gpus.devices(&self.task.key) {
            let found = fs::metadata(path)?;
            let is_block = found.file_type().is_block_device();
            rules.push(DeviceRule {
                is_block,
                may_create: false,
                ..numbered(found.rdev())
            });
        }
        Ok(rules)
    }
}

/// Enforces `image.non_root`, and adds the task's `groups` to its user.
pub(super) fn complete_user(
    mut user: Option<Identity>,
    task: &Assignment,
    context: &AgentContext,
    root: Option<&Root>,
) -> Result<Option<Identity>, String> {
    let settings = task.spec.settings();
    if settings.non_root && user.as_ref().is_none_or(|it| it.uid == 0) {
        let why = "the container would run as root, but has `image.non_root`; set another `user`, or deploy it again with a \
                   token that has --allow-container-root";
        return Err(why.to_owned());
    }
    // A Docker daemon resolves the groups itself.
    let Some(root) = root else { return Ok(user) };
    if settings.confined && user.is_none() {
        // An explicit root user keeps the container from inheriting the agent's groups.
        user = Some(super::container_user::ids(context.images.user(root, "0")?));
    }
    for name in settings.groups {
        let gid = context.images.user(root, &format!("0:{name}"))?.gid;
        let own = user.get_or_insert_with(|| Identity {
            uid: 0,
            gid: 0,
            groups: vec![0],
        });
        if !own.groups.contains(&gid) {
            own.groups.push(gid);
        }
    }
    Ok(user)
}
