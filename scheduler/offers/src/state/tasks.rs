//! The table of tasks and executors.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::task::Assignment;
use shoal_api::{AgentId, ExecutorId, FrameworkId, LaunchIndex, TaskId, TaskKey, Timestamp};
use shoal_ledger::{Sealed, Snapshot, SnapshotError, Sorted, Table};

use crate::limits;
use crate::model::{CompletedTask, Context, Effect, KillOrder, TaskRow, notices};
use crate::state::counters::IdCounters;
use crate::state::section::{COMPLETED_TASKS, TASKS, VERSION};

/// Tasks and executors from their launch until their completion, and recently completed tasks.
///
/// # Invariants
/// - a row is stored under its assignment's key, and a key is inserted once;
/// - a terminal task stays terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tasks {
    rows: Table<TaskKey, TaskRow>,
    completed: Table<u64, CompletedTask>,
    index: Index,
}

impl Deref for Tasks {
    type Target = Table<TaskKey, TaskRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Tasks {
    pub(super) fn new() -> Tasks {
        Tasks {
            rows: Table::new(TASKS),
            completed: Table::new(COMPLETED_TASKS),
            index: Index::default(),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Tasks, SnapshotError> {
        let rows = Table::read(TASKS, VERSION, snapshot)?;
        Ok(Tasks {
            index: Index::of(&rows),
            rows,
            completed: Table::read(COMPLETED_TASKS, VERSION, snapshot)?,
        })
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.index == Index::of(&self.rows)
    }

    pub(crate) fn completed(&self) -> &Table<u64, CompletedTask> {
        &self.completed
    }

    /// An agent's tasks and executors, in launch order.
    pub(crate) fn on_agent(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        let tasks = self.index.by_agent.get(&agent);
        let launched = tasks.into_iter().flat_map(|tasks| tasks.iter());
        launched.map(|task| TaskRef {
            key: task.key(),
            row: self.rows.get(task.key()).expect("indexed tasks exist"),
        })
    }

    /// An agent's non-terminal tasks and executors.
    pub(crate) fn live_on(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        self.on_agent(agent).filter(|task| task.row.holds())
    }

    pub(crate) fn live_keys_on(&self, agent: AgentId) -> Vec<TaskKey> {
        self.live_on(agent).map(|task| task.key.clone()).collect()
    }

    /// A framework's tasks that have an unacknowledged update.
    pub(crate) fn unacknowledged(&self, framework: &FrameworkId) -> impl Iterator<Item = &TaskKey> {
        let entries = self.index.unacknowledged.range(min_key(framework)..);
        entries
            .map(|(key, ())| key)
            .take_while(move |key| key.framework == *framework)
    }

    /// All rows with this task id, oldest first. Only orphans make it more than one.
    pub(crate) fn with_id(
        &self,
        framework: &FrameworkId,
        task: &TaskId,
    ) -> impl Iterator<Item = TaskRef<'_>> + use<'_> {
        let key = |launch| TaskKey {
            framework: framework.clone(),
            task: task.clone(),
            launch: LaunchIndex(launch),
        };
        self.rows
            .range(key(0)..=key(u64::MAX))
            .map(|(key, row)| TaskRef { key, row })
    }

    pub(crate) fn images(&self) -> impl Iterator<Item = &str> {
        self.index.images.iter().map(|(name, _)| &**name)
    }

    pub(crate) fn executors(&self) -> impl Iterator<Item = TaskRef<'_>> {
        let keys = self.index.executors.iter();
        keys.map(|((_, key), ())| TaskRef {
            key,
            row: self.rows.get(key).expect("indexed tasks exist"),
        })
    }

    /// The executor, if it is live.
    pub(crate) fn executor(
        &self,
        framework: &FrameworkId,
        executor: &ExecutorId,
        agent: AgentId,
    ) -> Option<TaskRef<'_>> {
        let id = TaskId::of_executor(executor, agent);
        self.with_id(framework, &id)
            .last()
            .filter(|found| found.row.holds())
    }

    /// The ids of a framework's executors on an agent, in order.
    pub(crate) fn executors_on(&self, agent: AgentId, framework: &FrameworkId) -> Vec<ExecutorId> {
        if self.index.executors.is_empty() {
            return Vec::new();
        }
        let from = (agent, min_key(framework));
        let own = self.index.executors.range(from..);
        own.take_while(|((on, key), ())| *on == agent && key.framework == *framework)
            .map(|((_, key), ())| key.task.executor())
            .collect()
    }

    /// The caller allocates and charges the task's resources.
    pub(crate) fn insert(&mut self, key: TaskKey, row: TaskRow) {
        debug_assert_eq!(key, row.assignment.key);
        self.index.add(&key, &row);
        let before = self.rows.insert(key, row);
        assert!(before.is_none(), "a launch index is used once");
    }

    /// Returns the task's assignment if it became terminal, so that the caller releases its resources.
    #[must_use]
    pub(super) fn update(
        &mut self,
        key: &TaskKey,
        change: impl FnOnce(&mut TaskRow),
    ) -> Option<Sealed<Assignment>> {
        self.rows.update(key, |row| {
            let (held, was_acknowledged) = (row.holds(), row.pending.is_empty());
            change(row);
            assert!(held || !row.holds(), "task {key} left its terminal state");
            match (was_acknowledged, row.pending.is_empty()) {
                (true, false) => _ = self.index.unacknowledged.insert(key.clone(), ()),
                (false, true) => _ = self.index.unacknowledged.remove(key),
                (true, true) | (false, false) => {}
            }
            (held && !row.holds()).then(|| {
                self.index.release_images(key, &row.assignment);
                row.assignment.clone()
            })
        })?
    }

    /// Records a kill request for the task's agent. A repeated request keeps the original time.
    pub(crate) fn request_kill(
        &mut self,
        context: &Context<'_>,
        key: &TaskKey,
        grace: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) {
        let since = context.wall();
        let agent = self.rows.update(key, |row| {
            let before = row.kill_order();
            let since = before.map_or(since, |before| before.since);
            let grace = grace.or(before.and_then(|before| before.grace));
            row.kill = Some(Box::new(KillOrder { grace, since }));
            row.assignment.agent
        });
        let agent = agent.expect("the caller found the task");
        notices::runs_changed(agent, key.clone(), effects);
    }

    /// Removes a terminal task, and retains it for display unless it is an executor.
    pub(crate) fn complete(
        &mut self,
        key: &TaskKey,
        now: Timestamp,
        counters: &mut IdCounters,
    ) -> TaskRow {
        let row = self.rows.remove(key).expect("the caller found the task");
        self.index.remove(key, &row);
        debug_assert!(!row.holds(), "task {key} is not terminal");
        if key.task.is_executor() {
            return row;
        }
        let order = counters.take(1, |next| &mut next.completed);
        let completed = CompletedTask {
            assignment: row.assignment.clone(),
            state: row.reported,
            statuses: row.statuses.clone(),
            ended: now,
        };
        self.completed.insert(order, completed);
        if self.completed.len() > limits::COMPLETED_TASKS {
            let oldest = *self.completed.first().expect("the table is not empty").0;
            self.completed.remove(&oldest);
        }
        row
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    /// In launch order. Each list is contiguous because it is usually short and grows at the end, which costs a tree
    /// six cache misses to reach.
    by_agent: Sorted<AgentId, Arc<VecDeque<Launched>>>,
    /// The executors of one framework on one agent are adjacent.
    executors: Sorted<(AgentId, TaskKey), ()>,
    unacknowledged: Sorted<TaskKey, ()>,
    /// The number of live tasks with each image.
    images: Sorted<Arc<str>, u64>,
}

impl Index {
    fn of(rows: &Table<TaskKey, TaskRow>) -> Index {
        let mut index = Index::default();
        rows.iter().for_each(|(key, row)| index.add(key, row));
        index
    }

    fn add(&mut self, key: &TaskKey, row: &TaskRow) {
        let assignment = &row.assignment;
        let own = Launched::of(row);
        match self.by_agent.get_mut(&assignment.agent) {
            Some(tasks) => {
                let at = match tasks.back() {
                    Some(last) if *last < own => Err(tasks.len()),
                    Some(_) | None => tasks.binary_search(&own),
                };
                match at {
                    Ok(at) => Arc::make_mut(tasks)[at] = own,
                    Err(at) => Arc::make_mut(tasks).insert(at, own),
                }
            }
            None => {
                let tasks = Arc::new(VecDeque::from([own]));
                self.by_agent.insert(assignment.agent, tasks);
            }
        }
        if key.task.is_executor() {
            self.executors.insert((assignment.agent, key.clone()), ());
        } else if row.holds() {
            for name in assignment.spec.image_names() {
                let count = self.images.get(&name).map_or(1, |count| count + 1);
                self.images.insert(name, count);
            }
        }
        if !row.pending.is_empty() {
            self.unacknowledged.insert(key.clone(), ());
        }
    }

    fn remove(&mut self, key: &TaskKey, row: &TaskRow) {
        let assignment = &row.assignment;
        if let Some(tasks) = self.by_agent.get_mut(&assignment.agent) {
            if let Ok(at) = tasks.binary_search(&Launched::of(row)) {
                Arc::make_mut(tasks).remove(at);
            }
            if tasks.is_empty() {
                self.by_agent.remove(&assignment.agent);
            }
        }
        if key.task.is_executor() {
            self.executors.remove(&(assignment.agent, key.clone()));
        }
        if !row.pending.is_empty() {
            self.unacknowledged.remove(key);
        }
    }

    fn release_images(&mut self, key: &TaskKey, assignment: &Assignment) {
        for name in assignment
            .spec
            .image_names()
            .filter(|_| !key.task.is_executor())
        {
            let Some(count) = self.images.get_mut(&name) else {
                continue;
            };
            *count -= 1;
            if *count == 0 {
                self.images.remove(&name);
            }
        }
    }
}

/// A task with its key.
#[derive(Clone, Copy, Debug)]
pub struct TaskRef<'a> {
    pub key: &'a TaskKey,
    pub row: &'a TaskRow,
}

impl TaskRef<'_> {
    /// False for an executor.
    pub fn is_task(&self) -> bool {
        !self.key.task.is_executor()
    }
}

