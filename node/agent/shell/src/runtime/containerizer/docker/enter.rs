//! Builds exec requests for containers of the Docker daemon. The settings are read from the container's first
//! process, because only the daemon knows its options and its image.

use std::fs;
use std::path::Path;

use shoal_api::task::Assignment;
use shoal_client::exec::Wanted;
use shoal_host::cgroups;
use shoal_keeper::protocol::{Identity, Seclusion};

use crate::exec::enter::Entry;
use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::exec::{self, variables};
use crate::runtime::isolators::restrictions;

/// The exec request for the container whose first process is `pid`.
///
/// # Errors
/// The task's user has been removed from the host.
pub fn entry(
    task: &Assignment,
    pid: u32,
    context: &AgentContext,
    wanted: Wanted,
) -> Result<Entry, String> {
    let process = Path::new("/proc").join(pid.to_string());
    let status = fs::read_to_string(process.join("status")).unwrap_or_default();
    let folder = fs::read_link(process.join("cwd")).ok();
    let folder = folder.map(|folder| folder.display().to_string());
    let mut environment = variables(pid);
    exec::set_terminal(&mut environment, &wanted);
    let run_as = &context.isolation.run_as;
    let identity = match run_as.identity(task)? {
        None if run_as.own_user(task).is_none() => ids_of(&status),
        // The image may have replaced the default user.
        own @ Some(_) if run_as.default_for(task).is_some() => ids_of(&status).or(own),
        own => own,
    };
    Ok(Entry {
        command: wanted.command,
        environment,
        folder: folder.unwrap_or_else(|| "/".to_owned()),
        task: pid,
        groups: cgroups::groups_of_container(pid),
        identity,
        no_new_privileges: status.lines().any(|line| line == "NoNewPrivs:\t1"),
        limits: context.isolation.process_limits(&task.spec)?,
        seclusion: restrictions::as_running(Seclusion::default(), &status),
        has_terminal: wanted.terminal.is_some(),
        survives_oom_kill: true,
        is_privileged: task.spec.is_privileged(),
        ..Entry::default()
    })
}

/// The ids in a `/proc/PID/status` file. `None` for root.
fn ids_of(status: &str) -> Option<Identity> {
    let numbers = |name: &str| -> Vec<u32> {
        let mut lines = status.lines();
        let line = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let words = line.unwrap_or_default().split_whitespace();
        words.filter_map(|word| word.parse().ok()).collect()
    };
    // The fields are the real, effective, saved and file system ids.
    let identity = Identity {
        uid: *numbers("Uid").get(1)?,
        gid: *numbers("Gid").get(1)?,
        groups: numbers("Groups"),
    };
    (identity.uid != 0).then_some(identity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exec_uses_the_effective_ids_of_the_container() {
        let status = "Name:\tsh\nUid:\t5\t6\t5\t5\nGid:\t7\t8\t7\t7\nGroups:\t8 9 \n";
        let found = ids_of(status).unwrap();
        assert_eq!((found.uid, found.gid, found.groups), (6, 8, vec![8, 9]));
        assert_eq!(
            ids_of("Uid:\t0\t0\t0\t0\nGid:\t0\t0\t0\t0\nGroups:\t \n"),
            None
        );
        assert_eq!(ids_of(""), None);
    }
}
