//! How often the kernel had trouble to find memory for a task: groups of version 1 tell who listens, and only while it
//! does. So the agent counts from when it finds a task, at its start or at the task's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::event::{EventfdFlags, eventfd};
use shoal_api::TaskKey;
use shoal_host::cgroups::{self, Hierarchy};
use shoal_host::descriptors;

use super::storage::Running;
use crate::limits;
use crate::settings::isolation::CGROUP_PARENT;

/// From where it takes some work to where tasks are about to be ended. Source: the kernel's `memory.pressure_level`.
const LEVELS: [&str; 3] = ["low", "medium", "critical"];

/// What is heard of the tasks that run.
#[derive(Debug)]
pub struct Pressures {
    /// Where the groups are, if this machine has such.
    memory: Option<Hierarchy>,
    /// At most [`limits::PRESSURES`]; nothing of a task without a group.
    tasks: BTreeMap<TaskKey, Vec<Level>>,
}

#[derive(Debug)]
struct Level {
    /// The kernel adds one each time.
    counter: OwnedFd,
    /// What was read from there so far.
    count: u64,
}

impl Pressures {
    /// Of this machine.
    pub fn new() -> Pressures {
        let mut mounted = cgroups::mounted().into_iter();
        Pressures {
            memory: mounted.find(|mount| mount.has("memory")),
            tasks: BTreeMap::new(),
        }
    }

    /// Whether it listens for some task.
    pub fn is_listening(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Listens for these tasks, and for no others any more.
    pub fn look(&mut self, running: &[Running]) {
        let Some(memory) = &self.memory else {
            return;
        };
        // One that is started again has other groups.
        let run = running.iter().filter(|one| one.pid.is_some());
        let run: BTreeSet<&TaskKey> = run.map(|one| &one.task.key).collect();
        self.tasks.retain(|task, _| run.contains(task));
        // Most of the descriptors are for who calls.
        let most = limits::PRESSURES.min(descriptors::limit() / (4 * LEVELS.len()));
        for Running { task, pid, .. } in running {
            let Some(pid) = pid.filter(|_| self.tasks.len() < most) else {
                continue;
            };
            if !self.tasks.contains_key(&task.key) {
                let groups = fs::read_to_string(format!("/proc/{pid}/cgroup"));
                let folder = memory.folder_of(&groups.unwrap_or_default());
                let levels = match cgroups::is_in(CGROUP_PARENT, &folder) {
                    true => listen(&folder).unwrap_or_default(),
                    false => Vec::new(),
                };
                self.tasks.insert(task.key.clone(), levels);
            }
        }
    }

    /// How often it was so for a task, by level; none if nobody tells.
    pub fn of(&mut self, task: &TaskKey) -> Option<[u64; 3]> {
        let levels = self.tasks.get_mut(task)?;
        let counts: Vec<u64> = levels.iter_mut().map(Level::read).collect();
        counts.try_into().ok()
    }
}

impl Level {
    fn read(&mut self) -> u64 {
        let mut bytes = [0; 8];
        // It has nothing to read if nothing has happened since.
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
        let wish = format!("{} {} {level}", counter.as_raw_fd(), pressure.as_raw_fd());
        fs::write(group.join("cgroup.event_control"), wish)?;
        Ok(Level { counter, count: 0 })
    });
    levels.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::ContainerId;

    use super::super::sample;
    use super::*;

    #[test]
    fn what_the_kernel_counts_is_added_up() {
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
        pressures.look(&[]);
        assert!(!pressures.is_listening() && pressures.of(&key).is_none());
        // One without a group of its own is asked once, and says nothing.
        let own = Running {
            task: Arc::new(sample::assignment(None, &[])),
            container: ContainerId(1),
            holds: None,
            pid: Some(std::process::id()),
        };
        pressures.look(&[own]);
        assert!(pressures.is_listening() && pressures.of(&key).is_none());
    }
}
