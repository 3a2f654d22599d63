//! Gives a container under Docker's rules Docker's `/dev`, mount options and default sysctls.

use std::path::Path;

use rustix::mount::MountAttrFlags;
use shoal_api::TaskSpec;
use shoal_keeper::protocol::{Fixture, Part};

const NO_EXEC: u32 = MountAttrFlags::MOUNT_ATTR_NOEXEC.bits();
const NAME_FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// Adjusts the parts of a container. Those that the agent adds itself have relative targets.
pub(crate) fn adjust(task: &TaskSpec, parts: &mut Vec<Part>) {
    let (is_read_only, mut after_dev) = (task.settings().read_only, 0);
    for (index, part) in parts.iter_mut().enumerate() {
        if let Part::Bind {
            target, read_only, ..
        } = part
        {
            *read_only |= is_read_only && NAME_FILES.contains(&target.as_str());
        } else if let Part::System {
            target,
            options,
            flags,
            ..
        } = part
        {
            match target.as_str() {
                "dev" => (*flags, after_dev) = (*flags & !NO_EXEC, index + 1),
                "dev/shm" => {
                    *flags |= NO_EXEC;
                    options.push(("size".to_owned(), "64m".to_owned()));
                }
                "/dev/shm" => *flags |= NO_EXEC,
                _ => {}
            }
        }
    }
    let queues = Path::new("/proc/sys/fs/mqueue")
        .exists()
        .then(|| Part::System {
            kind: "mqueue".to_owned(),
            target: "dev/mqueue".to_owned(),
            options: Vec::new(),
            flags: super::image::PLAIN.bits() | NO_EXEC,
        });
    // The task's terminal is the first one in its own devpts.
    let console = task.terminal().map(|_| Part::Link {
        path: "dev/console".to_owned(),
        to: "pts/0".to_owned(),
    });
    parts.splice(after_dev..after_dev, queues.into_iter().chain(console));
    adjust_tmpfs(task, parts);
}

fn adjust_tmpfs(task: &TaskSpec, parts: &mut Vec<Part>) {
    let settings = task.settings();
    for mut part in std::mem::take(parts) {
        if let Part::System {
            target,
            options,
            flags,
            ..
        } = &mut part
        {
            if settings.no_exec.contains(&target.as_str()) {
                *flags |= NO_EXEC;
            }
            let mut access = settings.access.iter().filter(|it| it.path.starts_with('/'));
            if access.any(|it| &*it.path == target.as_str() && it.mode.is_none()) {
                // The keeper then copies the mode of the mount point.
                options.retain(|(name, _)| name != "mode");
                parts.push(Part::Folder {
                    path: target.clone(),
                    mode: 0o1777,
                });
            }
        }
        parts.push(part);
    }
}

/// Treats scratch volumes like an image's `VOLUME`: in the writable layer, they have the image's files and survive
/// restarts. One inside another mount stays a mount, because replicas may share the outer one. Returns their paths.
pub(super) fn scratch_in_layer(parts: &mut [Part], sandbox: &Path) -> Vec<String> {
    let prefix = format!("{}/volume-", sandbox.display());
    let (mut outer, mut paths) = (Vec::<String>::new(), Vec::new());
    for part in parts {
        let is_scratch = matches!(&*part, Part::Bind { source, is_folder: true, read_only: false, .. }
            if source.strip_prefix(prefix.as_str()).is_some_and(|it| it.parse::<usize>().is_ok()));
        let (Part::Bind { target, .. } | Part::System { target, .. }) = &*part else {
            continue;
        };
        let path = target.trim_matches('/').to_owned();
        if is_scratch && !outer.iter().any(|it| Path::new(&path).starts_with(it)) {
            paths.push(path.clone());
            *part = Part::Folder { path, mode: 0o755 };
        } else {
            outer.push(path);
        }
    }
    paths
}

/// Lets every user send ICMP echo requests. Only for a container that has its own network namespace.
pub(super) fn unprivileged_ping() -> Option<Fixture> {
    // The kernel refuses the range if the agent itself is in a user namespace.
    let map = std::fs::read_to_string("/proc/self/gid_map").ok()?;
    map.contains(&u32::MAX.to_string())
        .then(|| Fixture::Sysctl {
            name: "net.ipv4.ping_group_range".to_owned(),
            value: format!("0 {}", i32::MAX),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scratch_volumes_outside_other_mounts_move_to_the_layer() {
        let mounts = [
            ("/sandbox/volume-0", "/cache"),
            ("/volumes/volume-1", "/data"),
            ("/sandbox/files-2", "/etc/app"),
            ("/sandbox/volume-3", "/data/own"),
        ];
        let before = mounts.map(|(source, target)| Part::Bind {
            source: source.to_owned(),
            target: target.to_owned(),
            is_folder: true,
            read_only: false,
        });
        let mut parts = before.clone();
        let moved = scratch_in_layer(&mut parts, Path::new("/sandbox"));
        assert_eq!(moved, ["cache"]);
        assert!(matches!(&parts[0], Part::Folder { path, .. } if path == "cache"));
        assert_eq!(parts[1..], before[1..]);
    }
}
