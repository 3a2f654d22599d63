//! The state of tasks that is not checkpointed, and the resources that they hold.

mod exit;
mod hold;
mod kill;
mod runtime;
mod shrink;
mod view;

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{Fence, Reason, Resources, TaskKey, TaskSpec};

use crate::checkpoint::{Record, StoredState, StoredTask};
use crate::io::Io;
use crate::store::Store;

pub(crate) use exit::lost_state;
pub(crate) use hold::{Held, Retries};
pub(crate) use kill::{Kill, Notice};
pub(crate) use runtime::{PostStart, Runtime, Stage};
pub use view::TaskView;

/// A [`Runtime`] for each task in the store, found by indexing.
///
/// # Invariants
/// - `allocated` is the sum of the resources of the tasks that have not ended, and `live` is their number.
#[derive(Debug)]
pub(crate) struct Tasks {
    all: BTreeMap<TaskKey, Runtime>,
    allocated: Resources,
    live: usize,
    /// Forgotten tasks, the oldest first. They are kept only for display.
    completed: VecDeque<TaskView>,
}

impl Index<&TaskKey> for Tasks {
    type Output = Runtime;

    fn index(&self, task: &TaskKey) -> &Runtime {
        &self.all[task]
    }
}

impl IndexMut<&TaskKey> for Tasks {
    fn index_mut(&mut self, task: &TaskKey) -> &mut Runtime {
        self.all.get_mut(task).expect("each task has a runtime")
    }
}

impl Tasks {
    pub fn recovered(state: &StoredState) -> Tasks {
        let all = state.tasks.iter();
        let all = all.map(|(key, it)| (key.clone(), Runtime::recovered(it)));
        Tasks {
            all: all.collect(),
            completed: VecDeque::new(),
            allocated: state.allocated(),
            live: state.tasks.values().filter(|it| !it.is_ended()).count(),
        }
    }

    /// Records a launch, and adds its task without allocating resources.
    pub fn insert(&mut self, store: &mut Store, io: &mut Io, fence: Fence, new: &Arc<Assignment>) {
        let record = Record::Launched {
            fence,
            assignment: Arc::clone(new),
            container: new.container(),
        };
        let runtime = Runtime {
            launched: store.record(io, record),
            hosted: store[&new.key].is_hosted(),
            ..Runtime::default()
        };
        self.all.insert(new.key.clone(), runtime);
        debug_assert_eq!(self.all.len(), store.tasks.len());
    }

    /// Allocates the resources of an accepted launch.
    pub fn allocate(&mut self, io: &mut Io, spec: &TaskSpec) {
        io.counters.launched += 1;
        self.live += 1;
        (self.allocated.add(&spec.resources.taken())).expect("admitted tasks do not overlap");
    }

    /// Frees the resources of a task that is about to end. A rejected launch, which has no update yet, holds none.
    pub fn free(&mut self, task: &StoredTask) {
        if task.latest().is_some() || task.is_hosted() {
            self.live -= 1;
            let resources = task.spec().resources.taken();
            (self.allocated.subtract(&resources)).expect("a live task holds its resources");
        }
    }

    pub fn remove(&mut self, task: &TaskKey) {
        self.all.remove(task);
    }

    pub fn get(&self, task: &TaskKey) -> Option<&Runtime> {
        self.all.get(task)
    }

    /// Changes a task, unless it has been forgotten.
    pub fn update(&mut self, task: &TaskKey, change: impl FnOnce(&mut Runtime)) {
        self.all.get_mut(task).map(change);
    }

    /// Whether a task exists and is in this stage.
    pub fn is_in(&self, task: &TaskKey, stage: Stage) -> bool {
        self.get(task).is_some_and(|it| it.stage == stage)
    }

    /// Whether a task runs, and is not being stopped.
    pub fn is_up(&self, task: &TaskKey) -> bool {
        self.is_in(task, Stage::Running) && self[task].kill.is_none()
    }

    pub fn allocated(&self) -> &Resources {
        &self.allocated
    }

    pub fn live(&self) -> usize {
        self.live
    }

    /// The tasks that have a process of their own, or are about to get one.
    pub fn with_process(&self, store: &Store) -> impl Iterator<Item = &TaskKey> {
        let live = self.all.iter().filter(|(task, own)| match own.stage {
            Stage::Writing | Stage::Recovered | Stage::Requested | Stage::Running => {
                !own.hosted && !store.is_pin(task) && !store.is_default_executor(task)
            }
            Stage::Down | Stage::Dormant | Stage::Ended => false,
        });
        live.map(|(task, _)| task)
    }

    /// Whether a shutdown or a reboot has stopped the task's process, or is stopping it.
    pub fn is_interrupted(&self, store: &Store, task: &TaskKey) -> bool {
        let latest = store[task].latest();
        // While the keeper starts a new process, the update still describes the previous one.
        self[task].stage != Stage::Requested
            && latest.is_some_and(|update| update.reason == Some(Reason::AgentRestarted))
    }

    pub fn lacks_process(&self, store: &Store, task: &TaskKey) -> bool {
        matches!(self[task].stage, Stage::Down | Stage::Dormant)
            || store.is_pin(task)
            || store.is_default_executor(task)
    }
}
