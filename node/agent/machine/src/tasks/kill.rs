//! The progress of a kill: the shutdown delay, the pre-stop hook, TERM and then KILL.
//!
//! It is not checkpointed, so an agent that restarts during a kill repeats these steps. Each step has a deadline.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Instant, TaskKey};

use crate::checkpoint::Ticket;
use crate::io::{Io, Output, Signal, Timer};
use crate::limits;
use crate::store::Store;
use crate::tasks::{Stage, Tasks};

/// A stop in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kill {
    /// The record that must be on disk before the first signal.
    pub recorded: Ticket,
    pub notice: Notice,
    /// The request's explicit grace period. It is not checkpointed.
    pub requested: Option<Duration>,
    /// When KILL follows.
    pub deadline: Instant,
    /// The steps before TERM.
    pub pre_stop: PreStop,
    /// TERM was sent.
    pub sent_term: bool,
    /// KILL was sent.
    pub sent_kill: bool,
}

impl Kill {
    /// A stop that waits for no record and reports no TASK_KILLING.
    pub fn quiet(deadline: Instant) -> Kill {
        Kill {
            recorded: Ticket(0),
            notice: Notice::Terminal,
            requested: None,
            deadline,
            pre_stop: PreStop::Pending,
            sent_term: false,
            sent_kill: false,
        }
    }
}

/// The updates that a framework gets for a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// Only the terminal one.
    Terminal,
    /// TASK_KILLING, too.
    Killing,
}

/// How far a kill is in the steps before TERM.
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

impl Tasks {
    /// Ends the wait for a task's pre-stop hook. Returns whether there was one.
    pub fn end_hook(&mut self, now: Instant, task: &TaskKey) -> bool {
        let kill = self.all.get_mut(task).and_then(|it| it.kill.as_mut());
        let kill = kill.filter(|it| matches!(it.pre_stop, PreStop::Hook(_)));
        kill.map(|it| it.pre_stop = PreStop::Hook(now)).is_some()
    }

    /// Sends KILL, and schedules its repetition.
    pub fn force_kill(&mut self, io: &mut Io, task: &TaskKey) {
        if self.is_in(task, Stage::Running)
            && let Some(kill) = &mut self[task].kill
        {
            kill.sent_kill = true;
            io.signal(task, Signal::Kill);
            io.schedule(Timer::Kill(task.clone()), limits::KILL_RETRY);
        }
    }

    /// Moves a task to a stage without a process, and drops any kill in progress.
    pub fn finish_kill(&mut self, io: &mut Io, task: &TaskKey, stage: Stage) {
        debug_assert!(matches!(stage, Stage::Down | Stage::Dormant | Stage::Ended));
        io.timers.stop(&Timer::Kill(task.clone()));
        self.cancel_pre_stop(io, task);
        (self[task].stage, self[task].kill) = (stage, None);
    }

    /// Takes the steps that are due for a running task whose kill is on disk. Returns whether TERM may follow.
    pub fn advance_pre_stop(&mut self, store: &Store, io: &mut Io, task: &TaskKey) -> bool {
        let stored = &store[task];
        let (assignment, container) = (Arc::clone(&stored.assignment), stored.container);
        let grace = stored.kill.unwrap_or_else(|| store[task].grace(None));
        let Some(lifecycle) = assignment.spec.lifecycle() else {
            return true;
        };
        let now = io.now;
        let after = |wait: Duration| now + wait.min(limits::KILL_GRACE_MAX);
        let mut kill = *self.kill_mut(task);
        // A kill with an explicit grace period is urgent: that period also bounds these steps.
        let cutoff = kill.requested.map(|_| kill.deadline);
        let bounded = |at: Instant| cutoff.map_or(at, |cutoff| at.min(cutoff));
        let is_done = loop {
            kill.pre_stop = match kill.pre_stop {
                PreStop::Done => break true,
                PreStop::Pending => PreStop::Delay(after(lifecycle.shutdown_delay)),
                PreStop::Delay(until) | PreStop::Hook(until) if now < bounded(until) => {
                    io.timers.set(Timer::PreStop(task.clone()), bounded(until));
                    break false;
                }
                PreStop::Delay(_)
                    if lifecycle.pre_stop.is_some() && cutoff.is_none_or(|at| now < at) =>
                {
                    io.emit(Output::PreStop {
                        task: task.clone(),
                        container,
                        assignment: Arc::clone(&assignment),
                    });
                    PreStop::Hook(after(lifecycle.pre_stop_timeout) + limits::HOOK_SLACK)
                }
                PreStop::Delay(_) | PreStop::Hook(_) => {
                    self.cancel_pre_stop(io, task);
                    kill.deadline = now + grace;
                    PreStop::Done
                }
            };
        };
        *self.kill_mut(task) = kill;
        is_done
    }

    /// Stops waiting for the steps, and kills the hook in case it still runs.
    fn cancel_pre_stop(&mut self, io: &mut Io, task: &TaskKey) {
        io.timers.stop(&Timer::PreStop(task.clone()));
        let kill = self[task].kill;
        if kill.is_some_and(|kill| matches!(kill.pre_stop, PreStop::Hook(_))) {
            io.cancel(task);
        }
    }

    pub fn kill_mut(&mut self, task: &TaskKey) -> &mut Kill {
        self[task].kill.as_mut().expect("the task is being killed")
    }

    /// Cancels the preparation of a task that has been killed.
    pub fn cancel_preparation(&mut self, store: &Store, io: &mut Io, task: &TaskKey) {
        let kill = self[task].kill;
        let own = &store[task].assignment;
        let fetches = !own.spec.uris().is_empty()
            || own.spec.image().is_some()
            || own.needs_network_namespace();
        if fetches && kill.is_some_and(|kill| store.is_written(kill.recorded)) {
            io.cancel(task);
        }
    }

    /// Whether a task has a kill on disk, which may be a recovered one.
    pub fn is_kill_written(&self, store: &Store, task: &TaskKey) -> bool {
        let kill = self[task].kill;
        store[task].is_killed() && kill.is_none_or(|it| store.is_written(it.recorded))
    }
}
