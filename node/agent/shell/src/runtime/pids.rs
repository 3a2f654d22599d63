//! The first process of each task.
//!
//! Status updates report it as Mesos' `executor_pid`. It is added when an update is sent or shown, and never written
//! to the checkpoint log, which release 0.1.0 must still be able to open.

use std::collections::BTreeMap;

use shoal_agent::{Agent, KeeperEvent};
use shoal_api::{StatusUpdate, TaskKey};

/// The pids of tasks and executors.
#[derive(Debug, Default)]
pub struct Pids {
    /// Live processes only. The keeper's tasks bound it.
    running: BTreeMap<TaskKey, u32>,
    /// An entry outlives its process, for the terminal update.
    reported: BTreeMap<TaskKey, u32>,
    /// Entries of tasks that the agent has forgotten are removed at this size: twice what the last removal left.
    prune_at: usize,
}

impl Pids {
    pub fn running(&self) -> &BTreeMap<TaskKey, u32> {
        &self.running
    }

    pub fn get(&self, task: &TaskKey) -> Option<u32> {
        self.running.get(task).copied()
    }

    /// Forgets the running processes that an event supersedes, because their pids can be reused.
    pub fn invalidate(&mut self, event: &KeeperEvent) {
        match event {
            KeeperEvent::Lost => {}
            KeeperEvent::Listed(_) => self.running.clear(),
            KeeperEvent::Task(one) => drop(self.running.remove(&one.task)),
        }
    }

    /// Records a process that has started.
    pub fn insert(&mut self, agent: &Agent, task: TaskKey, pid: u32) {
        if self.reported.len() >= self.prune_at {
            self.reported
                .retain(|task, _| agent.process_of(task).is_some());
            self.prune_at = 2 * self.reported.len();
        }
        self.reported.insert(task.clone(), pid);
        self.running.insert(task, pid);
    }

    /// Adds the pid to an update, if the process of its task has started.
    pub fn add_to(&self, agent: &Agent, update: &mut StatusUpdate) {
        let process = agent.process_of(&update.task);
        if let Some(pid) = process.and_then(|process| self.reported.get(&process)) {
            update.source = update.source.with_pid(*pid);
        }
    }
}
