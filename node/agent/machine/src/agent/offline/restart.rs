//! Restarts processes locally while no master is reachable.
//!
//! An agent notices a partition late, and cannot retract a terminal update. It therefore *holds* that update, and first
//! reports the exit in a non-terminal one. If the ledger confirms it, masters are reachable, and the task ends as
//! usual. Otherwise the process restarts, in the same task and sandbox. A kill for failed health checks is held
//! likewise.
//!
//! `Store::restart_policy` decides which tasks may restart without a master.
//!
//! Nothing here is checkpointed. After a restart of the agent, the keeper reports the exit again.

use std::time::Duration;

use shoal_api::check::Findings;
use shoal_api::policy::{Finished, PROCESS_EXITED, RestartPolicy};
use shoal_api::{Source, TaskKey, TaskState, Timestamp};
use shoal_site::limits::VOLUME_LISTEN;

use crate::agent::{Agent, Keeper};
use crate::io::{Output, Start, Timer};
use crate::limits;
use crate::status::Draft;
use crate::tasks::{Kill, Notice, Retries, Stage};

const SIDECAR_DOWN: &str = "the sidecar is restarting";

impl Agent {
    /// Ends a task whose process has exited, unless it may need a restart.
    pub(crate) fn end_or_hold(&mut self, task: &TaskKey, end: Draft) {
        let end = self
            .exclusive
            .explain_exit(&self.store, &mut self.io, task, end);
        if self.standby_exited(task) || self.park_if_overridden(task) || self.hold_paused(task) {
            return;
        }
        let policy = self.executors.sidecar_policy(&self.store, task);
        if let Some(policy) = policy.filter(|_| !end.is_interruption()) {
            return self.hold_sidecar(task, end, &policy);
        }
        // A member of a task group that succeeds is done. A standby needs all its tasks for the next takeover.
        let is_of_group = self.store[task].spec().host().is_some()
            && (self.is_standby(task) || !self.store[task].ends_its_pod());
        let is_done = |policy: &RestartPolicy| {
            end.state() == TaskState::Finished
                && match is_of_group {
                    true => !self.is_standby(task),
                    false => policy.restarts.finished == Finished::Done,
                }
        };
        let mut policy = self.store.restart_policy(task).filter(|it| !is_done(it));
        let last = self.tasks[task].retries.as_deref().copied();
        // A standby's sidecar that has finished waits without a deadline, and cannot reach the limit.
        let stays_finished = end.state() == TaskState::Finished
            && self.store[task].assignment.is_sidecar()
            && self.tasks[task].kill.is_none();
        if let Some(policy) = policy
            .as_mut()
            .filter(|_| stays_finished || end.is_interruption())
        {
            policy.restarts.limit = None;
        }
        let Some(retries) = policy.and_then(|it| Retries::after_failure(last, &it, self.io.now))
        else {
            return self.end_or_keep_for_rollback(task, end);
        };
        self.tasks.finish_kill(&mut self.io, task, Stage::Down);
        self.checks.stop(&mut self.io, task);
        let message = format!("{PROCESS_EXITED}{}", end.message());
        let mut exited = self.draft(TaskState::Running, Source::Executor);
        if end.is_interruption() {
            exited = exited.with_reason(shoal_api::Reason::AgentRestarted);
        } else if end.is_process_failure() {
            exited = exited.with_reason(shoal_api::Reason::ExecutorTerminated);
        }
        self.report(task, exited.with_message(&message));
        self.tasks[task].retries = Some(Box::new(retries));
        // The volumes may have been restored elsewhere while the machine was off. In a site, neighbours know that too.
        let spec = self.store[task].spec();
        let asks_master = end.is_interruption()
            && spec.site_task().is_none()
            && spec.volume_terms().next().is_some();
        let listens = if asks_master {
            VOLUME_LISTEN
        } else {
            Duration::ZERO
        };
        let until = (!stays_finished).then_some(retries.until.max(self.io.now + listens));
        self.tasks
            .hold_until(&self.store, &mut self.io, task, Some(end), until);
    }

