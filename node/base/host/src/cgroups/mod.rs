//! Finds the mounted cgroup hierarchies, and the cgroups of a process.

mod sharing;

use std::fs;
use std::path::{Path, PathBuf};

pub use sharing::{DISKS, Sharing, uncounted};

/// A mounted cgroup hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hierarchy {
    /// The mount point, which is the highest visible cgroup.
    pub place: PathBuf,
    /// Whether it is cgroup v2, which has one hierarchy for all controllers.
    pub unified: bool,
    /// Its mount options, which include the controllers in cgroup v1.
    words: Vec<String>,
}

impl Hierarchy {
    /// Whether it is a cgroup v1 hierarchy with this controller.
    pub fn has(&self, controller: &str) -> bool {
        !self.unified && self.words.iter().any(|word| word == controller)
    }

    /// The directory of a process's cgroup. `groups` is the contents of `/proc/PID/cgroup`.
    pub fn folder_of(&self, groups: &str) -> PathBuf {
        let own = self.place.join(self.group(groups).trim_start_matches('/'));
        // In a container, the mount's root may be the container's own cgroup.
        match own.is_dir() {
            true => own,
            false => self.place.clone(),
        }
    }

    fn group<'a>(&self, groups: &'a str) -> &'a str {
        let found = groups.lines().find_map(|line| {
            let mut parts = line.splitn(3, ':');
            let (number, names, path) = (parts.next()?, parts.next()?, parts.next()?);
            let same = match self.unified {
                true => number == "0",
                false => names
                    .split(',')
                    .any(|name| self.words.iter().any(|word| word == name)),
            };
            same.then_some(path)
        });
        found.unwrap_or("/")
    }
}

/// The cgroups of a process whose parent directory has this name, at most one per hierarchy.
pub fn groups_in(parent: &str, pid: u32) -> Vec<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    let all = mounted().into_iter().map(|mount| mount.folder_of(&groups));
    all.filter(|folder| is_in(parent, folder)).collect()
}

/// Whether a cgroup's parent directory has this name.
pub fn is_in(parent: &str, group: &Path) -> bool {
    let around = group.parent().and_then(Path::file_name);
    around.is_some_and(|name| name == parent)
}

/// The cgroups of a process that belong to a Docker container, at most one per hierarchy.
pub fn groups_of_container(pid: u32) -> Vec<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    let all = mounted().into_iter();
    let all = all.map(|mount| (mount.folder_of(&groups), mount));
    all.filter(|(folder, mount)| is_of_container(mount, folder))
        .map(|(folder, _)| folder)
        .collect()
}

/// Whether a cgroup belongs to a Docker container other than one in which this process runs.
pub fn is_of_container(mount: &Hierarchy, group: &Path) -> bool {
    let own = || fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    is_named_by_docker(group) && mount.folder_of(&own()) != group
}

/// Whether a cgroup is named after a container id. Source: Docker's cgroupfs and systemd drivers.
fn is_named_by_docker(group: &Path) -> bool {
    let name = group.file_name().and_then(|name| name.to_str());
    let name = name.unwrap_or_default();
    let scope = name.strip_prefix("docker-");
    let id = scope.and_then(|name| name.strip_suffix(".scope"));
    let id = id.unwrap_or(name);
    id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The hierarchies that are mounted in this process's mount namespace.
pub fn mounted() -> Vec<Hierarchy> {
    hierarchies(&fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
}

/// Parses the hierarchies from the contents of `/proc/PID/mountinfo`.
pub fn hierarchies(table: &str) -> Vec<Hierarchy> {
    let mounts = table.lines().filter_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        let mut right = right.split(' ');
        let unified = match right.next()? {
            "cgroup2" => true,
            "cgroup" => false,
            _ => return None,
        };
        let words = right.nth(1)?.split(',').map(str::to_owned).collect();
        Some(Hierarchy {
            place: PathBuf::from(left.split(' ').nth(4)?),
            unified,
            words,
        })
    });
    mounts.collect()
}

/// The cgroup v2 name of a cgroup v1 controller.
pub fn unified_name(controller: &str) -> &str {
    match controller {
        "blkio" => "io",
        same => same,
    }
}

/// The controllers that a group of this hierarchy can use.
pub fn controllers(mount: &Hierarchy, own: &Path) -> Vec<String> {
    match mount.unified {
        true => {
            let list = fs::read_to_string(own.join("cgroup.controllers")).unwrap_or_default();
            list.split_whitespace().map(str::to_owned).collect()
        }
        false => {
            let known = |word: &&String| {
                !["rw", "ro", "xattr", "noprefix", "clone_children"].contains(&word.as_str())
                    && !word.contains('=')
            };
            mount.words.iter().filter(known).cloned().collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_read() {
        let table = "31 23 0:28 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755\n\
                     32 31 0:29 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu,cpuacct\n\
                     40 31 0:37 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,xattr,name=systemd\n\
                     41 31 0:38 / /sys/fs/cgroup/unified rw shared:3 - cgroup2 cgroup2 rw\n";
        let mounts = hierarchies(table);
        assert_eq!(mounts.len(), 3);
        assert_eq!(
            controllers(&mounts[0], Path::new("/nowhere")),
            ["cpu", "cpuacct"]
        );
        assert!(mounts[0].has("cpu") && !mounts[0].has("memory") && !mounts[2].has("rw"));
        assert!(controllers(&mounts[1], Path::new("/nowhere")).is_empty());
        let groups = "4:cpuacct,cpu:/a/b\n1:name=systemd:/s\n0::/u\n";
        assert_eq!(mounts[0].group(groups), "/a/b");
        assert_eq!(mounts[1].group(groups), "/s");
        assert_eq!(mounts[2].group(groups), "/u");
    }

    #[test]
    fn groups_of_containers_have_their_ids() {
        let id = "0123456789abcdef".repeat(4);
        let is_one = |path: &str| is_named_by_docker(Path::new(path));
        assert!(is_one(&format!("/g/docker/{id}")));
        assert!(is_one(&format!("/g/system.slice/docker-{id}.scope")));
        assert!(!is_one(&format!("/g/docker/{id}/exec-1")) && !is_one("/g/docker") && !is_one("/"));
    }
}
