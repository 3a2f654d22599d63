//! Keeps name resolution working in running tasks when the host's files change.
//!
//! It updates each private `resolv.conf`. It also restores the mounts of tasks without an image: when a file is replaced
//! on the host, the kernel detaches the mounts on it in all other namespaces. Source: mount_namespaces(7).
//!
//! If the host's file is a symbolic link, as with systemd-resolved and resolvconf, the mount covers the link itself. A
//! replacement of the link's target then has no effect on the task.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::mount::{self, MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use shoal_api::ContainerId;
use shoal_api::task::Assignment;
use shoal_network::{Place, RESOLV_CONF, UPSTREAM_FILE, with_dns_settings};

use super::resolv_conf;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::docker;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::running::Running;
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::sandbox::private;

/// Follows the host's files for all tasks of an agent.
#[derive(Debug)]
pub struct NameWatch {
    sandboxes: Sandboxes,
    context: AgentContext,
    /// The host's `resolv.conf` and that of systemd-resolved, at the last check.
    host: [String; 2],
    /// The result of the last check of each running process, with its network if it has its own.
    checked: BTreeMap<(ContainerId, u32), io::Result<Option<Place>>>,
}

impl NameWatch {
    pub fn new(launcher: &Launcher) -> NameWatch {
        NameWatch {
            sandboxes: launcher.sandboxes.clone(),
            context: launcher.context.clone(),
            host: Default::default(),
            checked: BTreeMap::new(),
        }
    }

    /// Whether a task has its own name resolution files.
    pub fn concerns(&self, task: &Assignment) -> bool {
        (task.spec.image().is_some() || task.needs_network_namespace())
            && docker::of(&self.context, task).is_none()
    }

    /// Whether [`NameWatch::check`] has nothing to do. Tasks without an image can lose their mounts at any time. It blocks.
    pub fn is_current(&self, running: &[Running]) -> bool {
        let is_done = |one: &Running| {
            one.pid.is_none_or(|pid| {
                let last = self.checked.get(&(one.container, pid));
                one.task.spec.image().is_some() && last.is_some_and(Result::is_ok)
            })
        };
        running.iter().all(is_done) && self.host == host_files()
    }

    /// Updates the files of the running tasks that it concerns. The next call retries a failure. It blocks.
    pub fn check(&mut self, running: &[Running]) {
        let host = host_files();
        let mut before = std::mem::take(&mut self.checked);
        if host != self.host {
            self.host = host;
            before.clear();
        }
        for one in running {
            let (task, Some(pid)) = (&one.task, one.pid) else {
                continue;
            };
            let sandbox = self.sandboxes.of_running(one);
            let last = before.remove(&(one.container, pid));
            let was_reported = matches!(last, Some(Err(_)));
            let current = last.filter(Result::is_ok);
            let mut result = current.unwrap_or_else(|| self.update(task, &sandbox));
            if let (Ok(Some(place)), None) = (&result, task.spec.image()) {
                result = restore_mounts(place, pid, &sandbox).and(result);
            }
            // The files of a task that has just exited may be gone.
            if let Err(error) = &result
                && !was_reported
                && error.kind() != io::ErrorKind::NotFound
            {
                let hint = "restart the task if it cannot resolve names";
                tracing::warn!(task = %task.key, %error, hint, "cannot update the name resolution files of a task");
            }
            self.checked.insert((one.container, pid), result);
        }
    }

    fn update(&self, task: &Assignment, sandbox: &Path) -> io::Result<Option<Place>> {
        let place = self.context.networks.refresh(&task.key);
        let place = place.map_err(io::Error::other)?;
        let mut files = place.iter().flat_map(|place| &place.files);
        let text = match files.find(|file| file.path == RESOLV_CONF) {
            Some(file) => &file.text,
            None if task.needs_network_namespace() => return Ok(None),
            None => &self.host[0],
        };
        let pinned = private_copy(sandbox, RESOLV_CONF)?;
        let path = format!("/proc/self/fd/{}", pinned.as_raw_fd());
        // A task that holds a lease on the file must not block the agent.
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(openat(CWD, path, flags, Mode::empty())?);
        resolv_conf::update(
            &file,
            &with_dns_settings(text, &task.spec),
            task.spec.image().is_some(),
        )?;
        Ok(place)
    }
}

