//! Runs commands in the cgroups of a task that shares the agent's namespaces. Other tasks need `exec`.
//!
//! The restrictions are read from the task's first process, because the agent's configuration may have changed since
//! the launch.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{fs, io};

use shoal_host::cgroups;
use shoal_host::process_stat::Stat;
use shoal_keeper::protocol::Identity;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;

use crate::settings::isolation::CGROUP_PARENT;

/// A script that waits for a line on standard input and then executes its arguments.
const WAITING: &str = "read -r word && exec \"$0\" \"$@\" < /dev/null";

/// The cgroups and the `no_new_privs` flag of a running task.
#[derive(Debug, Default)]
pub struct TaskCgroups {
    /// The pid of the task's first process.
    task: u32,
    pub(crate) groups: Vec<PathBuf>,
    pub(crate) no_new_privileges: bool,
}

impl TaskCgroups {
    /// Reads them from the task's first process. Empty if that is unknown.
    pub fn of(pid: Option<u32>) -> TaskCgroups {
        let Some(pid) = pid else {
            return TaskCgroups::default();
        };
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        // A hierarchy can be mounted twice at one path.
        let (mut groups, mut seen) = (cgroups::groups_in(CGROUP_PARENT, pid), BTreeSet::new());
        groups.retain(|group| seen.insert(group.clone()));
        TaskCgroups {
            task: pid,
            groups,
            no_new_privileges: status.lines().any(|line| line == "NoNewPrivs:\t1"),
        }
    }

    fn has_cgroups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Builds a command. `arguments` starts with `argv[0]`.
    pub fn command(
        &self,
        program: &str,
        arguments: &[String],
        folder: &Path,
        user: Option<&Identity>,
    ) -> Command {
        let mut command = Command::new(match self.has_cgroups() {
            true => "/bin/sh",
            false => program,
        });
        command.current_dir(folder);
        match self.has_cgroups() {
            true => command.args(["-c", WAITING]).stdin(Stdio::piped()),
            false => command
                .arg0(arguments.first().map_or("", String::as_str))
                .stdin(Stdio::null()),
        };
        if let Some(user) = user {
            command.uid(user.uid).gid(user.gid);
        }
        if self.has_cgroups() {
            command.arg(program);
        }
        command.args(arguments.iter().skip(1));
        command
    }

    /// Spawns the command, with `no_new_privs` if the task has it.
    ///
    /// # Errors
    /// The process or a thread cannot be created.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        if !self.no_new_privileges {
            return command.spawn();
        }
        let runtime = Handle::current();
        // `no_new_privs` is irreversible and inherited, so a temporary thread sets it.
        let spawned = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, || {
                let _entered = runtime.enter();
                rustix::thread::set_no_new_privs(true)?;
                command.spawn()
            });
            thread.map(std::thread::ScopedJoinHandle::join)
        })?;
        spawned.unwrap_or_else(|_| {
            Err(io::Error::other(
                "the thread that starts the process panicked",
            ))
        })
    }

    /// Moves a spawned command to the task's cgroups, and lets it execute.
    ///
    /// # Errors
    /// The task has exited, or a write fails.
    pub async fn release(&self, child: &mut Child) -> io::Result<()> {
        if let Some(id) = child.id() {
            shoal_keeper::prefer_as_oom_victim(&id.to_string());
            for group in &self.groups {
                fs::write(group.join("cgroup.procs"), id.to_string())?;
            }
            // The cgroups of an exited task may be reused. If the task is alive after the join, its exit kills the
            // command too.
            if self.has_cgroups() && Stat::of(self.task).is_none_or(|stat| !stat.lives) {
                return Err(io::Error::other("the task has ended"));
            }
        }
        match child.stdin.take() {
            Some(mut waiting) => waiting.write_all(b"go\n").await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_command_starts_in_an_exited_task() {
        let group = tempfile::tempdir().unwrap();
        let cgroups = |task| TaskCgroups {
            task,
            groups: vec![group.path().to_owned()],
            no_new_privileges: false,
        };
        for (task, begins) in [(std::process::id(), true), (u32::MAX, false)] {
            let cgroups = cgroups(task);
            let mut command = cgroups.command("true", &[], group.path(), None);
            let mut child = cgroups.spawn(&mut command).unwrap();
            assert_eq!(cgroups.release(&mut child).await.is_ok(), begins);
            // Without the start line, the script fails at the end of its input.
            assert_eq!(child.wait().await.unwrap().success(), begins);
        }
    }
}
