//! Copies of the state of tasks, for display.

use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{ContainerId, StatusUpdate, TaskState};

use crate::checkpoint::StoredTask;
use crate::limits;
use crate::store::Store;
use crate::tasks::Tasks;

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

impl TaskView {
    fn of(stored: &StoredTask, forgotten: bool) -> TaskView {
        let updates = stored.durable.iter().chain(&stored.pending);
        TaskView {
            assignment: Arc::clone(&stored.assignment),
            container: stored.container,
            state: stored.state(),
            updates: updates.cloned().collect(),
            forgotten,
        }
    }
}

impl Tasks {
    /// The stored tasks, and then the completed ones.
    pub fn views(&self, store: &Store) -> Vec<TaskView> {
        let stored = store.tasks.values().map(|it| TaskView::of(it, false));
        stored.chain(self.completed.iter().cloned()).collect()
    }

    /// Keeps a task that is about to be forgotten. At the limit, the oldest is evicted.
    pub fn archive(&mut self, task: &StoredTask) {
        debug_assert!(task.is_ended());
        if self.completed.len() >= limits::COMPLETED_TASKS {
            self.completed.pop_front();
        }
        self.completed.push_back(TaskView::of(task, true));
    }
}