fn host_files() -> [String; 2] {
    let files = [RESOLV_CONF, UPSTREAM_FILE].map(|path| fs::read(path).unwrap_or_default());
    files.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Pins the task's copy of a file in `/etc`. The task owns its sandbox, and may have put anything in its place.
fn private_copy(sandbox: &Path, path: &str) -> io::Result<File> {
    let (flags, mode) = (
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    );
    let directory = File::from(openat(CWD, sandbox.join(private::DIRECTORY), flags, mode)?);
    let name = Path::new(path).file_name().unwrap_or_default();
    let file = File::from(openat(&directory, name, flags, mode)?);
    let (parent, found) = (directory.metadata()?, file.metadata()?);
    let is_protected =
        parent.uid() == rustix::process::geteuid().as_raw() && parent.mode() & 0o022 == 0;
    match is_protected && found.is_file() && found.nlink() == 1 {
        true => Ok(file),
        false => Err(io::Error::other(format!(
            "the task has replaced its copy of {path}"
        ))),
    }
}

fn is_same(one: io::Result<Metadata>, other: io::Result<Metadata>) -> io::Result<bool> {
    let (one, other) = (one?, other?);
    Ok((one.dev(), one.ino()) == (other.dev(), other.ino()))
}

/// Mounts the task's copy wherever the process sees the host's file or link.
fn restore_mounts(place: &Place, pid: u32, sandbox: &Path) -> io::Result<()> {
    for path in place.files.iter().map(|file| file.path) {
        let seen = fs::symlink_metadata(format!("/proc/{pid}/root{path}"));
        if !is_same(seen, fs::symlink_metadata(path)).unwrap_or(false) {
            continue;
        }
        // The process id may have been reused.
        let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
        let network = fs::metadata(format!("/proc/{pid}/ns/net"));
        if is_same(network, fs::metadata(&place.network.space))?
            && !is_same(namespace.metadata(), fs::metadata("/proc/self/ns/mnt"))?
        {
            mount_in(namespace, &private_copy(sandbox, path)?, path)?;
        }
    }
    Ok(())
}

/// Mounts a file read-only in another mount namespace. A thread of its own does so, because it stays there.
fn mount_in(namespace: File, source: &File, target: &'static str) -> io::Result<()> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    let (tree, host) = (
        mount::open_tree(source, "", flags)?,
        fs::symlink_metadata(target),
    );
    let thread = std::thread::Builder::new().spawn(move || {
        #[expect(deprecated, reason = "only unsharing the descriptor table is unsound")]
        rustix::thread::unshare(UnshareFlags::FS)?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Mount))?;
        // After a `chroot`, the root of the process is not that of its namespace.
        if is_same(host, fs::symlink_metadata(target))? {
            mount::move_mount(
                &tree,
                "",
                CWD,
                target,
                MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
            )?;
            mount::mount_change(target, MountPropagationFlags::PRIVATE)?;
            mount::mount_remount(
                target,
                MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID,
                "",
            )?;
        }
        Ok(())
    })?;
    let done = thread.join();
    done.unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_is_not_a_private_copy() {
        let (sandbox, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let own = sandbox.path().join(private::DIRECTORY);
        private::create_dir(&own, 0o755).unwrap();
        fs::write(own.join("plain"), "").unwrap();
        fs::write(other.path().join("file"), "").unwrap();
        fs::hard_link(other.path().join("file"), own.join("hard")).unwrap();
        symlink("plain", own.join("soft")).unwrap();
        let found =
            ["plain", "hard", "soft"].map(|name| private_copy(sandbox.path(), name).is_ok());
        assert_eq!(found, [true, false, false]);
        symlink(&own, other.path().join(private::DIRECTORY)).unwrap();
        assert!(private_copy(other.path(), "plain").is_err());
    }
}
