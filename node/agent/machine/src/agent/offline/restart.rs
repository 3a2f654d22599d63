//! Restarts processes locally while no master is reachable.
//!
//! An agent notices a partition late, and cannot retract a terminal update. It therefore *holds* that update, and first
//! reports the exit in a non-terminal one. If the ledger confirms it, masters are reachable, and the task ends as
//! usual. Otherwise the process restarts, in the same task and sandbox. A kill for failed health checks is held
//! likewise.
//!
//! Nothing here is checkpointed. After a restart of the agent, the keeper reports the exit again.

use std::time::Duration;

use shoal_api::check::Findings;
use shoal_api::standing::{Finished, PROCESS_EXITED, RestartPolicy};
use shoal_api::{Instant, Source, TaskKey, TaskState, Timestamp};

use crate::agent::lifecycle::{Kill, Saying, Stage};
use crate::agent::{Agent, Keeper};
use crate::io::{Output, Start, Timer};
use crate::limits;
use crate::status::Minted;

const SIDECAR_DOWN: &str = "the sidecar is restarting";

/// A terminal update or a kill that is withheld until the ledger confirms an earlier update.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    /// The sequence number of that update.
    sequence: u64,
    /// `None` if the process still runs and is to be killed.
    end: Option<Minted>,
    /// It is a standby's sidecar that has finished. It runs again in the next takeover.
    pub is_done: bool,
}

/// A task's restart backoff and failure count since the agent started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tries {
    /// The latest backoff, which ends at `until`.
    wait: Duration,
    until: Instant,
    /// The failures in the policy's window, which opened at `since`.
    failures: u32,
    since: Instant,
}

impl Tries {
    /// Counts a failure. Returns `None` if it reaches the policy's limit.
    fn and_one(last: Option<Tries>, policy: &RestartPolicy, now: Instant) -> Option<Tries> {
        let RestartPolicy { restarts, backoff } = policy;
        // A long time without failures resets the backoff, as it does in the service scheduler.
        let recent = last.filter(|last| now < last.until + backoff.most);
        let wait = backoff.after(recent.map_or(Duration::ZERO, |last| last.wait));
        let within = restarts.limit.map(|limit| limit.within).unwrap_or_default();
        let counted = last.filter(|last| now < last.since + within);
        let (failures, since) = counted.map_or((1, now), |last| (last.failures + 1, last.since));
        let tries = Tries {
            wait,
            until: now + wait.max(limits::HELD),
            failures,
            since,
        };
        let may = restarts.limit.is_none_or(|limit| failures < limit.failures);
        may.then_some(tries)
    }
}

