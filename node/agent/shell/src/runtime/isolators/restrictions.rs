//! The capabilities, the seccomp filter and the Landlock rules of a task.
//!
//! `host_access` applies added and dropped capabilities and `image.privileged`. `containerizer::oci::confine` sets
//! the capabilities of a confined container.

use std::fs;
use std::path::Path;

use shoal_api::TaskSpec;
use shoal_api::isolation::{Capabilities, CapabilitySet, SystemCalls};
use shoal_keeper::protocol::{self, Place, Seclusion};

use super::isolation::Isolation;
use super::mounts::Mounts;
use super::selection::{IsolatorSet, possible};
use crate::runtime::capabilities::{has_capability, parse_capabilities};
use crate::runtime::sandbox::private::View;
use crate::runtime::sandbox::volumes;
use crate::settings::isolation::Isolator;

/// The directories that Landlock leaves writable for every task.
const DIRECTORIES: [&str; 4] = ["/tmp", "/var/tmp", "/dev/shm", "/dev/pts"];
/// The files that it leaves writable.
const FILES: [&str; 5] = [
    "/dev/null",
    "/dev/zero",
    "/dev/full",
    "/dev/tty",
    "/dev/ptmx",
];

impl Isolation {
    /// A task's restrictions other than cgroups and rlimits.
    ///
    /// # Errors
    /// The task requests something that the agent does not allow.
    pub fn seclusion(
        &self,
        spec: &TaskSpec,
        view: &View<'_>,
        mounts: Mounts,
        isolators: &IsolatorSet,
    ) -> Result<Seclusion, String> {
        let filtered = match spec.system_calls() {
            Some(SystemCalls::All) => false,
            Some(SystemCalls::Ordinary) => {
                possible(Isolator::Seccomp)?;
                true
            }
            None => isolators.has(Isolator::Seccomp),
        };
        let capabilities = capabilities(self.grants, spec.capabilities())?;
        let filter = match spec.seccomp_profile() {
            Some(name) => {
                possible(Isolator::Seccomp)?;
                let added = spec.settings().capabilities.map_or(0, |it| it.add.0);
                let granted = CapabilitySet(capabilities.map_or(0, |own| own.bounding) | added);
                shoal_seccomp::load(self.seccomp_profiles.as_deref(), name, granted)?
            }
            None if filtered => shoal_seccomp::filter(),
            None => Vec::new(),
        };
        Ok(Seclusion {
            capabilities,
            writes: isolators.has(Isolator::Landlock).then(|| {
                let mut places = writes(view);
                places.extend(mounts.writes);
                places
            }),
            filter,
            fixtures: mounts.fixtures,
            no_network: isolators.has(Isolator::NoNetwork),
            users: isolators.users(),
            root: None,
            network: None,
        })
    }

    /// The capabilities of a Docker container. `None` keeps the daemon's default.
    ///
    /// # Errors
    /// The task asks for more than this agent allows.
    pub fn docker_capabilities(&self, spec: &TaskSpec) -> Result<Option<CapabilitySet>, String> {
        let found = capabilities(self.grants, spec.capabilities())?;
        Ok(found.map(|found| CapabilitySet(found.effective.unwrap_or(found.bounding))))
    }
}

/// Refuses capabilities with a higher number than `last`, the kernel's highest.
fn known_to_kernel(set: CapabilitySet, last: u32) -> Result<(), String> {
    match CapabilitySet(set.0 & u64::MAX.unbounded_shl(last + 1)) {
        CapabilitySet(0) => Ok(()),
        unknown => Err(format!(
            "the kernel lacks the capabilities '{unknown}': PERFMON and BPF need Linux 5.8, and CHECKPOINT_RESTORE \
             needs Linux 5.9"
        )),
    }
}

/// Combines the requested capabilities with the agent's. Source: Mesos' isolator `linux/capabilities`.
fn capabilities(
    granted: Capabilities,
    asked: Capabilities,
) -> Result<Option<protocol::Capabilities>, String> {
    let within = |set: CapabilitySet, most: Option<CapabilitySet>| match most {
        Some(most) if !set.is_within(most) => Err(format!(
            "Requested capabilities '{set}', but only '{most}' are allowed"
        )),
        Some(_) | None => Ok(()),
    };
    for set in [asked.effective, asked.bounding].into_iter().flatten() {
        within(set, granted.bounding)?;
    }
    let usual = granted.effective.map(|usual| match asked.bounding {
        Some(most) => CapabilitySet(usual.0 & most.0),
        None => usual,
    });
    let effective = asked.effective.or(usual);
    let bounding = asked.bounding.or(granted.bounding).or(effective);
    let Some(bounding) = bounding else {
        return Ok(None);
    };
    if !has_capability("SETPCAP") {
        return Err(
            "the task requests capabilities, but the agent must run as root to set them".to_owned(),
        );
    }
    let last = std::fs::read_to_string("/proc/sys/kernel/cap_last_cap").unwrap_or_default();
    if let (Some(effective), Ok(last)) = (effective, last.trim().parse()) {
        known_to_kernel(effective, last)?;
    }
    Ok(Some(protocol::Capabilities {
        bounding: bounding.0,
        effective: effective.map(|set| set.0),
    }))
}