/// A lower bound for a framework's task keys. Ids have no control characters, so none sorts before a space.
pub(crate) fn min_key(framework: &FrameworkId) -> TaskKey {
    TaskKey {
        framework: framework.clone(),
        task: TaskId::new(" ").expect("a space is an id"),
        launch: LaunchIndex(0),
    }
}

/// An entry of the per-agent index, ordered by launch. It shares the row's assignment, because a copy of the key would
/// be half the size of a row.
#[derive(Clone, Debug)]
struct Launched {
    launch: LaunchIndex,
    assignment: Arc<Assignment>,
}

impl Launched {
    fn of(row: &TaskRow) -> Launched {
        let assignment = Arc::clone(row.assignment.content());
        Launched {
            launch: assignment.key.launch,
            assignment,
        }
    }

    fn key(&self) -> &TaskKey {
        &self.assignment.key
    }
}

impl Ord for Launched {
    /// Launch indices are unique unless an agent misreports them, so the key breaks ties.
    fn cmp(&self, other: &Launched) -> Ordering {
        let launches = self.launch.cmp(&other.launch);
        launches.then_with(|| self.key().cmp(other.key()))
    }
}

impl PartialOrd for Launched {
    fn partial_cmp(&self, other: &Launched) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Launched {
    fn eq(&self, other: &Launched) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Launched {}
