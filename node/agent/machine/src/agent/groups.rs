//! Task groups, and Mesos' default executor.
//!
//! A custom executor receives a group whole or not at all. An executor without a command is a *default executor*, which
//! the agent implements itself: each task has its own process, a task that does not succeed kills its group, and the
//! executor ends after its last task. Source: Mesos.

use shoal_api::executor::Group;
use shoal_api::task::{Assignment, Exit};
use shoal_api::{Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::io::Timer;
use crate::limits;
use crate::tasks::{Saying, Stage};

impl Agent {
    /// Kills the rest of a rejected task's group.
    pub(crate) fn lacks(&mut self, assignment: &Assignment) {
        let group = assignment.spec.host().and_then(|host| host.group);
        let Some(host) = assignment.host().filter(|_| group.is_some()) else {
            return;
        };
        self.executors
            .arrive(&self.store, &mut self.io, &host, group);
        self.kill_group(&host, group);
        if self.store.is_stand_in(&host) {
            self.settle_stand_in(&host);
        }
    }

    /// Starts or recovers a default executor.
    pub(crate) fn stand_in(&mut self, executor: &TaskKey) {
        self.tasks[executor].stage = Stage::Running;
        self.say_running(executor, self.timestamp());
        self.io
            .schedule(Timer::Executor(executor.clone()), limits::EXECUTOR_THERE);
        if self.store[executor].is_killed() {
            self.end_stand_in(executor);
        }
    }

    /// Kills the tasks of a default executor, each with its own grace period.
    pub(crate) fn end_stand_in(&mut self, executor: &TaskKey) {
        for task in &Vec::from_iter(self.executors.tasks_of(executor).cloned()) {
            self.kill(self.store.fence, task, None, Saying::Nothing);
        }
        self.settle_stand_in(executor);
    }

    /// Ends a default executor without tasks. Unless it was killed, it first waits for missing ones.
    pub(crate) fn settle_stand_in(&mut self, executor: &TaskKey) {
        let standing = self.store.get(executor);
        let Some(standing) = standing.filter(|it| self.executors.is_drained(it)) else {
            return;
        };
        let state = match standing.is_killed() {
            true => TaskState::Killed,
            false => TaskState::Finished,
        };
        let minted = self.draft(state, Source::Executor).exiting(Exit::Code(0));
        self.end(executor, minted);
    }

    /// Handles the end of a default executor's task.
    pub(crate) fn left_stand_in(&mut self, task: &TaskKey, executor: &TaskKey) {
        let standing = &self.store[task];
        let group = standing.spec().host().and_then(|host| host.group);
        if standing.state() != TaskState::Finished || self.store[task].ends_its_pod() {
            self.kill_group(executor, group);
        }
        self.settle_stand_in(executor);
    }

    fn kill_group(&mut self, host: &TaskKey, group: Option<Group>) {
        for task in self.executors.fail_group(host, group) {
            if !self.store[&task].is_killed() {
                self.kill(self.store.fence, &task, None, Saying::Nothing);
            }
        }
    }

    pub(crate) fn pod_of(&self, task: &TaskKey) -> Vec<TaskKey> {
        self.executors.pod_of(&self.store, task)
    }
}