/// Where a task may write.
fn writes(view: &View<'_>) -> Vec<Place> {
    let text = |path: &Path| path.display().to_string();
    let own = view
        .volumes
        .iter()
        .filter(|it| !volumes::is_mounted(view.data, it));
    let own = own.map(|volume| text(volume));
    let mut folders: Vec<String> = own.chain([text(view.sandbox)]).collect();
    let there = |path: &&str| Path::new(path).exists();
    folders.extend(DIRECTORIES.into_iter().filter(there).map(str::to_owned));
    let files = FILES.into_iter().filter(there).map(str::to_owned);
    let folders = folders.into_iter().map(Place::Folder);
    folders.chain(files.map(Place::File)).collect()
}

/// Adds the restrictions in a running task's `/proc/PID/status`, because the agent's configuration may have changed
/// since its launch.
pub fn as_running(mut seclusion: Seclusion, status: &str) -> Seclusion {
    let own = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if seclusion.filter.is_empty() && has_own_filter(status, &own) {
        seclusion.filter = shoal_seccomp::filter();
    }
    let (theirs, own) = (
        parse_capabilities(status, "CapBnd"),
        parse_capabilities(&own, "CapBnd"),
    );
    if let Some(theirs) = theirs.filter(|_| theirs != own && seclusion.capabilities.is_none()) {
        seclusion.capabilities = Some(protocol::Capabilities {
            bounding: theirs.0,
            effective: None,
        });
    }
    seclusion
}

/// Whether a task has a seccomp filter beyond those that it inherits from the agent, for example from systemd. Before
/// Linux 5.9 filters cannot be counted, so any filter counts as the task's own.
fn has_own_filter(task_status: &str, agent_status: &str) -> bool {
    let number = |status: &str, key: &str| -> Option<u32> {
        let value = status.lines().find_map(|line| line.strip_prefix(key))?;
        value.trim().parse().ok()
    };
    let filters = |status| number(status, "Seccomp_filters:");
    let is_inherited =
        filters(task_status).is_some() && filters(task_status) == filters(agent_status);
    number(task_status, "Seccomp:") == Some(2) && !is_inherited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_seccomp_filter_is_not_the_tasks_own() {
        let counted = |count: u32| format!("Seccomp:\t2\nSeccomp_filters:\t{count}\n");
        assert!(!has_own_filter(&counted(1), &counted(1)));
        assert!(has_own_filter(&counted(2), &counted(1)));
        assert!(has_own_filter("Seccomp:\t2\n", "Seccomp:\t2\n"));
        assert!(!has_own_filter("Seccomp:\t0\n", "Seccomp:\t0\n"));
    }

    #[test]
    fn a_capability_that_the_kernel_lacks_is_named() {
        let named = |name| CapabilitySet::named(name).unwrap().0;
        let set = CapabilitySet(named("AUDIT_READ") | named("BPF"));
        assert_eq!(known_to_kernel(set, 39), Ok(()));
        let why = known_to_kernel(set, 37).unwrap_err();
        assert!(
            why.contains("Linux 5.8") && !why.contains("AUDIT_READ"),
            "{why}"
        );
    }

    #[test]
    fn capabilities_stay_within_the_bounding_set() {
        if !has_capability("SETPCAP") {
            return shoal_testkit::skip("needs CAP_SETPCAP");
        }
        let set = |bits| Some(CapabilitySet(bits));
        let both = |effective, bounding| Capabilities {
            effective,
            bounding,
        };
        let got = |granted, asked| {
            let got = capabilities(granted, asked);
            got.map(|got| got.map(|got| (got.effective, got.bounding)))
        };
        let (none, some) = (both(None, None), both(set(1), set(7)));
        assert_eq!(got(none, none), Ok(None));
        assert_eq!(got(some, none), Ok(Some((Some(1), 7))));
        assert_eq!(got(some, both(set(6), None)), Ok(Some((Some(6), 7))));
        assert_eq!(got(some, both(None, set(4))), Ok(Some((Some(0), 4))));
        assert_eq!(got(none, both(set(6), None)), Ok(Some((Some(6), 6))));
        assert_eq!(got(none, both(None, set(6))), Ok(Some((None, 6))));
        let why = got(some, both(set(8), None)).unwrap_err();
        assert!(why.contains("'FOWNER'"), "{why}");
        assert!(got(some, both(None, set(8))).is_err());
    }
}
