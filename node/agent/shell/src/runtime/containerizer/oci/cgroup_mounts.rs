//! What a container sees in `/sys/fs/cgroup`: its own cgroups, read-only. Runtimes such as the JVM read their limits there.
//!
//! As under Docker, a container has a cgroup namespace under cgroups v2, and one bind mount per hierarchy under v1.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use shoal_host::cgroups::{self, Hierarchy};
use shoal_keeper::protocol::{CGROUP_MOUNT, Group, Part};

/// The mounts of a container with these cgroups.
pub(crate) fn parts(groups: &[Group]) -> Vec<Part> {
    static MOUNTED: LazyLock<Vec<Hierarchy>> = LazyLock::new(cgroups::mounted);
    let top = Path::new(CGROUP_MOUNT);
    match groups {
        _ if !top.is_dir() => Vec::new(),
        [] => vec![Part::host_cgroups()],
        [own]
            if MOUNTED
                .iter()
                .any(|mount| mount.unified && mount.place == top) =>
        {
            vec![Part::Cgroup {
                source: own.folder.clone(),
            }]
        }
        _ => per_hierarchy(top, groups),
    }
}

/// Mirrors the directory of v1 hierarchies. One in which the task has no cgroup is mounted whole, so the path in
/// `/proc/self/cgroup` resolves there too.
fn per_hierarchy(top: &Path, groups: &[Group]) -> Vec<Part> {
    let text = |path: &Path| path.display().to_string();
    let mut parts = vec![Part::System {
        kind: "tmpfs".to_owned(),
        target: text(top),
        options: vec![("mode".to_owned(), "755".to_owned())],
        flags: super::image::PLAIN.bits(),
    }];
    let mut binds = Vec::new();
    for entry in fs::read_dir(top).into_iter().flatten().flatten() {
        let path = text(&entry.path());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            let own = groups
                .iter()
                .map(|group| &group.folder)
                .find(|own| Path::new(own).starts_with(&path));
            binds.push(Part::Bind {
                source: own.unwrap_or(&path).clone(),
                target: path.clone(),
                is_folder: true,
                read_only: true,
            });
            parts.push(Part::Folder { path, mode: 0o755 });
        } else if let Ok(to) = fs::read_link(&path) {
            parts.push(Part::Link {
                path,
                to: text(&to),
            });
        }
    }
    // This copies the mounts below it, so it precedes the binds: the mount table must list each hierarchy once.
    parts.push(Part::Fixed { path: text(top) });
    parts.extend(binds);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v1_keeps_its_links_and_the_hierarchies_without_limits() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name).display().to_string();
        for hierarchy in ["cpu,cpuacct", "cpuset"] {
            fs::create_dir(at(hierarchy)).unwrap();
        }
        std::os::unix::fs::symlink("cpu,cpuacct", at("cpu")).unwrap();
        let own = Group {
            folder: at("cpu,cpuacct/shoal/a.1"),
            around: Vec::new(),
            values: Vec::new(),
            later: Vec::new(),
        };
        let parts = per_hierarchy(top.path(), &[own]);
        let bind = |source, target| Part::Bind {
            source: at(source),
            target: at(target),
            is_folder: true,
            read_only: true,
        };
        assert!(parts.contains(&bind("cpu,cpuacct/shoal/a.1", "cpu,cpuacct")));
        assert!(parts.contains(&bind("cpuset", "cpuset")));
        assert!(parts.contains(&Part::Link {
            path: at("cpu"),
            to: "cpu,cpuacct".to_owned()
        }));
    }
}
