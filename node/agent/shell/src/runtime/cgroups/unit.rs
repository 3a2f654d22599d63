//! Moves the keeper to a sibling of the agent's systemd unit's cgroup, because systemd may kill that cgroup with the
//! unit. It is used only if the agent has no [scope](super::scope).

use std::path::{Path, PathBuf};
use std::{fs, io};

use shoal_host::cgroups::{self, Hierarchy};

/// systemd's named hierarchy under cgroups v1.
const SYSTEMD: &str = "name=systemd";

/// Moves the keeper, and thereby its future children, out of the agent's unit. Does nothing outside a unit.
pub fn leave_unit(keeper: u32) {
    let groups = fs::read_to_string(format!("/proc/{keeper}/cgroup")).unwrap_or_default();
    for mount in cgroups::mounted() {
        let Some(group) = target_cgroup(&mount, &groups) else {
            continue;
        };
        match enter(&group, keeper) {
            Ok(()) => {
                tracing::debug!(group = %group.display(), "moved the keeper to its own cgroup")
            }
            Err(error) => tracing::info!(
                group = %group.display(),
                %error,
                "the keeper stays in the cgroup of the agent's unit; the unit needs KillMode=process"
            ),
        }
    }
}

/// The cgroup for a keeper that is currently in a unit's.
fn target_cgroup(mount: &Hierarchy, groups: &str) -> Option<PathBuf> {
    if !mount.unified && !mount.has(SYSTEMD) {
        // In the other hierarchies, the agent's limits must keep applying to the keeper.
        return None;
    }
    let unit = mount.folder_of(groups);
    let is_unit = unit != mount.place && unit.extension().is_some_and(|kind| kind == "service");
    is_unit.then(|| unit.with_extension("keeper"))
}

/// Moves a process to a cgroup, and creates the cgroup if necessary.
pub(crate) fn enter(group: &Path, process: u32) -> io::Result<()> {
    match fs::create_dir(group) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    fs::write(group.join("cgroup.procs"), process.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keeper_leaves_the_group_of_a_unit_only() {
        let root = tempfile::tempdir().unwrap();
        let target_of = |kind: &str, groups: &str| {
            let table = format!("1 1 0:1 / {} rw - {kind}", root.path().display());
            target_cgroup(&cgroups::hierarchies(&table)[0], groups)
        };
        for group in ["system.slice/shoal.service", "user.slice/session-1.scope"] {
            fs::create_dir_all(root.path().join(group)).unwrap();
        }
        let own = root.path().join("system.slice/shoal.keeper");
        let unit = "1:name=systemd:/system.slice/shoal.service\n0::/system.slice/shoal.service\n";
        assert_eq!(target_of("cgroup2 x rw", unit), Some(own.clone()));
        let systemd = "cgroup x rw,name=systemd";
        assert_eq!(target_of(systemd, unit), Some(own.clone()));
        assert_eq!(target_of("cgroup x rw,memory", unit), None);
        let elsewhere = ["0::/", "0::/user.slice/session-1.scope"];
        for groups in elsewhere {
            assert_eq!(target_of("cgroup2 x rw", groups), None, "{groups}");
        }

        enter(&own, 7).unwrap();
        assert_eq!(fs::read_to_string(own.join("cgroup.procs")).unwrap(), "7");
        let inside = "0::/system.slice/shoal.keeper";
        assert_eq!(target_of("cgroup2 x rw", inside), None);
    }
}
