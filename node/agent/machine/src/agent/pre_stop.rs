//! The steps between a task's kill and its TERM signal: the shutdown delay, then the pre-stop hook.
//!
//! They are not checkpointed, so an agent that restarts during a kill repeats them. Each step has a deadline.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Instant, TaskKey};

use crate::agent::Agent;
use crate::agent::lifecycle::Kill;
use crate::io::{Output, Timer};
use crate::limits;

/// How far a kill is in those steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreStop {
    /// They have not begun.
    Pending,
    /// The task keeps running until then.
    Delay(Instant),
    /// The hook runs, until then at the latest.
    Hook(Instant),
    /// The task may receive TERM.
    Done,
}

impl Agent {
    /// Takes the steps that are due for a running task whose kill is on disk. Returns whether TERM may follow.
    pub(crate) fn advance_pre_stop(&mut self, task: &TaskKey) -> bool {
        let standing = &self.store[task];
        let (assignment, container) = (Arc::clone(&standing.assignment), standing.container);
        let grace = standing
            .kill
            .unwrap_or_else(|| self.store[task].grace(None));
        let Some(lifecycle) = assignment.spec.lifecycle() else {
            return true;
        };
        let now = self.io.now;
        let after = |wait: Duration| now + wait.min(limits::KILL_GRACE_MAX);
        let mut kill = *self.kill_mut(task);
        // A kill with an explicit grace period is urgent: that period also bounds these steps.
        let cutoff = kill.given.map(|_| kill.deadline);
        let bounded = |at: Instant| cutoff.map_or(at, |cutoff| at.min(cutoff));
        let is_done = loop {
            kill.pre_stop = match kill.pre_stop {
                PreStop::Done => break true,
                PreStop::Pending => PreStop::Delay(after(lifecycle.shutdown_delay)),
                PreStop::Delay(until) | PreStop::Hook(until) if now < bounded(until) => {
                    self.io
                        .timers
                        .set(Timer::PreStop(task.clone()), bounded(until));
                    break false;
                }
                PreStop::Delay(_)
                    if lifecycle.pre_stop.is_some() && cutoff.is_none_or(|at| now < at) =>
                {
                    self.io.emit(Output::PreStop {
                        task: task.clone(),
                        container,
                        assignment: Arc::clone(&assignment),
                    });
                    PreStop::Hook(after(lifecycle.pre_stop_timeout) + limits::HOOK_SLACK)
                }
                PreStop::Delay(_) | PreStop::Hook(_) => {
                    self.cancel_pre_stop(task);
                    kill.deadline = now + grace;
                    PreStop::Done
                }
            };
        };
        *self.kill_mut(task) = kill;
        is_done
    }

    /// The hook of a task has exited.
    pub(crate) fn pre_stopped(&mut self, task: &TaskKey) {
        let kill = self.runtime.get_mut(task).and_then(|own| own.kill.as_mut());
        if let Some(kill) = kill.filter(|kill| matches!(kill.pre_stop, PreStop::Hook(_))) {
            kill.pre_stop = PreStop::Hook(self.io.now);
            self.advance(task);
        }
    }

    /// Stops waiting for the steps, and kills the hook in case it still runs.
    pub(crate) fn cancel_pre_stop(&mut self, task: &TaskKey) {
        self.io.timers.stop(&Timer::PreStop(task.clone()));
        let kill = self.runtime[task].kill;
        if kill.is_some_and(|kill| matches!(kill.pre_stop, PreStop::Hook(_))) {
            self.io.cancel(task);
        }
    }

    /// The rest of the grace period of a task that is being killed.
    pub fn grace_left(&self, task: &TaskKey) -> Duration {
        let kill = self.runtime.get(task).and_then(|runtime| runtime.kill);
        kill.map_or(Duration::ZERO, |kill| kill.deadline.since(self.io.now))
    }

    pub(crate) fn kill_mut(&mut self, task: &TaskKey) -> &mut Kill {
        let kill = self.runtime.get_mut(task).and_then(|own| own.kill.as_mut());
        kill.expect("the task is being killed")
    }
}
