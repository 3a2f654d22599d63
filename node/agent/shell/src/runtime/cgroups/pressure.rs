//! Counts the memory pressure events of tasks under cgroups v1.
//!
//! The kernel notifies only registered listeners, so a count begins at the start of the task or of the agent,
//! whichever is later.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::event::{EventfdFlags, eventfd};
use shoal_api::TaskKey;
use shoal_host::cgroups::{self, Hierarchy};
use shoal_host::descriptors;

use crate::limits;
use crate::runtime::running::Running;
use crate::settings::isolation::CGROUP_PARENT;

/// From ordinary reclaim to an imminent OOM kill. Source: the kernel's `memory.pressure_level`.
const LEVELS: [&str; 3] = ["low", "medium", "critical"];

/// The pressure counters of running tasks.
#[derive(Debug)]
pub struct Pressures {
    /// The v1 memory hierarchy, if it is mounted.
    memory: Option<Hierarchy>,
    /// At most [`limits::PRESSURES`]. A task without a cgroup has no levels.
    tasks: BTreeMap<TaskKey, Vec<Level>>,
}

#[derive(Debug)]
struct Level {
    /// An eventfd that the kernel increments.
    counter: OwnedFd,
    /// The sum of the values read so far.
    count: u64,
}

impl Pressures {
    pub fn new() -> Pressures {
        let mut mounted = cgroups::mounted().into_iter();
        Pressures {
            memory: mounted.find(|mount| mount.has("memory")),
            tasks: BTreeMap::new(),
        }
    }

    pub fn is_listening(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Registers listeners for these tasks, and drops all others.
    pub fn poll(&mut self, running: &[Running]) {
        let Some(memory) = &self.memory else {
            return;
        };
        // A restarted task gets new cgroups.
        let run = running.iter().filter(|one| one.pid.is_some());
        let run: BTreeSet<&TaskKey> = run.map(|one| &one.task.key).collect();
        self.tasks.retain(|task, _| run.contains(task));
        // Leave most descriptors for connections.
        let most = limits::PRESSURES.min(descriptors::limit() / (4 * LEVELS.len()));
        for Running { task, pid, .. } in running {
            let Some(pid) = pid.filter(|_| self.tasks.len() < most) else {
                continue;
            };
            if !self.tasks.contains_key(&task.key) {
                let groups = fs::read_to_string(format!("/proc/{pid}/cgroup"));
                let cgroup = memory.folder_of(&groups.unwrap_or_default());
                let levels = match cgroups::is_in(CGROUP_PARENT, &cgroup) {
                    true => listen(&cgroup).unwrap_or_default(),
                    false => Vec::new(),
                };
                self.tasks.insert(task.key.clone(), levels);
            }
        }
    }

    /// A task's event count for each level. `None` if it is not monitored.
    pub fn of(&mut self, task: &TaskKey) -> Option<[u64; 3]> {
        let levels = self.tasks.get_mut(task)?;
        let counts: Vec<u64> = levels.iter_mut().map(Level::read).collect();
        counts.try_into().ok()
    }
}

impl Level {
    fn read(&mut self) -> u64 {
        let mut bytes = [0; 8];
        // The read fails if no event has occurred since the last one.
        if let Ok(8) = rustix::io::read(&self.counter, &mut bytes) {
            self.count += u64::from_ne_bytes(bytes);
        }
        self.count
    }
}

/// Source: the kernel's documentation of the memory controller, version 1.
fn listen(group: &Path) -> io::Result<Vec<Level>> {
    let pressure = File::open(group.join("memory.pressure_level"))?;
    let levels = LEVELS.iter().map(|level| {
        let counter = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let request = format!("{} {} {level}", counter.as_raw_fd(), pressure.as_raw_fd());
        fs::write(group.join("cgroup.event_control"), request)?;
        Ok(Level { counter, count: 0 })
    });
    levels.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::ContainerId;

    use super::*;
    use crate::runtime::sample;

    #[test]
    fn pressure_events_accumulate() {
        let flags = EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK;
        let level = || Level {
            counter: eventfd(0, flags).unwrap(),
            count: 0,
        };
        let key = sample::assignment(None, &[]).key;
        let mut pressures = Pressures {
            memory: cgroups::hierarchies("1 1 0:1 / /nowhere rw - cgroup x rw,memory").pop(),
            tasks: BTreeMap::from([(key.clone(), vec![level(), level(), level()])]),
        };
        assert_eq!(pressures.of(&key), Some([0, 0, 0]));
        for _ in 0..2 {
            let counter = &pressures.tasks[&key][1].counter;
            rustix::io::write(counter, &3_u64.to_ne_bytes()).unwrap();
            pressures.of(&key);
        }
        assert_eq!(pressures.of(&key), Some([0, 6, 0]));
        pressures.poll(&[]);
        assert!(!pressures.is_listening() && pressures.of(&key).is_none());
        // A task without its own cgroup is examined once, and has no counters.
        let own = Running {
            task: Arc::new(sample::assignment(None, &[])),
            container: ContainerId(1),
            holds: None,
            pid: Some(std::process::id()),
        };
        pressures.poll(&[own]);
        assert!(pressures.is_listening() && pressures.of(&key).is_none());
    }
}
