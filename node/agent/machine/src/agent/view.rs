//! Read-only views of the agent's tasks, for its HTTP API.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::network::Joined;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, ContainerId, Resource, Resources, StatusUpdate, TaskKey, TaskState};

use crate::agent::Agent;
use crate::checkpoint::Standing;
use crate::limits;

/// A copy of a task's state.
#[derive(Clone, Debug)]
pub struct TaskView {
    pub assignment: Arc<Assignment>,
    /// Its sandbox.
    pub container: ContainerId,
    /// Its latest state.
    pub state: TaskState,
    /// The latest update that the ledger has, and those that it lacks; in order.
    pub updates: Vec<StatusUpdate>,
    /// Whether the agent has forgotten it.
    pub forgotten: bool,
}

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

impl TaskView {
    pub(crate) fn of(standing: &Standing, forgotten: bool) -> TaskView {
        let updates = standing.durable.iter().chain(&standing.pending);
        TaskView {
            assignment: Arc::clone(&standing.assignment),
            container: standing.container,
            state: standing.state(),
            updates: updates.cloned().collect(),
            forgotten,
        }
    }
}

impl Agent {
    /// Copies the state of all tasks.
    pub fn view(&self) -> AgentView {
        let held = self.store.tasks.values();
        let held = held.map(|standing| TaskView::of(standing, false));
        let is_at_rest = |it: &&TaskKey| self.tasks.lacks_process(&self.store, it);
        AgentView {
            agent: self.id(),
            at_rest: self.paused.iter().filter(is_at_rest).cloned().collect(),
            tasks: held.chain(self.forgotten.iter().cloned()).collect(),
            lent: self.lending.lent().clone(),
        }
    }

    /// The task or executor whose process does the work of a task; `None` if the task is forgotten.
    pub fn process_of(&self, task: &TaskKey) -> Option<TaskKey> {
        Some(self.store.get(task)?.assignment.process())
    }

    /// Keeps a completed task for display. At the limit, the oldest is evicted.
    pub(crate) fn remember(&mut self, view: TaskView) {
        if self.forgotten.len() >= limits::FORGOTTEN {
            self.forgotten.pop_front();
        }
        self.forgotten.push_back(view);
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
