//! The hooks that run after each start of a task's process.
//!
//! A new task stays STARTING until they have succeeded, so its dependents wait for them, and an agent that restarts
//! meanwhile repeats them. Its checks begin afterwards. If a hook fails, the task is stopped and fails.

use std::sync::Arc;

use shoal_api::{Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::agent::lifecycle::{Kill, Stage};
use crate::io::Output;
use crate::status::Minted;

/// The hooks of a process, until they have succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PostStart {
    /// They run in the process that started at this time.
    Running(Timestamp),
    /// The process is being stopped for this reason.
    Failed(Arc<str>),
}

impl Agent {
    /// Runs the hooks of a new process, or else reports that it runs. `before` is the task's previous stage.
    pub(crate) fn begin_post_start(&mut self, task: &TaskKey, since: Timestamp, before: Stage) {
        let standing = &self.store[task];
        let (assignment, is_reported) = (
            Arc::clone(&standing.assignment),
            standing.state() == TaskState::Running,
        );
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        if runtime.post_start.is_some() {
            return;
        }
        let is_new = before == Stage::Asked || !is_reported;
        if !is_new || runtime.kill.is_some() || assignment.spec.settings().post_start.is_empty() {
            return self.finish_start(task, since);
        }
        runtime.post_start = Some(PostStart::Running(since));
        self.io.emit(Output::PostStart(assignment, since));
        // A standby that is STARTING counts as idle.
        if is_reported || self.is_standby(task) {
            return self.say_running(task, since);
        }
        // The update has the task's address, at which a hook may need to be reached.
        let minted = Minted::of(TaskState::Starting, Source::Executor, since);
        self.mint(task, minted.saying("the post_start hooks are running"));
    }

    fn finish_start(&mut self, task: &TaskKey, since: Timestamp) {
        self.say_running(task, since);
        self.pass_absent_checks(task);
        self.begin_watch(task, since);
    }

    /// The hooks have succeeded, or one has failed.
    pub(crate) fn post_started(
        &mut self,
        task: &TaskKey,
        since: Timestamp,
        result: Result<(), Arc<str>>,
    ) {
        let is_awaited = self.runtime.get(task).is_some_and(|it| {
            it.post_start == Some(PostStart::Running(since))
                && it.stage == Stage::Running
                && it.kill.is_none()
        });
        if !is_awaited {
            return;
        }
        let deadline = self.io.now + self.store[task].grace(None);
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        runtime.post_start = result.err().map(PostStart::Failed);
        if runtime.post_start.is_none() {
            return self.finish_start(task, since);
        }
        runtime.kill = Some(Kill::quiet(deadline));
        self.advance_process(task);
    }

    /// The process has exited. Returns the task's end if a hook has caused that.
    pub(crate) fn end_post_start(&mut self, task: &TaskKey, at: Timestamp) -> Option<Minted> {
        match self.runtime.get_mut(task)?.post_start.take()? {
            PostStart::Running(_) => {
                self.io.cancel(task);
                None
            }
            PostStart::Failed(_) if self.store[task].is_killed() => None,
            PostStart::Failed(why) => {
                Some(Minted::of(TaskState::Failed, Source::Executor, at).saying(&why))
            }
        }
    }
}
