//! The parent of the tasks' cgroups in one hierarchy: its settings, its controllers, and how a child is reset for
//! reuse.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::groups::write;
use crate::{limits, process};

/// Lists the processes of a cgroup. A process joins by writing to it.
pub(crate) const PROCESSES: &str = "cgroup.procs";
/// The same for threads, under cgroups v1. A single-threaded process joins faster through this file: `cgroup.procs`
/// first blocks the creation and exit of all threads on the host, which takes milliseconds.
const THREADS: &str = "tasks";
/// The file prefixes of the v1 controllers whose cgroups can be reused.
const RENEWED: [&str; 5] = ["cgroup", "cpu", "cpuacct", "memory", "pids"];

/// The cached state of a parent cgroup.
#[derive(Debug)]
pub(crate) struct Around {
    /// Detects that another process has removed and recreated the cgroup.
    number: u64,
    /// The settings that were written to it.
    values: Vec<(String, String)>,
    /// The file through which a single-threaded process joins a child cgroup.
    pub door: &'static str,
    /// The prefixes of its file names.
    controllers: BTreeSet<String>,
}

impl Around {
    /// Inspects a cgroup to which `values` have been written.
    pub fn new(folder: &Path, number: u64, values: &[(String, String)]) -> Around {
        let files = fs::read_dir(folder).into_iter().flatten().flatten();
        let files = files.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        let controllers = files.filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            Some(name.split_once('.')?.0.to_owned())
        });
        Around {
            number,
            values: values.to_vec(),
            door: match folder.join(THREADS).exists() {
                true => THREADS,
                false => PROCESSES,
            },
            controllers: controllers.collect(),
        }
    }

    /// Whether the cgroup still has this inode and these settings.
    pub fn knows(&self, number: u64, values: &[(String, String)]) -> bool {
        self.number == number && self.values == values
    }

    /// Resets the cgroup of an ended task to the state of a new one, except for its limits. Returns false if it still
    /// has processes, children or counters of that task.
    pub fn renew(&self, group: &Path) -> bool {
        let mut all = self.controllers.iter();
        if self.door != THREADS || !all.all(|name| RENEWED.contains(&name.as_str())) {
            return false;
        }
        // A directory has two links, plus one for each subdirectory.
        let is_whole = || fs::metadata(group).is_ok_and(|found| found.nlink() <= 2);
        let read = |file: &str| process::short(&group.join(file));
        let is_empty = || read(THREADS).is_some_and(|threads| threads.is_empty());
        // A process can move between this cgroup and a child during the check.
        let is_left = is_whole() && is_empty() && is_whole();
        let has = |controller: &str| self.controllers.contains(controller);
        let set = |file: &str, value: &str| write(&group.join(file), value).is_ok();
        let most = || {
            let text = read("memory.max_usage_in_bytes")?;
            text.trim().parse::<u64>().ok()
        };
        let is_zero = |file: &str| {
            read(file).is_some_and(|text| text.lines().all(|line| line.ends_with(" 0")))
        };
        // Periods are counted under a quota, which may have been set after the start. Some kernels lack the file.
        let had_none = || read("cpu.stat").is_none_or(|text| text.starts_with("nr_periods 0\n"));
        is_left
            && (!has("cpu") || (had_none() && set("cpu.shares", "1024")))
            // The reported CPU time never decreases, and older kernels do not reset it.
            && (!has("cpuacct") || (set("cpuacct.usage", "0") && is_zero("cpuacct.stat")))
            && (!has("memory") || most().is_some_and(|most| most <= limits::SPARE_MEMORY_BYTES))
            // A host-wide OOM can kill processes of a task that used little memory.
            && (!has("memory") || is_zero("memory.oom_control"))
            && (!has("pids") || is_zero("pids.events"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_still_counts_for_its_task_is_not_used_again() {
        let place = tempfile::tempdir().unwrap();
        let group = place.path().join("a");
        fs::create_dir(&group).unwrap();
        let files = [
            ("tasks", "", "7\n"),
            ("cpu.shares", "2\n", ""),
            ("cpu.stat", "nr_periods 0\nwait_sum 7\n", "nr_periods 9\n"),
            ("cpuacct.usage", "7\n", ""),
            ("cpuacct.stat", "user 0\nsystem 0\n", "user 10\nsystem 0\n"),
            ("memory.max_usage_in_bytes", "4096\n", "33554432\n"),
            ("memory.oom_control", "oom_kill 0\n", "oom_kill 1\n"),
            ("pids.max", "40\n", ""),
            ("pids.events", "max 0\n", "max 3\n"),
        ];
        for (name, fresh, _) in files {
            fs::write(place.path().join(name), fresh).unwrap();
            fs::write(group.join(name), fresh).unwrap();
        }
        let around = Around::new(place.path(), 0, &[]);
        assert!(around.renew(&group));
        for (name, fresh, used) in files.into_iter().filter(|(_, _, used)| !used.is_empty()) {
            fs::write(group.join(name), used).unwrap();
            assert!(!around.renew(&group), "{name}");
            fs::write(group.join(name), fresh).unwrap();
        }
        assert!(around.renew(&group));
    }
}
