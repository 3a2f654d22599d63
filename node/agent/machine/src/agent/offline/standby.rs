//! The lifecycle of a standby: a task that holds its resources, and has a process only during a takeover.
//!
//! Its task state is STAGING while it is prepared, STARTING while it is idle, and RUNNING while it serves. It can
//! alternate between the last two. A takeover writes no record first: the keeper knows the process, and an agent that
//! restarts finds it there. After a reboot every standby is idle, and the site machine decides again.

use std::sync::Arc;

use shoal_api::{Reason, Source, TaskKey, TaskState};

use crate::agent::{Agent, Keeper};
use crate::io::{Output, Process, Start};
use crate::tasks::Stage;

const STOOD_DOWN: &str = "the service has enough healthy processes";

impl Agent {
    /// Whether a task is a standby that has not ended.
    pub fn is_standby(&self, task: &TaskKey) -> bool {
        self.store.is_standby(task)
    }

    /// Asks the shell for everything that a standby needs to start without a master.
    pub(crate) fn prepare_standby(&mut self, task: &TaskKey) {
        self.tasks[task].stage = Stage::Dormant;
        self.io
            .emit(Output::Prepare(self.spawn_request(task, Start::First)));
    }

    /// The answer to [`Output::Prepare`].
    pub(crate) fn standby_prepared(&mut self, task: &TaskKey, result: Result<(), Arc<str>>) {
        let is_awaited = self.tasks.is_in(task, Stage::Dormant)
            && self.store[task].state() == TaskState::Staging
            && !self.store[task].is_killed();
        if !is_awaited || self.stopping {
            return;
        }
        match result {
            Ok(()) => self.report_idle(task, "the standby is ready"),
            Err(why) => {
                let failed = self.draft(TaskState::Failed, Source::Agent);
                let failed = failed.with_reason(Reason::ContainerLaunchFailed);
                self.end(task, failed.with_message(&why));
            }
        }
    }

    /// Starts the process of an idle standby.
    pub(crate) fn take_over(&mut self, task: &TaskKey) {
        let is_idle = self.tasks[task].stage == Stage::Dormant
            && !self.is_shutting_down()
            && self.may_use_volumes(task);
        if is_idle && !self.store[task].is_killed() && self.keeper == Keeper::Known {
            self.tasks[task].stage = Stage::Requested;
            self.spawn(task, Start::Again);
        }
    }

    /// Stops the process of a serving standby as a kill would, with its shutdown delay and its pre-stop hook.
    pub(crate) fn stand_down(&mut self, task: &TaskKey) {
        if self.store[task].is_killed() {
            return;
        }
        match self.tasks[task].stage {
            Stage::Down => self.return_to_idle(task, STOOD_DOWN),
            Stage::Requested if self.exclusive.is_waiting(&self.tasks, task) => {
                self.return_to_idle(task, STOOD_DOWN)
            }
            Stage::Running => {
                self.begin_stop(task);
                self.tasks[task].is_standing_down = true;
                self.advance_process(task);
            }
            Stage::Writing
            | Stage::Recovered
            | Stage::Requested
            | Stage::Dormant
            | Stage::Ended => {}
        }
    }

    /// Handles an exit or a failed start. Returns whether the task is a standby that has become idle.
    pub(crate) fn standby_exited(&mut self, task: &TaskKey) -> bool {
        if !self.is_standby(task) || self.store[task].is_killed() {
            return false;
        }
        if self.tasks[task].is_standing_down {
            self.return_to_idle(task, STOOD_DOWN);
            return true;
        }
        // Only a task that has been RUNNING is restarted, and a failed takeover must be retried.
        self.report_running(task, self.timestamp());
        false
    }

    /// Ends a standby without a process once its kill is on disk.
    pub(crate) fn end_dormant(&mut self, task: &TaskKey) {
        if self.tasks.is_kill_written(&self.store, task) {
            let killed = self.draft(TaskState::Killed, Source::Agent);
            let why = "the standby was killed while it had no process";
            self.end(task, killed.with_message(why));
        }
    }

    /// Compares a task with what the keeper lists for it. Returns whether it is a standby that needs nothing more.
    pub(crate) fn standby_listed(&mut self, task: &TaskKey, process: Option<&Process>) -> bool {
        if !self.is_standby(task) || matches!(process, Some(Process::Running { .. })) {
            return false;
        }
        let stored = &self.store[task];
        let (state, is_killed) = (stored.state(), stored.kill.is_some());
        let has_served = matches!(state, TaskState::Running | TaskState::Killing);
        match self.tasks[task].stage {
            // The request for the takeover was lost with the connection to the keeper.
            Stage::Requested if process.is_none() && !has_served && !is_killed => {
                self.spawn(task, Start::Again);
            }
            Stage::Writing | Stage::Requested | Stage::Running | Stage::Down | Stage::Ended => {
                return false;
            }
            Stage::Recovered if has_served && (is_killed || !self.store.is_rebooted()) => {
                return false;
            }
            Stage::Recovered if has_served => self.return_to_idle(task, "the machine restarted"),
            Stage::Recovered if state == TaskState::Staging && !is_killed => {
                self.prepare_standby(task);
            }
            Stage::Recovered | Stage::Dormant => {
                self.tasks[task].stage = Stage::Dormant;
                if process.is_some() {
                    self.io.emit(Output::Forget { task: task.clone() });
                }
                self.end_dormant(task);
            }
        }
        true
    }

    fn return_to_idle(&mut self, task: &TaskKey, why: &str) {
        self.tasks.finish_kill(&mut self.io, task, Stage::Dormant);
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        let runtime = &mut self.tasks[task];
        (runtime.is_standing_down, runtime.retries, runtime.used) = (false, None, None);
        runtime.networks.clear();
        self.io.emit(Output::Forget { task: task.clone() });
        self.report_idle(task, &format!("the standby is idle again: {why}"));
    }

    /// An update from the agent carries no check results, so those of the last process do not reach the next one.
    fn report_idle(&mut self, task: &TaskKey, message: &str) {
        let idle = self.draft(TaskState::Starting, Source::Agent);
        self.report(task, idle.with_message(message));
    }
}
