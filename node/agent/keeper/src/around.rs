//! The folders in which control groups stand.
//!
//! What lives here: what such a folder was told, by which file a process enters a group in it, and how a group that a
//! task has left becomes as good as new. What deliberately does not: which groups there are, and whose.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::groups::write;
use crate::{limits, process};

/// The file of a group that lists its processes, and by which they enter it.
pub(crate) const PROCESSES: &str = "cgroup.procs";
/// The same for threads, in version 1. Who has but one enters by it at once. With the other file the kernel first
/// makes sure that nobody on the machine starts or ends a thread meanwhile, which takes milliseconds.
const THREADS: &str = "tasks";
/// What has files in the groups that can be used again, all of version 1.
const RENEWED: [&str; 5] = ["cgroup", "cpu", "cpuacct", "memory", "pids"];

/// A folder in which groups stand.
#[derive(Debug)]
pub(crate) struct Around {
    /// Of its inode: others may have removed the folder, and made another one.
    number: u64,
    /// What it was told.
    values: Vec<(String, String)>,
    /// By which file a process with one thread enters a group in it.
    pub door: &'static str,
    /// What has files in it.
    controllers: BTreeSet<String>,
}

impl Around {
    /// One that was told these values.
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

    /// Whether it is the folder with this inode, and knows these values.
    pub fn knows(&self, number: u64, values: &[(String, String)]) -> bool {
        self.number == number && self.values == values
    }

    /// Gives a group of an ended task what a new one has, its limits apart. False if something of the task is left in
    /// it, or counts for it.
    pub fn renew(&self, group: &Path) -> bool {
        let mut all = self.controllers.iter();
        if self.door != THREADS || !all.all(|name| RENEWED.contains(&name.as_str())) {
            return false;
        }
        // A folder has a link for each one in it, beside its own two.
        let is_whole = || fs::metadata(group).is_ok_and(|found| found.nlink() <= 2);
        let read = |file: &str| process::short(&group.join(file));
        let is_empty = || read(THREADS).is_some_and(|threads| threads.is_empty());
        // Meanwhile somebody may go from this group into one in it, or come from there.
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
        // Counted while there is a quota, which a task may have got later. Not every kernel has them.
        let had_none = || read("cpu.stat").is_none_or(|text| text.starts_with("nr_periods 0\n"));
        is_left
            && (!has("cpu") || (had_none() && set("cpu.shares", "1024")))
            // The kernel never says less time than it has said once, and older ones forget none.
            && (!has("cpuacct") || (set("cpuacct.usage", "0") && is_zero("cpuacct.stat")))
            && (!has("memory") || most().is_some_and(|most| most <= limits::SPARE_MEMORY_BYTES))
            // Where the whole machine has no memory left, a task may lose processes that used little.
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
