//! Kills tasks. A sidecar's TERM may wait until the main process of its pod has exited.
//!
//! Only the request is checkpointed. After a restart of the agent, the keeper reports each process again.

use std::time::Duration;

use shoal_api::{Fence, Reason, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::checkpoint::Record;
use crate::io::{Signal, Timer};
use crate::tasks::{Kill, Notice, Stage};

impl Agent {
    /// Records a kill, which proceeds once it is on disk. The fence has been checked.
    pub(crate) fn kill(
        &mut self,
        fence: Fence,
        task: &TaskKey,
        grace: Option<Duration>,
        notice: Notice,
    ) {
        let Some(stored) = self.store.get(task) else {
            self.interim.cancel(task);
            self.kill_unknown(fence, task);
            return;
        };
        if stored.is_ended() {
            self.record(Record::Fenced(fence));
            return;
        }
        let requested = grace;
        let grace = self.store[task].grace(requested);
        let recorded = self.record(Record::Killed {
            fence,
            task: task.clone(),
            grace,
        });
        self.checks.stop(&mut self.io, task);
        let deadline = self.io.now + grace;
        let runtime = &mut self.tasks[task];
        let kill = runtime.kill.get_or_insert(Kill {
            recorded,
            ..Kill::quiet(deadline)
        });
        kill.deadline = kill.deadline.min(deadline);
        // The latest request decides, because a recovered kill has lost these settings.
        (kill.requested, kill.notice) = (requested, notice);
        // Every kill is forwarded to a custom executor.
        kill.sent_term &= !runtime.hosted;
        if runtime.stage == Stage::Writing && runtime.hosted {
            self.end_undelivered(task);
        } else if runtime.stage == Stage::Writing {
            self.end_unlaunched(task);
        } else {
            self.store.wait_for(recorded, task);
        }
    }

    /// Kills a task with its own grace period, unless it has ended or is being killed.
    pub(crate) fn kill_once(&mut self, task: &TaskKey) {
        let stored = &self.store[task];
        if stored.kill.is_none() && !stored.is_ended() {
            self.kill(self.store.fence, task, None, Notice::Terminal);
        }
    }

    /// Prepares the graceful stop of a process whose task continues. [`Agent::advance_process`] carries it out.
    pub(crate) fn begin_stop(&mut self, task: &TaskKey) {
        self.tasks.release(&mut self.io, task);
        self.checks.stop(&mut self.io, task);
        let kill = Kill::quiet(self.io.now + self.store[task].grace(None));
        self.tasks[task].kill.get_or_insert(kill);
    }

    /// Once a running task's kill is on disk: reports KILLING, runs the pre-stop steps, sends TERM and schedules KILL.
    /// Only a kill with `Notice::Killing` reports KILLING.
    pub(crate) fn terminate(&mut self, task: &TaskKey) {
        let Some(kill) = self.tasks[task].kill else {
            return;
        };
        if !self.store.is_written(kill.recorded) || kill.sent_kill {
            return;
        }
        if self.store.is_default_executor(task) {
            return self.kill_default_executor(task);
        }
        if self.store.is_pin(task) {
            return self.end_pin(task);
        }
        if kill.notice == Notice::Killing && self.store[task].state() == TaskState::Running {
            self.report(task, self.draft(TaskState::Killing, Source::Executor));
        }
        if !self.tasks.advance_pre_stop(&self.store, &mut self.io, task) || self.awaits_main(task) {
            return;
        }
        let kill = self.tasks.kill_mut(task);
        let (deadline, asked) = (kill.deadline, std::mem::replace(&mut kill.sent_term, true));
        if !asked && !self.executors.shut_down(&mut self.io, task) {
            self.io.signal(task, Signal::Term);
        }
        self.io.timers.set(Timer::Kill(task.clone()), deadline);
    }

    /// The hook of a task has exited.
    pub(crate) fn pre_stopped(&mut self, task: &TaskKey) {
        if self.tasks.end_hook(self.io.now, task) {
            self.advance(task);
        }
    }

    /// Ends a task that was killed before its process started.
    pub(crate) fn end_unlaunched(&mut self, task: &TaskKey) {
        let draft = self
            .draft(TaskState::Killed, Source::Agent)
            .with_reason(Reason::TaskKilledDuringLaunch)
            .with_message("the task was killed before its process was started");
        self.end(task, draft);
    }

    /// Whether TERM for a task must wait for the main process of its pod.
    pub(crate) fn awaits_main(&mut self, task: &TaskKey) -> bool {
        let kill = *self.tasks.kill_mut(task);
        let main = self.executors.stops_after(&self.store, &self.tasks, task);
        let Some(main) = main.filter(|_| !kill.sent_term).cloned() else {
            if self.waiting_sidecars.remove(task) && kill.requested.is_none() {
                self.tasks.kill_mut(task).deadline =
                    self.io.now + self.store[task].grace(self.store[task].kill);
            }
            return false;
        };
        let is_killed = self.store[task].is_killed();
        // The sidecar's end would kill the main task anyway.
        if is_killed && !self.store[&main].is_killed() {
            self.kill(self.store.fence, &main, kill.requested, kill.notice);
        }
        let waits = is_killed
            || self.tasks.is_interrupted(&self.store, task)
            || self.tasks[&main].kill.is_some();
        if waits {
            self.waiting_sidecars.insert(task.clone());
            // An explicit grace period includes the wait.
            if kill.requested.is_some() {
                self.io.timers.set(Timer::Kill(task.clone()), kill.deadline);
            }
        }
        waits
    }

    /// Continues the kills of the sidecars whose main process has exited.
    pub(crate) fn stop_waiting_sidecars(&mut self) {
        let main = |it| self.executors.stops_after(&self.store, &self.tasks, it);
        let due = self.waiting_sidecars.iter().filter(|it| main(it).is_none());
        for task in due.cloned().collect::<Vec<_>>() {
            self.advance(&task);
            self.waiting_sidecars.remove(&task);
        }
    }
}
