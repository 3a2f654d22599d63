//! Task groups, and Mesos' default executor.
//!
//! A custom executor receives a group whole or not at all. An executor without a command is a *default executor*, which
//! the agent implements itself: each task has its own process, a task that does not succeed kills its group, and the
//! executor ends after its last task. Source: Mesos.

use shoal_api::executor::Group;
use shoal_api::task::{Assignment, Exit};
use shoal_api::{LaunchIndex, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::io::Timer;
use crate::limits;
use crate::status::Minted;
use crate::tasks::{Saying, Stage};

/// The tasks of a group that have not arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Missing {
    count: u32,
    /// A member has failed, so they must not start.
    broken: bool,
}

impl Agent {
    /// Counts the arrival of a group's task. Returns whether the group has failed already.
    pub(crate) fn joins_broken(&mut self, host: &TaskKey, group: Option<Group>) -> bool {
        let (Some(group), Some(own)) = (group, self.executors.of_mut(host)) else {
            return false;
        };
        let missing = own.missing.entry(group.first).or_insert(Missing {
            count: group.tasks,
            broken: false,
        });
        missing.count = missing.count.saturating_sub(1);
        let Missing { count, broken } = *missing;
        if count == 0 {
            own.missing.remove(&group.first);
        } else if self.store.is_stand_in(host) {
            self.expect_group(host);
        }
        broken
    }

    /// Starts the timeout for a default executor's missing tasks.
    fn expect_group(&mut self, host: &TaskKey) {
        self.io
            .schedule(Timer::Executor(host.clone()), limits::EXECUTOR_THERE);
    }

    /// Kills the rest of a rejected task's group.
    pub(crate) fn lacks(&mut self, assignment: &Assignment) {
        let group = assignment.spec.host().and_then(|host| host.group);
        let Some(host) = assignment.host().filter(|_| group.is_some()) else {
            return;
        };
        self.joins_broken(&host, group);
        self.break_group(&host, group);
        for task in self.members(&host, group) {
            if !self.store[&task].is_killed() {
                self.kill(self.store.fence, &task, None, Saying::Nothing);
            }
        }
        if self.store.is_stand_in(&host) {
            self.settle_stand_in(&host);
        }
    }

    /// The tasks of a group that arrived and have not ended, in the order of their launches.
    pub(crate) fn members(&self, host: &TaskKey, group: Option<Group>) -> Vec<TaskKey> {
        let (Some(Group { first, tasks }), Some(own)) = (group, self.executors.of(host)) else {
            return Vec::new();
        };
        let end = LaunchIndex(first.0.saturating_add(u64::from(tasks)));
        let members = own.tasks.range(first..end);
        members.map(|(_, key)| key.clone()).collect()
    }

    /// Marks a group as failed, so that its missing tasks do not start.
    pub(crate) fn break_group(&mut self, host: &TaskKey, group: Option<Group>) {
        let own = self.executors.of_mut(host);
        if let (Some(Group { first, .. }), Some(own)) = (group, own)
            && let Some(missing) = own.missing.get_mut(&first)
        {
            missing.broken = true;
        }
    }

    /// Starts or recovers a default executor.
    pub(crate) fn stand_in(&mut self, executor: &TaskKey) {
        self.tasks[executor].stage = Stage::Running;
        self.say_running(executor, self.timestamp());
        self.expect_group(executor);
        if self.store[executor].is_killed() {
            self.end_stand_in(executor);
        }
    }

    /// Kills the tasks of a default executor, each with its own grace period.
    pub(crate) fn end_stand_in(&mut self, executor: &TaskKey) {
        let own = self.executors.of(executor);
        let tasks = own.into_iter().flat_map(|own| own.tasks.values());
        let tasks: Vec<TaskKey> = tasks.cloned().collect();
        for task in &tasks {
            self.kill(self.store.fence, task, None, Saying::Nothing);
        }
        self.settle_stand_in(executor);
    }

    /// Ends a default executor without tasks. Unless it was killed, it first waits for missing ones.
    pub(crate) fn settle_stand_in(&mut self, executor: &TaskKey) {
        let Some(own) = self.executors.of(executor) else {
            return;
        };
        let killed = self.store[executor].is_killed();
        if !own.tasks.is_empty() || (!killed && !own.missing.is_empty()) {
            return;
        }
        let state = match killed {
            true => TaskState::Killed,
            false => TaskState::Finished,
        };
        let minted = Minted::of(state, Source::Executor, self.timestamp()).exiting(Exit::Code(0));
        self.end(executor, minted);
    }

    /// Handles the end of a default executor's task.
    pub(crate) fn left_stand_in(&mut self, task: &TaskKey, executor: &TaskKey) {
        let standing = &self.store[task];
        let group = standing.spec().host().and_then(|host| host.group);
        if standing.state() != TaskState::Finished || self.store[task].ends_its_pod() {
            self.break_group(executor, group);
            for other in self.members(executor, group) {
                if !self.store[&other].is_killed() {
                    self.kill(self.store.fence, &other, None, Saying::Nothing);
                }
            }
        }
        self.settle_stand_in(executor);
    }
}