    /// Restarts a sidecar after its backoff. Until then it is unhealthy, so that a crash loop fails a rollout.
    fn hold_sidecar(&mut self, task: &TaskKey, end: Draft, policy: &RestartPolicy) {
        let last = self.tasks[task].retries.as_deref().copied();
        let retries =
            Retries::after_failure(last, policy, self.io.now).expect("a sidecar has no limit");
        let cause = match self.tasks[task].kill {
            Some(_) => self.last_message(task).unwrap_or_default(),
            None => end.message(),
        };
        let message = format!("{SIDECAR_DOWN}: {cause}");
        let source = Source::Checked(Findings {
            healthy: Some(false),
            ..self.store[task].findings()
        });
        self.checks.stop(&mut self.io, task);
        self.report(
            task,
            self.draft(TaskState::Running, source)
                .with_message(&message),
        );
        self.tasks.hold_down(&mut self.io, task, end);
        self.tasks[task].retries = Some(Box::new(retries));
        let at = self.io.now + retries.wait.max(limits::SIDECAR_RESTART);
        self.io.timers.set(Timer::Held(task.clone()), at);
    }

    /// Whether a sidecar's last update reports that it is restarting. It may have a new process already, if the agent
    /// stopped before it could report the start.
    pub(crate) fn is_reported_down(&self, task: &TaskKey) -> bool {
        self.executors.sidecar_policy(&self.store, task).is_some()
            && self
                .last_message(task)
                .is_some_and(|it| it.starts_with(SIDECAR_DOWN))
    }

    /// Stops a task that has just reported its last allowed health check failure.
    pub(crate) fn kill_or_hold(&mut self, task: &TaskKey) {
        if self.executors.sidecar_policy(&self.store, task).is_some() {
            self.checks.stop(&mut self.io, task);
            let kill = Kill::quiet(self.io.now + self.store[task].grace(None));
            self.tasks[task].kill = Some(kill);
            return self.advance(task);
        }
        if self.store.restart_policy(task).is_none() {
            return self.kill(self.store.fence, task, None, Notice::Killing);
        }
        self.checks.stop(&mut self.io, task);
        let until = Some(self.io.now + limits::RESTART_HOLD);
        self.tasks
            .hold_until(&self.store, &mut self.io, task, None, until);
    }

    /// Executes a held end or kill once the ledger has the update that it waits for.
    pub(crate) fn confirm_hold(&mut self, task: &TaskKey, sequence: u64) {
        let held = self.tasks[task].held.as_ref();
        if held.is_none_or(|held| held.sequence > sequence) {
            return;
        }
        let is_killed = self.store[task].is_killed();
        match self.tasks.release(&mut self.io, task) {
            Some(end) => self.end(task, end),
            None if is_killed => {}
            None => self.kill(self.store.fence, task, None, Notice::Killing),
        }
    }

    /// Ends a held task once its kill is on disk.
    pub(crate) fn end_down(&mut self, task: &TaskKey) {
        let kill = self.tasks[task].kill;
        if kill.is_some_and(|kill| self.store.is_written(kill.recorded))
            && let Some(end) = self.tasks.release(&mut self.io, task)
        {
            self.end(task, end.killed());
        }
    }

    /// Restarts a held task, or stops its unhealthy process, without a master.
    pub(crate) fn hold_expired(&mut self, task: &TaskKey) {
        // The kill ends the task once it is on disk.
        if self.store[task].is_killed() {
            return;
        }
        if self.keeper != Keeper::Known || self.is_shutting_down() {
            return self
                .io
                .schedule(Timer::Held(task.clone()), limits::RESTART_HOLD);
        }
        debug_assert!(self.tasks[task].held.is_some());
        let end = self.tasks.release(&mut self.io, task);
        let grace = self.store[task].grace(None);
        let runtime = &mut self.tasks[task];
        if end.is_none() {
            runtime.kill = Some(Kill::quiet(self.io.now + grace));
            self.advance_process(task);
            return;
        }
        runtime.stage = Stage::Requested;
        self.io.emit(Output::Forget { task: task.clone() });
        self.spawn(task, Start::Again);
    }

    /// Reports a restarted process, and resets the check results of the previous one.
    pub(crate) fn report_restart(&mut self, task: &TaskKey, since: Timestamp) {
        self.io.counters.restarted += 1;
        let source = Source::Checked(self.store[task].initial_findings());
        let draft = Draft::new(TaskState::Running, source, since);
        let message = match self.is_standby(task) {
            _ if self.is_resumed(task)
                && self.followers.override_for(&self.site, task).is_none() =>
            {
                "the agent started the process after a wait"
            }
            _ if self.is_resumed(task) => "the agent started the process after a local command",
            _ if self.executors.sidecar_policy(&self.store, task).is_some() => {
                "the agent restarted the sidecar"
            }
            true => "the agent restarted the standby's process",
            false => "the agent restarted the task because no master was reachable",
        };
        self.report(task, draft.with_message(message));
    }
}
