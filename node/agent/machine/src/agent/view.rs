//! Read-only queries for the shell and its HTTP API.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::network::Joined;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, ContainerId, Resource, Resources, Room, TaskKey, TaskState};

use crate::agent::Agent;
use crate::io::Counters;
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
            lent: self.revocable.estimate().clone(),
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
        self.store.get(task).is_some_and(|stored| {
            let resources = &stored.spec().resources;
            resources.named("cpus").any(Resource::is_revocable)
        })
    }

    /// The counts since the agent started.
    pub fn counters(&self) -> Counters {
        self.io.counters
    }

    /// The agent's id, once the ledger gave it one.
    pub fn id(&self) -> Option<shoal_api::AgentId> {
        self.store.bound.map(|(_, agent)| agent)
    }

    /// Whether a session is open.
    pub fn is_connected(&self) -> bool {
        self.session.connection().is_some()
    }

    /// Every task that is not forgotten, with its latest state and its sandbox, in order of key.
    pub fn tasks(&self) -> impl ExactSizeIterator<Item = (&TaskKey, TaskState, ContainerId)> {
        let all = self.store.tasks.iter();
        all.map(|(key, stored)| (key, stored.state(), stored.container))
    }

    /// A task that is not forgotten, and its sandbox.
    pub fn find_task(&self, task: &TaskKey) -> Option<(&Arc<Assignment>, ContainerId)> {
        let stored = self.store.get(task)?;
        Some((&stored.assignment, stored.container))
    }

    /// The message of a task's latest status update.
    pub fn last_message(&self, task: &TaskKey) -> Option<&str> {
        self.store.get(task)?.message()
    }

    /// The sandbox of a task that is not forgotten, if it has an image.
    pub fn find_with_image(&self, task: &TaskKey) -> Option<ContainerId> {
        let stored = self.store.get(task)?;
        let has_image = stored.spec().image().is_some();
        has_image.then_some(stored.container)
    }

    /// The live tasks with a sandbox of their own, in order of key. The third item is as in
    /// [`Spawn::holds`](crate::Spawn::holds).
    pub fn running_tasks(
        &self,
    ) -> impl Iterator<Item = (&Arc<Assignment>, ContainerId, Option<Resources>)> {
        let all = self.store.tasks.iter();
        let all = all.filter(|(_, task)| !task.is_ended() && !task.is_hosted());
        let all = all.filter(|(key, _)| !self.store.is_pin(key));
        all.map(|(key, task)| {
            let holds = match self.store.is_default_executor(key) {
                true => None,
                false => self.executors.granted(&self.store, key),
            };
            (&task.assignment, task.container, holds)
        })
    }

    /// Whether the disk is writable. If it is not, launches are rejected.
    pub fn room(&self) -> Room {
        self.room
    }

    /// Whether the wall clock is neither before the last known time nor far from the clocks of other members.
    pub fn trusts_clock(&self) -> bool {
        self.clock.is_trusted()
    }

    /// How many tasks have not ended.
    pub fn running(&self) -> usize {
        self.tasks.live()
    }

    /// The resources of the tasks that have not ended.
    pub fn allocated(&self) -> &Resources {
        self.tasks.allocated()
    }
}
