//! Stateless operations on cgroups of either version: creation, settings, member processes and removal.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::limits;
use crate::sys::procfs;

/// Lists the processes of a cgroup. A process joins by writing to it.
pub(crate) const PROCESSES: &str = "cgroup.procs";

/// An error, and the path that caused it.
pub(super) type PathError = (PathBuf, io::Error);

/// Creates a cgroup in which any user of a task can read its limits, despite the keeper's umask.
pub(super) fn create_readable(cgroup: &Path) -> io::Result<()> {
    fs::create_dir(cgroup)?;
    fs::set_permissions(cgroup, fs::Permissions::from_mode(0o755))
}

pub(super) fn write_all(cgroup: &Path, values: &[(String, String)]) -> Result<(), PathError> {
    for (file, value) in values {
        let file = cgroup.join(file);
        write(&file, value).map_err(|error| (file, error))?;
    }
    Ok(())
}

pub(crate) fn write(file: &Path, value: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(file)?;
    file.write_all(value.as_bytes())
}

/// Prevents forks while the processes are killed one by one.
pub(super) fn forbid_forks(paths: &[PathBuf]) {
    for cgroup in paths {
        // At most one hierarchy has the pids controller.
        let _other_controller = write(&cgroup.join("pids.max"), "0");
    }
}

fn processes(cgroup: &Path) -> BTreeSet<u32> {
    let text = fs::read_to_string(cgroup.join(PROCESSES)).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// The processes of a cgroup and of all cgroups below it.
pub(crate) fn members(cgroup: &Path) -> BTreeSet<u32> {
    let (mut found, mut open) = (BTreeSet::new(), vec![cgroup.to_owned()]);
    while let Some(cgroup) = open.pop() {
        found.append(&mut processes(&cgroup));
        let entries = fs::read_dir(cgroup).into_iter().flatten().flatten();
        let below = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        open.extend(below.map(|entry| entry.path()));
    }
    found
}

/// Signals all processes of one cgroup. Returns 0 if it reached none.
pub(super) fn send(cgroup: &Path, signal: Signal) -> usize {
    if signal == Signal::KILL && write(&cgroup.join("cgroup.kill"), "1").is_ok() {
        return 1;
    }
    let listed: Vec<u32> = processes(cgroup).into_iter().collect();
    let mut reached = 0;
    for some in listed.chunks(limits::SIGNALLED_AT_ONCE) {
        let watched = some.iter().filter_map(|&number| {
            let watch = pidfd_open(procfs::pid(number)?, PidfdFlags::empty()).ok()?;
            Some((number, watch))
        });
        let watched: Vec<(u32, OwnedFd)> = watched.collect();
        // A pid that was reused before `pidfd_open` is missing from this second list.
        let still = processes(cgroup);
        for (_, watch) in watched.iter().filter(|(number, _)| still.contains(number)) {
            reached += usize::from(pidfd_send_signal(watch, signal).is_ok());
        }
    }
    reached
}

/// Removes the cgroups of a task. Returns false if one remains.
pub(super) fn remove_all(paths: &[PathBuf]) -> bool {
    // `all` would stop at the first failure.
    paths.iter().filter(|cgroup| !remove(cgroup)).count() == 0
}

/// Removes a cgroup and its descendants, and kills their processes. Returns false if it remains.
fn remove(cgroup: &Path) -> bool {
    match fs::remove_dir(cgroup) {
        Ok(()) => return true,
        Err(error) if error.kind() == ErrorKind::NotFound => return true,
        Err(_) => {}
    }
    forbid_forks(&[cgroup.to_owned()]);
    send(cgroup, Signal::KILL);
    for entry in fs::read_dir(cgroup).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove(&entry.path());
        }
    }
    fs::remove_dir(cgroup).is_ok()
}
