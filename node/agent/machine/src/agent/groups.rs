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
use crate::tasks::{Notice, Stage};

impl Agent {
    /// Kills the rest of a rejected task's group.
    pub(crate) fn abort_group(&mut self, assignment: &Assignment) {
        let group = assignment.spec.host().and_then(|host| host.group);
        let Some(host) = assignment.host().filter(|_| group.is_some()) else {
            return;
        };
        self.executors
            .arrive(&self.store, &mut self.io, &host, group);
        self.kill_group(&host, group);
        if self.store.is_default_executor(&host) {
            self.end_if_drained(&host);
        }
    }

    /// Starts or recovers a default executor.
    pub(crate) fn start_default_executor(&mut self, executor: &TaskKey) {
        self.tasks[executor].stage = Stage::Running;
        self.report_running(executor, self.timestamp());
        self.io.schedule(
            Timer::Executor(executor.clone()),
            limits::EXECUTOR_SUBSCRIBE,
        );
        if self.store[executor].is_killed() {
            self.kill_default_executor(executor);
        }
    }

    /// Kills the tasks of a default executor, each with its own grace period.
    pub(crate) fn kill_default_executor(&mut self, executor: &TaskKey) {
        for task in &Vec::from_iter(self.executors.tasks_of(executor).cloned()) {
            self.kill(self.store.fence, task, None, Notice::Terminal);
        }
        self.end_if_drained(executor);
    }

    /// Ends a default executor without tasks. Unless it was killed, it first waits for missing ones.
    pub(crate) fn end_if_drained(&mut self, executor: &TaskKey) {
        let stored = self.store.get(executor);
        let Some(stored) = stored.filter(|it| self.executors.is_drained(it)) else {
            return;
        };
        let state = match stored.is_killed() {
            true => TaskState::Killed,
            false => TaskState::Finished,
        };
        let draft = self.draft(state, Source::Executor).with_exit(Exit::Code(0));
        self.end(executor, draft);
    }

    /// Handles the end of a default executor's task.
    pub(crate) fn left_default_executor(&mut self, task: &TaskKey, executor: &TaskKey) {
        let stored = &self.store[task];
        let group = stored.spec().host().and_then(|host| host.group);
        if stored.state() != TaskState::Finished || self.store[task].ends_its_pod() {
            self.kill_group(executor, group);
        }
        self.end_if_drained(executor);
    }

    fn kill_group(&mut self, host: &TaskKey, group: Option<Group>) {
        for task in self.executors.fail_group(host, group) {
            if !self.store[&task].is_killed() {
                self.kill(self.store.fence, &task, None, Notice::Terminal);
            }
        }
    }

    pub(crate) fn pod_of(&self, task: &TaskKey) -> Vec<TaskKey> {
        self.executors.pod_of(&self.store, task)
    }
}
