//! Advances a task as its records reach the disk and its process changes, until it ends and is forgotten.

use shoal_api::task::Exit;
use shoal_api::{Fence, Reason, Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::checkpoint::Record;
use crate::io::{End, Failure, Output, Process, Signal, Start};
use crate::status::Draft;
use crate::tasks::{Kill, Stage};

impl Agent {
    /// Continues a launch or a kill whose record may have reached the disk.
    pub(crate) fn advance_process(&mut self, task: &TaskKey) {
        let Some(runtime) = self.tasks.get(task) else {
            return;
        };
        if runtime.hosted {
            return self.advance_hosted(task);
        }
        match runtime.stage {
            Stage::Writing if self.store.is_written(runtime.launched) => {
                self.tasks[task].stage = Stage::Requested;
                self.spawn(task, Start::First);
            }
            Stage::Running => self.terminate(task),
            Stage::Requested => self
                .tasks
                .cancel_preparation(&self.store, &mut self.io, task),
            Stage::Down => self.end_down(task),
            Stage::Dormant => self.end_dormant(task),
            Stage::Writing | Stage::Recovered | Stage::Ended => {}
        }
    }

    /// Handles the keeper's report about one process.
    pub(crate) fn observe(&mut self, task: &TaskKey, process: Process) {
        let Some(runtime) = self.tasks.get(task) else {
            return self.stray(task, &process);
        };
        match process {
            // The task has a terminal state, so it must not run.
            Process::Running { .. } if runtime.stage == Stage::Ended => {
                self.io.signal(task, Signal::Kill)
            }
            Process::Running { since } => self.observe_running(task, since),
            Process::Ended { .. } | Process::NotStarted { .. }
                if matches!(runtime.stage, Stage::Down | Stage::Dormant | Stage::Ended) => {}
            Process::Ended { end, at } => {
                let (store, io) = (&self.store, &mut self.io);
                match self.tasks.end_post_start(store, io, task, at) {
                    Some(failure) => self.end_or_hold(task, failure),
                    None => self.observe_end(task, &end, at),
                }
            }
            Process::NotStarted { failure, at } => self.observe_failure(task, failure, at),
        }
    }

    fn observe_running(&mut self, task: &TaskKey, since: Timestamp) {
        let is_interrupted = self.tasks.is_interrupted(&self.store, task);
        let resumed = is_interrupted.then(|| self.store[task].grace(None));
        let grace = self.store[task].kill.or(resumed);
        let (now, was_parked) = (self.io.now, self.is_resumed(task));
        let runtime = &mut self.tasks[task];
        let before = std::mem::replace(&mut runtime.stage, Stage::Running);
        runtime.used = None;
        if runtime.kill.is_none() {
            // The grace period of a recovered kill starts again.
            runtime.kill = grace.map(|grace| Kill::quiet(now + grace));
        }
        let is_again = (runtime.retries.is_some() || was_parked) && before != Stage::Running;
        if is_again || (before == Stage::Recovered && self.is_reported_down(task)) {
            self.tasks.release(&mut self.io, task);
            self.report_restart(task, since);
        }
        self.begin_post_start(task, since, before);
        self.executors
            .await_subscription(&self.store, &self.tasks, &mut self.io, task, before);
        self.terminate(task);
    }

    /// Reports RUNNING, unless the task is RUNNING or KILLING already.
    pub(crate) fn report_running(&mut self, task: &TaskKey, since: Timestamp) {
        let state = self.store[task].state();
        if state != TaskState::Running && state != TaskState::Killing {
            let findings = self.store[task].initial_findings();
            let source = findings
                .check
                .map_or(Source::Executor, |_| Source::Checked(findings));
            self.report(task, Draft::new(TaskState::Running, source, since));
        }
    }

    fn observe_end(&mut self, task: &TaskKey, end: &End, at: Timestamp) {
        if self.tasks.is_interrupted(&self.store, task) {
            return self.end_interrupted(task, at);
        }
        self.report_running(task, at);
        let draft = self.tasks[task].exit_status(&self.store[task], end, at);
        self.end_or_hold(task, draft);
    }

    fn observe_failure(&mut self, task: &TaskKey, failure: Failure, at: Timestamp) {
        match failure {
            Failure::Exec(_) => self.observe_end(task, &End::Exit(Exit::Code(1)), at),
            Failure::Setup(_) if self.store[task].is_killed() => self.end_unlaunched(task),
            Failure::Setup(_) if self.is_shutting_down() => self.end_interrupted(task, at),
            Failure::Setup(why) => {
                let draft = Draft::new(TaskState::Failed, Source::Agent, at)
                    .with_reason(Reason::ContainerLaunchFailed)
                    .with_message(&why);
                self.end_or_hold(task, draft);
            }
        }
    }

    /// Reports a task's terminal state, and frees its resources.
    pub(crate) fn end(&mut self, task: &TaskKey, draft: Draft) {
        self.end_tasks_of(task, &draft);
        let is_unstarted = matches!(self.tasks[task].stage, Stage::Writing | Stage::Requested);
        if (is_unstarted && self.prepares_early(task)) || self.tasks[task].stage == Stage::Dormant {
            self.io.cancel(task);
        }
        self.tasks.free(&self.store[task]);
        self.tasks.finish_kill(&mut self.io, task, Stage::Ended);
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        self.report(task, draft);
        self.left_executor(task);
    }

    /// Removes a task that has ended. The fence has been checked.
    pub(crate) fn forget(&mut self, fence: Fence, task: &TaskKey) {
        self.status.drop_tombstone(&mut self.io, task);
        let Some(stored) = self.store.get(task) else {
            return;
        };
        if !stored.is_ended() {
            // Only a kill may end a task.
            self.io.counters.ignored += 1;
            return;
        }
        self.tasks.archive(stored);
        self.record(Record::Forgotten {
            fence,
            task: task.clone(),
        });
        self.discard(task);
    }

    /// Removes a task that is leaving the store from the other parts, and from the keeper.
    pub(crate) fn discard(&mut self, task: &TaskKey) {
        self.tasks.remove(task);
        self.status.remove(&mut self.io, task);
        self.io.emit(Output::Forget { task: task.clone() });
    }
}
