//! Checks cgroups: the version, the controllers, and whether this process may create groups.

use std::fs;
use std::path::Path;

use shoal_agent_shell::runtime::ENABLE_MEMORY_CGROUP;
use shoal_agent_shell::runtime::scope::Scope;
use shoal_host::cgroups::{DISKS, Sharing, controllers, hierarchies};

use super::data::Running;
use super::{Finding, note, ok, some};

/// The controllers that an agent uses to limit tasks.
const WANTED: [&str; 3] = ["cpu", "memory", "pids"];

/// Checks the cgroups of the running node, or else of this process.
pub fn look(running: Option<Running>, findings: &mut Vec<Finding>) {
    let of = running.map_or_else(|| "self".to_owned(), |running| running.pid.to_string());
    let read = |name: &str| fs::read_to_string(format!("/proc/{of}/{name}")).unwrap_or_default();
    let (mounts, groups) = (hierarchies(&read("mountinfo")), read("cgroup"));
    let version = match (
        mounts.iter().any(|mount| mount.unified),
        mounts.iter().any(|mount| !mount.unified),
    ) {
        (true, true) => "versions 1 and 2 side by side",
        (true, false) => "version 2",
        (false, true) => "version 1",
        (false, false) => {
            findings.push(note(
                "cgroups",
                "none are mounted",
                "mount cgroup2 at /sys/fs/cgroup: without it, task limits cannot be enforced",
            ));
            return;
        }
    };
    let (mut writable, mut closed) = (Vec::new(), Vec::new());
    for mount in &mounts {
        let own = mount.folder_of(&groups);
        let controllers = controllers(mount, &own);
        match rustix::fs::access(&own, rustix::fs::Access::WRITE_OK) {
            Ok(()) => writable.extend(controllers),
            Err(_) => closed.extend(controllers),
        }
    }
    writable.sort();
    closed.sort();
    let missing: Vec<&str> = WANTED
        .into_iter()
        .filter(|wanted| !writable.iter().any(|have| have == wanted))
        .collect();
    let disks = Sharing::ALL.map(|way| way.disks(&mounts, Path::new(DISKS)));
    let what = format!(
        "{version}; writable: {}; not writable: {}; disks with weights: {}",
        list(&writable),
        list(&closed),
        list(&disks.concat())
    );
    let is_mounted = |it| {
        controllers(it, &it.place)
            .iter()
            .any(|name| name == "memory")
    };
    let has_memory = mounts.iter().any(is_mounted);
    findings.push(match missing.is_empty() {
        true => ok("cgroups", what),
        false if !has_memory => note("cgroups", what, ENABLE_MEMORY_CGROUP),
        false => note(
            "cgroups",
            what,
            format!(
                "run the agent as root: it needs {} to enforce task limits",
                missing.join(", ")
            ),
        ),
    });
}

/// Checks that an agent under systemd has the scope for its tasks.
pub fn scope(agent: Running) -> Option<Finding> {
    let scope = Scope::of(agent.pid)?;
    Some(match scope.is_populated() {
        true => ok("cgroups", format!("tasks start in {}", scope.name)),
        false => note(
            "cgroups",
            format!(
                "{} is not running, so tasks are outside a delegated cgroup",
                scope.name
            ),
            "look for `scope` in the node's log, fix the cause, and restart the node",
        ),
    })
}

fn list(words: &[String]) -> String {
    match words.is_empty() {
        true => "none".to_owned(),
        false => some(words),
    }
}
