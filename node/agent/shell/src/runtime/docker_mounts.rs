//! Gives a container under Docker's rules Docker's `/dev`, mount options and default sysctls.

use std::path::Path;

use rustix::mount::MountAttrFlags;
use shoal_api::TaskSpec;
use shoal_keeper::protocol::{Fixture, Part};

const NO_EXEC: u32 = MountAttrFlags::MOUNT_ATTR_NOEXEC.bits();
const NAME_FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// Adjusts the parts of a container. Those that the agent adds itself have relative targets.
pub(super) fn adjust(task: &TaskSpec, parts: &mut Vec<Part>) {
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
    let plain = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    let queues = Path::new("/proc/sys/fs/mqueue")
        .exists()
        .then(|| Part::System {
            kind: "mqueue".to_owned(),
            target: "dev/mqueue".to_owned(),
            options: Vec::new(),
            flags: plain.bits() | NO_EXEC,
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