impl Agent {
    /// Ends a task whose process has exited, unless it may need a restart.
    pub(crate) fn end_or_hold(&mut self, task: &TaskKey, end: Minted) {
        let end = self.blame_lease(task, end);
        if self.standby_exited(task) || self.park_if_overridden(task) || self.hold_paused(task) {
            return;
        }
        if let Some(policy) = self.sidecar_policy(task).filter(|_| !end.is_interruption()) {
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
        let policy = self
            .store
            .restart_policy(task)
            .filter(|policy| !is_done(policy));
        let last = self.runtime[task].tries.as_deref().copied();
        // A standby's sidecar that has finished waits without a deadline, and cannot reach the limit.
        let rests = end.state() == TaskState::Finished
            && self.store[task].assignment.is_sidecar()
            && self.runtime[task].kill.is_none();
        let policy = policy.map(|mut policy| {
            policy
                .restarts
                .limit
                .take_if(|_| rests || end.is_interruption());
            policy
        });
        let Some(tries) = policy.and_then(|policy| Tries::and_one(last, &policy, self.io.now))
        else {
            self.end_or_keep_for_rollback(task, end);
            return;
        };
        self.io.timers.stop(&Timer::Kill(task.clone()));
        self.cancel_pre_stop(task);
        self.end_watch(task);
        let message = format!("{PROCESS_EXITED}{}", end.message());
        let mut told = Minted::of(TaskState::Running, Source::Executor, self.timestamp());
        if end.is_interruption() {
            told = told.because(shoal_api::Reason::AgentRestarted);
        }
        self.mint(task, told.saying(&message));
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        (runtime.stage, runtime.kill) = (Stage::Down, None);
        runtime.tries = Some(Box::new(tries));
        self.hold_until(task, Some(end), (!rests).then_some(tries.until));
    }

    /// Restarts a sidecar after its backoff. Until then it is unhealthy, so that a crash loop fails a rollout.
    fn hold_sidecar(&mut self, task: &TaskKey, end: Minted, policy: &RestartPolicy) {
        let last = self.runtime[task].tries.as_deref().copied();
        let tries = Tries::and_one(last, policy, self.io.now).expect("a sidecar has no limit");
        let cause = match self.runtime[task].kill {
            Some(_) => self.last_message(task).unwrap_or_default(),
            None => end.message(),
        };
        let message = format!("{SIDECAR_DOWN}: {cause}");
        let source = Source::Checked(Findings {
            healthy: Some(false),
            ..self.store[task].findings()
        });
        self.end_watch(task);
        self.mint(
            task,
            Minted::of(TaskState::Running, source, self.timestamp()).saying(&message),
        );
        self.hold_down(task, end);
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        runtime.tries = Some(Box::new(tries));
        let at = self.io.now + tries.wait.max(limits::SIDECAR_RESTART);
        self.io.timers.set(Timer::Held(task.clone()), at);
    }

    /// Whether the last update is of a sidecar without a process. The agent may have stopped before it saw the next one.
    pub(crate) fn is_reported_down(&self, task: &TaskKey) -> bool {
        self.sidecar_policy(task).is_some()
            && self
                .last_message(task)
                .is_some_and(|it| it.starts_with(SIDECAR_DOWN))
    }

    /// Keeps a task without a process, whatever masters confirm. Only a kill ends it.
    pub(crate) fn hold_down(&mut self, task: &TaskKey, end: Minted) {
        self.io.timers.stop(&Timer::Kill(task.clone()));
        self.cancel_pre_stop(task);
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        (runtime.stage, runtime.kill) = (Stage::Down, None);
        runtime.held = Some(Box::new(Held {
            sequence: u64::MAX,
            end: Some(end),
            is_done: false,
        }));
    }

    /// Stops a task that has just reported its last allowed health check failure.
    pub(crate) fn kill_or_hold(&mut self, task: &TaskKey) {
        if self.sidecar_policy(task).is_some() {
            self.end_watch(task);
            let kill = Kill::quiet(self.io.now + self.store[task].grace(None));
            self.runtime
                .get_mut(task)
                .expect("each task has a runtime")
                .kill = Some(kill);
            return self.advance(task);
        }
        if self.store.restart_policy(task).is_none() {
            self.kill(self.store.fence, task, None, Saying::Killing);
            return;
        }
        self.end_watch(task);
        self.hold_until(task, None, Some(self.io.now + limits::HELD));
    }

    pub(crate) fn hold_until(
        &mut self,
        task: &TaskKey,
        end: Option<Minted>,
        until: Option<Instant>,
    ) {
        let sequence = self.store[task].next_sequence() - 1;
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        runtime.held = Some(Box::new(Held {
            sequence,
            end,
            is_done: until.is_none(),
        }));
        self.io.timers.set_or_stop(Timer::Held(task.clone()), until);
    }

    /// Removes a task's hold and its timer.
    pub(crate) fn release(&mut self, task: &TaskKey) -> Option<Box<Held>> {
        let held = self.runtime.get_mut(task)?.held.take()?;
        self.io.timers.stop(&Timer::Held(task.clone()));
        Some(held)
    }

    /// Executes a held end or kill once the ledger has the update that it waits for.
    pub(crate) fn heard_of(&mut self, task: &TaskKey, sequence: u64) {
        let held = self.runtime[task].held.as_ref();
        if held.is_none_or(|held| held.sequence > sequence) {
            return;
        }
        let is_killed = self.store[task].is_killed();
        match self.release(task).and_then(|held| held.end) {
            Some(end) => self.end(task, end),
            None if is_killed => {}
            None => self.kill(self.store.fence, task, None, Saying::Killing),
        }
    }

    /// Ends a held task once its kill is on disk.
    pub(crate) fn end_down(&mut self, task: &TaskKey) {
        let kill = self.runtime[task].kill;
        if kill.is_some_and(|kill| self.store.is_written(kill.recorded))
            && let Some(end) = self.release(task).and_then(|held| held.end)
        {
            self.end(task, end.killed());
        }
    }

    /// Restarts a held task, or stops its unhealthy process, without a master.
    pub(crate) fn held_too_long(&mut self, task: &TaskKey) {
        // The kill ends the task once it is on disk.
        if self.store[task].is_killed() {
            return;
        }
        if self.keeper != Keeper::Known || self.is_shutting_down() {
            self.io.schedule(Timer::Held(task.clone()), limits::HELD);
            return;
        }
        let held = self.release(task).expect("what is not held has no timer");
        let grace = self.store[task].grace(None);
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        if held.end.is_none() {
            runtime.kill = Some(Kill::quiet(self.io.now + grace));
            self.advance_process(task);
            return;
        }
        runtime.stage = Stage::Asked;
        self.io.emit(Output::Forget { task: task.clone() });
        self.spawn(task, Start::Again);
    }

    /// Reports a restarted process, and resets the check results of the previous one.
    pub(crate) fn say_restarted(&mut self, task: &TaskKey, since: Timestamp) {
        self.io.counters.restarted += 1;
        let source = Source::Checked(self.store[task].initial_findings());
        let minted = Minted::of(TaskState::Running, source, since);
        let message = match self.is_standby(task) {
            _ if self.is_resumed(task) && self.override_for(task).is_none() => {
                "the agent started the process after a wait"
            }
            _ if self.is_resumed(task) => "the agent started the process after a local command",
            _ if self.sidecar_policy(task).is_some() => "the agent restarted the sidecar",
            true => "the agent restarted the standby's process",
            false => "the agent restarted the task because no master was reachable",
        };
        self.mint(task, minted.saying(message));
    }
}
