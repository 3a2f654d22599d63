//! Checks the kernel features that an agent needs, and those that it uses to isolate tasks.

use std::fs;
use std::path::Path;

use rustix::fs::CWD;
use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, MoveMountFlags, OpenTreeFlags, fsopen, move_mount, open_tree};
use rustix::process::{PidfdFlags, getpid, pidfd_open};

use super::{Finding, note, ok, wrong};

/// Kinds of namespaces that isolate a task.
const NAMESPACES: [&str; 6] = ["mnt", "pid", "net", "ipc", "uts", "user"];

/// The oldest supported kernel.
const OLDEST: (u32, u32) = (5, 4);

/// Checks the kernel.
pub fn look(findings: &mut Vec<Finding>) {
    let release = rustix::system::uname()
        .release()
        .to_string_lossy()
        .into_owned();
    findings.push(version(&release));
    findings.push(match pidfd_open(getpid(), PidfdFlags::empty()) {
        Ok(_) => ok("kernel pidfd", format!("works (Linux {release})")),
        Err(error) => wrong(
            "kernel pidfd",
            format!("pidfd_open fails: {error} (Linux {release})"),
            "an agent needs Linux 5.3 or newer, and no filter that forbids the call",
        ),
    });
    findings.push(mount_calls());
    findings.push(namespaces());
    findings.push(feature(
        "kernel seccomp",
        Path::new("/proc/sys/kernel/seccomp/actions_avail").exists(),
        "CONFIG_SECCOMP_FILTER",
    ));
    findings.push(landlock());
    findings.push(feature(
        "kernel overlayfs",
        has_overlayfs(&release),
        "CONFIG_OVERLAY_FS",
    ));
}

/// The kernel loads the module at its first use. A container has no list of modules, but there root can try it.
fn has_overlayfs(release: &str) -> bool {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let modules = read(&format!("/lib/modules/{release}/modules.dep"));
    lists_overlayfs(&read("/proc/filesystems"), &modules)
        || fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC).is_ok()
}

fn lists_overlayfs(filesystems: &str, modules: &str) -> bool {
    filesystems.split_whitespace().any(|word| word == "overlay") || modules.contains("/overlay.ko")
}

fn version(release: &str) -> Finding {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse().ok());
    let found = format!("Linux {release} on {}", std::env::consts::ARCH);
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        // A vendor's kernel can have backports, so only the probes report a fault.
        Some(version) if version < OLDEST => note(
            "kernel version",
            found,
            format!("Shoal supports Linux {}.{} and later", OLDEST.0, OLDEST.1),
        ),
        Some(_) | None => ok("kernel version", found),
    }
}

/// Probes the system calls that mount images and volumes. Their empty arguments make each call fail harmlessly.
fn mount_calls() -> Finding {
    let probes = [
        (
            "open_tree",
            open_tree(CWD, "", OpenTreeFlags::OPEN_TREE_CLOEXEC).err(),
        ),
        (
            "move_mount",
            move_mount(CWD, "", CWD, "", MoveMountFlags::empty()).err(),
        ),
        ("fsopen", fsopen("", FsOpenFlags::FSOPEN_CLOEXEC).err()),
    ];
    let missing = probes
        .iter()
        .filter(|(_, error)| *error == Some(Errno::NOSYS));
    let missing: Vec<&str> = missing.map(|(name, _)| *name).collect();
    match missing.is_empty() {
        true => ok("kernel mounts", "open_tree, move_mount, fsopen"),
        false => note(
            "kernel mounts",
            format!("missing: {}", missing.join(", ")),
            "images, volumes and `namespaces` need Linux 5.2 or later, and no seccomp filter that blocks these calls",
        ),
    }
}

fn feature(check: &str, there: bool, option: &str) -> Finding {
    match there {
        true => ok(check, "there"),
        false => note(
            check,
            "not available",
            format!("task isolation needs a kernel with {option}"),
        ),
    }
}

fn namespaces() -> Finding {
    let missing: Vec<&str> = NAMESPACES
        .into_iter()
        .filter(|kind| !Path::new("/proc/self/ns").join(kind).exists())
        .collect();
    let forbidden = [
        ("/proc/sys/user/max_user_namespaces", "0"),
        ("/proc/sys/kernel/unprivileged_userns_clone", "0"),
    ];
    let closed = forbidden.into_iter().find(|(file, bad)| {
        let value = fs::read_to_string(file);
        value.is_ok_and(|value| value.trim() == *bad)
    });
    match (missing.is_empty(), closed) {
        (false, _) => note(
            "kernel namespaces",
            format!("missing: {}", missing.join(", ")),
            "task isolation needs them",
        ),
        (true, Some((file, _))) => note(
            "kernel namespaces",
            format!(
                "{}; user namespaces are disabled by {file}",
                NAMESPACES.join(", ")
            ),
            "an agent that is not root needs them for isolation",
        ),
        (true, None) => ok("kernel namespaces", NAMESPACES.join(", ")),
    }
}

/// Checks for Landlock. The list of active security modules is conclusive, but needs securityfs.
/// Without it, a kernel symbol shows only that Landlock is built in.
fn landlock() -> Finding {
    if let Ok(active) = fs::read_to_string("/sys/kernel/security/lsm") {
        let there = active.trim().split(',').any(|name| name == "landlock");
        return feature(
            "kernel landlock",
            there,
            "CONFIG_SECURITY_LANDLOCK, in lsm= (Linux 6.2)",
        );
    }
    let symbols = fs::read("/proc/kallsyms").unwrap_or_default();
    let wanted = b"sys_landlock_create_ruleset";
    match symbols.windows(wanted.len()).any(|window| window == wanted) {
        true => ok(
            "kernel landlock",
            "built in; cannot determine whether it is active",
        ),
        false => feature(
            "kernel landlock",
            false,
            "CONFIG_SECURITY_LANDLOCK (Linux 6.2)",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Status;

    #[test]
    fn overlayfs_is_available_if_it_is_loaded_or_installed() {
        assert!(lists_overlayfs("\text4\nnodev\toverlay\n", ""));
        assert!(lists_overlayfs("", "kernel/fs/overlayfs/overlay.ko.xz:\n"));
        assert!(!lists_overlayfs("\text4\n", "kernel/touch-overlay.ko:\n"));
    }

    #[test]
    fn a_kernel_before_5_4_gets_a_note() {
        for (release, status) in [
            ("4.18.0-553.el8.x86_64", Status::Note),
            ("5.3.18", Status::Note),
            ("5.4.0-216-generic", Status::Ok),
            ("5.10.0-35-arm64", Status::Ok),
            ("6.1-rc1", Status::Ok),
        ] {
            assert_eq!(version(release).status, status, "{release}");
        }
    }
}
