//! Tasks that were launched as one, and the executor that the agent stands for itself.
//!
//! A group reaches an executor whole or not at all. Where the framework brings no program for its executor
//! (Mesos' default executor), the tasks have processes of their own, and the agent does the rest: a task that
//! does not finish well takes its group along, and the executor ends once all that it had has ended.
//! Source: facts 12.5.

use shoal_api::executor::Group;
use shoal_api::task::{Assignment, Exit};
use shoal_api::{LaunchIndex, Resources, Source, TaskKey, TaskState};

use crate::book::Standing;
use crate::limits;
use crate::machine::Agent;
use crate::process::{Saying, Stage};
use crate::timer::Timer;
use crate::updates::Minted;

/// Those of a group that have not arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Missing {
    count: u32,
    /// One of it has ended, so that the others must not begin.
    broken: bool,
}

impl Agent {
    /// A task of a group arrives; whether it may not begin.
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
        } else if self.is_stand_in(host) {
            self.expect_group(host);
        }
        broken
    }

    /// What is missing has a while to arrive.
    fn expect_group(&mut self, host: &TaskKey) {
        let at = self.now + limits::EXECUTOR_THERE;
        self.timers.set(Timer::Executor(host.clone()), at);
    }

    /// A task is turned away: if it is of a group, the others must not go on without it.
    pub(crate) fn lacks(&mut self, assignment: &Assignment) {
        let group = assignment.spec.host().and_then(|host| host.group);
        let Some(host) = assignment.host().filter(|_| group.is_some()) else {
            return;
        };
        self.joins_broken(&host, group);
        self.break_group(&host, group);
        for task in self.members(&host, group) {
            if self.book.tasks[&task].kill.is_none() {
                self.kill(self.book.fence, &task, None, Saying::Nothing);
            }
        }
        if self.is_stand_in(&host) {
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

    /// One of a group ended otherwise than well: those that have not arrived must not begin.
    pub(crate) fn break_group(&mut self, host: &TaskKey, group: Option<Group>) {
        let own = self.executors.of_mut(host);
        if let (Some(Group { first, .. }), Some(own)) = (group, own)
            && let Some(missing) = own.missing.get_mut(&first)
        {
            missing.broken = true;
        }
    }

    /// Whether it is an executor without a program of its own.
    pub(crate) fn is_stand_in(&self, task: &TaskKey) -> bool {
        let without = |standing: &Standing| standing.assignment.spec.command.is_none();
        task.task.is_executor() && self.book.tasks.get(task).is_some_and(without)
    }

    /// The volumes that the executor of a task has for all of its tasks, if the agent is that.
    pub(crate) fn host_volumes(&self, task: &TaskKey) -> Resources {
        let host = self.book.tasks[task].assignment.host();
        let host = host.filter(|host| self.is_stand_in(host));
        let Some(host) = host.and_then(|host| self.book.tasks.get(&host)) else {
            return Resources::new();
        };
        let resources = &host.assignment.spec.resources;
        resources.filter(|one| {
            let terms = one.terms.as_ref();
            terms.is_some_and(|terms| terms.volume().is_some())
        })
    }

    /// The agent is that executor from here on, perhaps again.
    pub(crate) fn stand_in(&mut self, executor: &TaskKey) {
        let runtime = self.runtime.get_mut(executor);
        runtime.expect("each task has a runtime").stage = Stage::Running;
        self.say_running(executor, self.timestamp());
        self.expect_group(executor);
        if self.book.tasks[executor].kill.is_some() {
            self.end_stand_in(executor);
        }
    }

    /// An executor that the agent stands for is to end: all its tasks are, each in its own time.
    pub(crate) fn end_stand_in(&mut self, executor: &TaskKey) {
        let own = self.executors.of(executor);
        let tasks = own.into_iter().flat_map(|own| own.tasks.values());
        let tasks: Vec<TaskKey> = tasks.cloned().collect();
        for task in &tasks {
            self.kill(self.book.fence, task, None, Saying::Nothing);
        }
        self.settle_stand_in(executor);
    }

    /// Ends an executor that the agent stands for if nothing is left of it. What has not arrived is waited for.
    pub(crate) fn settle_stand_in(&mut self, executor: &TaskKey) {
        let Some(own) = self.executors.of(executor) else {
            return;
        };
        let killed = self.book.tasks[executor].kill.is_some();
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

    /// A task of an executor that the agent stands for has ended.
    pub(crate) fn left_stand_in(&mut self, task: &TaskKey, executor: &TaskKey) {
        let standing = &self.book.tasks[task];
        let group = standing.assignment.spec.host().and_then(|host| host.group);
        if standing.state() != TaskState::Finished || self.ends_its_pod(task) {
            self.break_group(executor, group);
            for other in self.members(executor, group) {
                if self.book.tasks[&other].kill.is_none() {
                    self.kill(self.book.fence, &other, None, Saying::Nothing);
                }
            }
        }
        self.settle_stand_in(executor);
    }
}
