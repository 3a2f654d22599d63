//! Finds and signals the processes of a node or a task.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use shoal_host::process_stat::Stat;

use crate::limits;

/// One process. The start time distinguishes it from a later process with the same pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Process {
    pub pid: u32,
    started: u64,
}

impl Process {
    pub fn of(pid: u32) -> Option<Process> {
        let started = Stat::of(pid).filter(|stat| stat.lives)?.started;
        Some(Process { pid, started })
    }

    pub fn is_alive(self) -> bool {
        Process::of(self.pid) == Some(self)
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(self, signal: Signal) -> Result<(), String> {
        let pid = Pid::from_raw(self.pid.cast_signed()).filter(|_| self.is_alive());
        match pid.map(|pid| kill_process(pid, signal)) {
            None | Some(Ok(()) | Err(rustix::io::Errno::SRCH)) => Ok(()),
            Some(Err(error)) => Err(format!("cannot signal process {}: {error}", self.pid)),
        }
    }
}

/// A running task.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    pub(crate) id: String,
    pub(crate) leader: Process,
    pub(crate) cgroups: Vec<PathBuf>,
    pub(crate) sandbox: PathBuf,
}

impl Task {
    /// The task with this first process. `None` if the process has exited.
    pub fn new(id: &str, pid: u32, cgroups: Vec<PathBuf>, sandbox: PathBuf) -> Option<Task> {
        Some(Task {
            id: id.to_owned(),
            leader: Process::of(pid)?,
            cgroups,
            sandbox,
        })
    }

    /// Signals all processes of the task. Does nothing once its first process has exited, because
    /// another task may have reused its cgroups.
    pub(crate) fn signal(&self, signal: Signal) -> Result<(), String> {
        let (mut signalled, mut outcome) = (BTreeSet::new(), Ok(()));
        for _ in 0..limits::SIGNAL_PASSES {
            let members = self.members();
            let new: Vec<Process> = members.difference(&signalled).copied().collect();
            if new.is_empty() || !self.leader.is_alive() {
                break;
            }
            for process in new {
                outcome = outcome.and(process.signal(signal));
                signalled.insert(process);
            }
        }
        outcome
    }

    /// The processes in its cgroups. Without cgroups, the session of its first process and their descendants.
    pub(crate) fn members(&self) -> BTreeSet<Process> {
        let mut pids = BTreeSet::from([self.leader.pid]);
        if let Some(cgroup) = self.cgroups.first() {
            let listed = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
            pids.extend(listed.lines().filter_map(|pid| pid.parse::<u32>().ok()));
        } else {
            let all = all_processes();
            loop {
                let is_member =
                    |stat: &Stat| stat.session == self.leader.pid || pids.contains(&stat.parent);
                let found = all
                    .iter()
                    .filter(|(pid, stat)| !pids.contains(pid) && is_member(stat));
                let found: Vec<u32> = found.map(|(pid, _)| *pid).collect();
                if found.is_empty() {
                    break;
                }
                pids.extend(found);
            }
        }
        pids.into_iter().filter_map(Process::of).collect()
    }
}

fn all_processes() -> BTreeMap<u32, Stat> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(|pid| Some((pid, Stat::of(pid)?))).collect()
}
