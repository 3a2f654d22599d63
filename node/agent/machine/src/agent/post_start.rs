//! The hooks that run after each start of a task's process.
//!
//! A new task stays STARTING until they have succeeded, so its dependents wait for them, and an agent that restarts
//! meanwhile repeats them. Its checks begin afterwards. If a hook fails, the task is stopped and fails.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::io::Output;
use crate::status::Draft;
use crate::tasks::{Kill, PostStart, Stage};

impl Agent {
    /// Runs the hooks of a new process, or else reports that it runs. `before` is the task's previous stage.
    pub(crate) fn begin_post_start(&mut self, task: &TaskKey, since: Timestamp, before: Stage) {
        let stored = &self.store[task];
        let assignment = Arc::clone(&stored.assignment);
        let is_reported = stored.state() == TaskState::Running;
        let runtime = &mut self.tasks[task];
        if runtime.post_start.is_some() {
            return;
        }
        let is_new = before == Stage::Requested || !is_reported;
        if !is_new || runtime.kill.is_some() || assignment.spec.settings().post_start.is_empty() {
            return self.finish_start(task, since);
        }
        runtime.post_start = Some(PostStart::Running(since));
        self.io.emit(Output::PostStart(assignment, since));
        // A standby that is STARTING counts as idle.
        if is_reported || self.is_standby(task) {
            return self.report_running(task, since);
        }
        // The update has the task's address, at which a hook may need to be reached.
        let draft = Draft::new(TaskState::Starting, Source::Executor, since);
        self.report(task, draft.with_message("the post_start hooks are running"));
    }

    fn finish_start(&mut self, task: &TaskKey, since: Timestamp) {
        self.report_running(task, since);
        self.pass_absent_checks(task);
        if self.tasks[task].kill.is_none() {
            let ran = self.timestamp().as_nanos().saturating_sub(since.as_nanos());
            let ran = Duration::from_nanos(u64::try_from(ran).unwrap_or(0));
            self.checks.start(&mut self.io, &self.store[task], ran);
        }
    }

    /// The hooks have succeeded, or one has failed.
    pub(crate) fn post_started(
        &mut self,
        task: &TaskKey,
        since: Timestamp,
        result: Result<(), Arc<str>>,
    ) {
        if !self.tasks.is_up(task) || self.tasks[task].post_start != Some(PostStart::Running(since))
        {
            return;
        }
        let deadline = self.io.now + self.store[task].grace(None);
        let runtime = &mut self.tasks[task];
        runtime.post_start = result.err().map(PostStart::Failed);
        if runtime.post_start.is_none() {
            return self.finish_start(task, since);
        }
        runtime.kill = Some(Kill::quiet(deadline));
        self.advance_process(task);
    }
}
