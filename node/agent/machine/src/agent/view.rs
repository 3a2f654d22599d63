//! Read-only views of the agent's tasks, for its HTTP API.

use std::time::Duration;

use shoal_api::network::Joined;
use shoal_api::{AgentId, Resource, Resources, TaskKey};

use crate::agent::Agent;
use crate::tasks::TaskView;

/// A copy of the agent's state.
#[derive(Clone, Debug)]
pub struct AgentView {
    /// Its id, once the ledger gave it one.
    pub agent: Option<AgentId>,
    /// Tasks in order of key, then those that are forgotten, the oldest first.
    pub tasks: Vec<TaskView>,
    /// The estimate of revocable resources.
    pub lent: Resources,
    /// The tasks that are paused and have no process.
    pub at_rest: Vec<TaskKey>,
}

impl Agent {
    /// Copies the state of all tasks.
    pub fn view(&self) -> AgentView {
        let is_at_rest = |it: &&TaskKey| self.tasks.lacks_process(&self.store, it);
        AgentView {
            agent: self.id(),
            at_rest: self.paused.iter().filter(is_at_rest).cloned().collect(),
            tasks: self.tasks.views(&self.store),
            lent: self.lending.lent().clone(),
        }
    }

    /// The task or executor whose process does the work of a task; `None` if the task is forgotten.
    pub fn process_of(&self, task: &TaskKey) -> Option<TaskKey> {
        Some(self.store.get(task)?.assignment.process())
    }

    /// A task's container networks, with its addresses in them.
    pub fn networks_of(&self, task: &TaskKey) -> &[Joined] {
        let runtime = self.tasks.get(task);
        runtime.map_or(&[], |runtime| &runtime.networks)
    }

    /// The rest of the grace period of a task that is being killed.
    pub fn grace_left(&self, task: &TaskKey) -> Duration {
        let kill = self.tasks.get(task).and_then(|runtime| runtime.kill);
        kill.map_or(Duration::ZERO, |kill| kill.deadline.since(self.io.now))
    }

    /// Whether a task has revocable CPUs.
    pub fn borrows_cpus(&self, task: &TaskKey) -> bool {
        self.store.get(task).is_some_and(|standing| {
            let resources = &standing.spec().resources;
            resources.named("cpus").any(Resource::is_revocable)
        })
    }
}
