//! Keeps `memory.low` of the tasks' parent cgroup at the sum of its children.
//!
//! Under cgroups v2 a cgroup is protected from reclaim only as far as its parent is. `max` on the parent would not do:
//! with the mount option `memory_recursiveprot`, tasks would also be protected beyond their requests.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::cgroups::cgroupfs;
use crate::limits;
use crate::sys::procfs;

const LOW: &str = "memory.low";

/// Batches updates of the parents: each update reads one file per task.
#[derive(Debug, Default)]
pub(crate) struct Protection {
    due: Option<Instant>,
}

impl Protection {
    /// Records that a cgroup was created or removed.
    pub fn changed(&mut self) {
        let due = Instant::now() + limits::PROTECTION_DELAY;
        self.due.get_or_insert(due);
    }

    /// Updates the parents if that is due at `now`.
    pub fn tick(&mut self, now: Instant, parents: &BTreeSet<PathBuf>) {
        if self.due.take_if(|due| *due <= now).is_some() {
            parents.iter().for_each(|parent| protect_children(parent));
        }
    }

    /// When [`Protection::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.due
    }
}

/// Sets `memory.low` of a cgroup to the sum of its children, which may belong to several agents. Does nothing under
/// cgroups v1.
pub fn protect_children(parent: &Path) {
    let file = parent.join(LOW);
    if !file.exists() {
        return;
    }
    let children = fs::read_dir(parent).into_iter().flatten().flatten();
    let lows = children.filter_map(|child| procfs::read_small(&child.path().join(LOW)));
    let lows = lows.filter_map(|low| low.trim().parse().ok());
    let sum = lows.fold(0, u64::saturating_add);
    // Another keeper may have removed the empty parent.
    let _removed = cgroupfs::write(&file, &sum.to_string());
}
