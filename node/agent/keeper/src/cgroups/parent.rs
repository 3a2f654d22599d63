//! The parent of the tasks' cgroups in one hierarchy: its settings, its controllers, and how a child is reset for
//! reuse.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::cgroups::cgroupfs::{PROCESSES, write};
use crate::limits;
use crate::sys::procfs;

/// Lists the threads of a v1 cgroup. A single-threaded process joins faster through this file:
/// `cgroup.procs` first blocks the creation and exit of all threads on the host, which takes
/// milliseconds.
const THREADS: &str = "tasks";
/// The file prefixes of the v1 controllers whose cgroups can be reused.
const REUSABLE: [&str; 5] = ["cgroup", "cpu", "cpuacct", "memory", "pids"];

/// The cached state of a parent cgroup.
#[derive(Debug)]
pub(crate) struct Parent {
    /// Detects that another process has removed and recreated the cgroup.
    inode: u64,
    /// The settings that were written to it.
    values: Vec<(String, String)>,
    /// The file through which a single-threaded process joins a child cgroup.
    pub join_file: &'static str,
    /// The prefixes of its file names.
    controllers: BTreeSet<String>,
}

impl Parent {
    /// Inspects a cgroup to which `values` have been written.
    pub fn new(path: &Path, inode: u64, values: &[(String, String)]) -> Parent {
        let files = fs::read_dir(path).into_iter().flatten().flatten();
        let files = files.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        let controllers = files.filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            Some(name.split_once('.')?.0.to_owned())
        });
        Parent {
            inode,
            values: values.to_vec(),
            join_file: match path.join(THREADS).exists() {
                true => THREADS,
                false => PROCESSES,
            },
            controllers: controllers.collect(),
        }
    }

    /// Whether the cgroup still has this inode and these settings.
    pub fn is_current(&self, inode: u64, values: &[(String, String)]) -> bool {
        self.inode == inode && self.values == values
    }

    /// Resets the cgroup of an ended task to the state of a new one, except for its limits. Returns false if it still
    /// has processes, children or counters of that task.
    pub fn reset(&self, cgroup: &Path) -> bool {
        let mut all = self.controllers.iter();
        if self.join_file != THREADS || !all.all(|name| REUSABLE.contains(&name.as_str())) {
            return false;
        }
        // A directory has two links, plus one for each subdirectory.
        let is_leaf = || fs::metadata(cgroup).is_ok_and(|found| found.nlink() <= 2);
        let read = |file: &str| procfs::read_small(&cgroup.join(file));
        let is_empty = || read(THREADS).is_some_and(|threads| threads.is_empty());
        // A process can move between this cgroup and a child during the check.
        let is_unused = is_leaf() && is_empty() && is_leaf();
        let has = |controller: &str| self.controllers.contains(controller);
        let set = |file: &str, value: &str| write(&cgroup.join(file), value).is_ok();
        let peak = || {
            let text = read("memory.max_usage_in_bytes")?;
            text.trim().parse::<u64>().ok()
        };
        let is_zero = |file: &str| {
            read(file).is_some_and(|text| text.lines().all(|line| line.ends_with(" 0")))
        };
        // Periods are counted under a quota, which may have been set after the start. Some kernels lack the file.
        let had_no_quota =
            || read("cpu.stat").is_none_or(|text| text.starts_with("nr_periods 0\n"));
        is_unused
            && (!has("cpu") || (had_no_quota() && set("cpu.shares", "1024")))
            // The reported CPU time never decreases, and older kernels do not reset it.
            && (!has("cpuacct") || (set("cpuacct.usage", "0") && is_zero("cpuacct.stat")))
            && (!has("memory") || peak().is_some_and(|peak| peak <= limits::SPARE_MEMORY_BYTES))
            // A host-wide OOM can kill processes of a task that used little memory.
            && (!has("memory") || is_zero("memory.oom_control"))
            && (!has("pids") || is_zero("pids.events"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cgroup_with_leftover_counters_is_not_reused() {
        let directory = tempfile::tempdir().unwrap();
        let cgroup = directory.path().join("a");
        fs::create_dir(&cgroup).unwrap();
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
            fs::write(directory.path().join(name), fresh).unwrap();
            fs::write(cgroup.join(name), fresh).unwrap();
        }
        let parent = Parent::new(directory.path(), 0, &[]);
        assert!(parent.reset(&cgroup));
        for (name, fresh, used) in files.into_iter().filter(|(_, _, used)| !used.is_empty()) {
            fs::write(cgroup.join(name), used).unwrap();
            assert!(!parent.reset(&cgroup), "{name}");
            fs::write(cgroup.join(name), fresh).unwrap();
        }
        assert!(parent.reset(&cgroup));
    }
}
