//! Processes as the kernel shows them: signals, and who still lives in a folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::wait::{check, seconds, until};

/// A process id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(pub i32);

impl ProcessId {
    /// Sends a signal; panics if there is no such process. After STOP it waits, because threads can run on for a while.
    pub fn signal(self, signal: Signal) {
        let pid = Pid::from_raw(self.0).expect("a pid is not zero");
        kill_process(pid, signal).unwrap_or_else(|why| panic!("pid {}: {why}", self.0));
        if signal == Signal::STOP {
            until("all threads have stopped", seconds(30), || {
                self.is_stopped()
            });
        }
    }

    /// Succeeds if all its threads are stopped.
    pub fn is_stopped(self) -> Result<(), String> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.0));
        let threads = threads.into_iter().flatten().flatten();
        let mut stats = threads.flat_map(|thread| fs::read_to_string(thread.path().join("stat")));
        let running = stats.find(|stat| !stat.contains(") T ") && !stat.contains(") Z "));
        running.map_or(Ok(()), Err)
    }

    /// Sends a signal to a process that may have exited already.
    pub fn signal_if_alive(self, signal: Signal) {
        let pid = Pid::from_raw(self.0).expect("a pid is not zero");
        let _exited = kill_process(pid, signal);
    }

    /// The directories of the cgroups that a keeper has created for this process.
    fn task_cgroups(self) -> Vec<PathBuf> {
        let read = |process: &str| fs::read_to_string(format!("/proc/{process}/cgroup"));
        let [all, inherited] = [&self.0.to_string(), "self"].map(|it| read(it).unwrap_or_default());
        let directories = all.lines().filter_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            (path.contains("/shoal/") && !inherited.contains(line))
                .then(|| format!("/sys/fs/cgroup/{controllers}{path}").into())
        });
        directories.collect()
    }

    /// Whether the kernel has a live process, no zombie, under this id.
    pub fn lives(self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.0)).unwrap_or_default();
        let state = stat
            .rsplit(") ")
            .next()
            .and_then(|rest| rest.chars().next());
        state.is_some_and(|state| !['Z', 'X'].contains(&state))
    }
}

/// Stops every process in a folder and waits until all have exited.
pub fn stop_all_in(folder: &Path) {
    until("no process is left", seconds(60), || {
        let left = signal_all_in(folder);
        check(left.is_empty(), || format!("still running: {left:?}"))
    });
}

/// Kills every process in a directory and removes the cgroups of its tasks, as a power cut does.
pub fn power_off(directory: &Path) {
    let mut cgroups = BTreeSet::new();
    until("no process is left", seconds(60), || {
        let left = in_folder(directory);
        cgroups.extend(left.iter().flat_map(|(process, _)| process.task_cgroups()));
        for (process, _) in &left {
            process.signal_if_alive(Signal::KILL);
        }
        check(left.is_empty(), || format!("still running: {left:?}"))
    });
    until("no cgroup is left", seconds(60), || {
        cgroups.retain(|cgroup| fs::remove_dir(cgroup).is_err() && cgroup.exists());
        check(cgroups.is_empty(), || format!("still in use: {cgroups:?}"))
    });
}

/// Sends SIGTERM to the keepers in a folder and SIGKILL to all other processes, and returns them all.
///
/// A keeper removes the cgroups of its tasks when it exits. After SIGKILL only the next keeper of the
/// same data directory would remove them, and a finished test starts none.
fn signal_all_in(folder: &Path) -> Vec<(ProcessId, String)> {
    let found = in_folder(folder);
    for (process, command) in &found {
        let is_keeper = command.contains(" keeper --dir");
        process.signal_if_alive(if is_keeper {
            Signal::TERM
        } else {
            Signal::KILL
        });
    }
    found
}

/// Ends all who live in the folder of a test that failed, and keeps it to be looked at.
pub fn leave_behind(folder: &mut TempDir) {
    signal_all_in(folder.path());
    eprintln!("the nodes' folder is kept: {}", folder.path().display());
    folder.disable_cleanup(true);
}

/// Every live process that works in the folder or was started with its path: nodes, keepers, tasks.
pub fn in_folder(folder: &Path) -> Vec<(ProcessId, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").expect("/proc is there").flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        // A process may end between two looks; then it has no command line, and is of no interest.
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        let place = fs::read_link(entry.path().join("cwd")).unwrap_or_else(|_| PathBuf::new());
        let named = line.contains(&*folder.to_string_lossy());
        if (place.starts_with(folder) || named) && ProcessId(pid).lives() {
            found.push((ProcessId(pid), line));
        }
    }
    found
}
