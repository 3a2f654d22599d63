//! Stops all processes when the machine shuts down.
//!
//! The agent first marks each running task as *interrupted*, with a RUNNING update whose reason is `AgentRestarted`.
//! The update takes the instance out of the routes. Once it is on disk, the task stops as for a kill, and its exit code
//! is ignored. Pins, standbys and tasks with `Offline::Restart` do not end, so they resume after a boot without
//! a master. A service keeps running, and stays in the routes, while [`StopOrder`] lets it wait for its dependents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::policy::Offline;
use shoal_api::{Reason, Room, Source, TaskKey, TaskState, Timestamp};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::io::Timer;
use crate::limits;
use crate::offline::stop_order::StopOrder;
use crate::status::Draft;
use crate::tasks::{Kill, Stage, lost_state};

/// The phase of a shutdown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// Processes are left.
    Stopping {
        /// The tasks whose preparation has been cancelled.
        cancelled: BTreeSet<TaskKey>,
    },
    /// Updates are on their way to the ledger.
    Reporting,
    /// The machine may power off.
    Done,
}

impl Agent {
    /// Whether [`crate::Input::MachineShutdown`] has arrived.
    pub fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Whether the shutdown has nothing more to wait for.
    pub fn is_ready_for_power_off(&self) -> bool {
        self.shutdown == Some(Shutdown::Done)
    }

    pub(crate) fn begin_shutdown(&mut self) {
        if self.is_shutting_down() {
            return;
        }
        let cancelled = BTreeSet::new();
        self.shutdown = Some(Shutdown::Stopping { cancelled });
        let mut stop_times = BTreeMap::<String, Duration>::new();
        let mut longest = Duration::ZERO;
        for task in self.tasks.with_process(&self.store) {
            let time = self.executors.stop_time(&self.store, &self.tasks, task);
            longest = longest.max(time);
            if let Some(service) = self.store[task].service_name() {
                let known = stop_times.entry(service).or_default();
                *known = time.max(*known);
            }
        }
        self.stop_order = StopOrder::new(self.io.now, &self.store.dependencies, &stop_times);
        let last_turn = self.stop_order.deadlines().max().unwrap_or(self.io.now);
        let wait = longest
            .saturating_add(last_turn.since(self.io.now))
            .saturating_add(limits::SHUTDOWN_SLACK);
        self.io
            .schedule(Timer::Shutdown, wait.min(limits::MACHINE_SHUTDOWN));
        self.report_room();
    }

    /// Stores the dependencies from a master. During a shutdown they lack the stopped services, which the boot needs.
    pub(crate) fn store_dependencies(&mut self, graph: bytes::Bytes) {
        if !self.is_shutting_down() && graph != self.store.encoded_dependencies() {
            self.record(Record::Dependencies(graph));
        }
    }

    /// Advances a shutdown at the end of each step.
    pub(crate) fn advance_shutdown(&mut self) {
        if !self.is_shutting_down() || self.stopping || self.keeper != Keeper::Known {
            return;
        }
        let all = Vec::from_iter(self.tasks.with_process(&self.store).cloned());
        // A task whose launch is being written ends in this step.
        let is_started = |it: &&TaskKey| !self.tasks.is_in(it, Stage::Writing);
        let tasks = all.iter().filter(is_started);
        let live = BTreeSet::from_iter(tasks.filter_map(|it| self.store[it].service_name()));
        self.stop_order
            .advance(self.io.now, &self.store.dependencies, &live);
        let deadline = self.stop_order.deadlines().min();
        self.io.timers.set_or_stop(Timer::StopOrder, deadline);
        for task in all {
            self.interrupt(&task);
        }
        if matches!(self.shutdown, Some(Shutdown::Stopping { .. }))
            && self.tasks.with_process(&self.store).next().is_none()
        {
            self.shutdown = Some(Shutdown::Reporting);
            self.io.schedule(Timer::Shutdown, limits::SHUTDOWN_REPORT);
        }
        if self.shutdown == Some(Shutdown::Reporting)
            && self.store.is_synced()
            && !self.status.has_unconfirmed()
        {
            self.shutdown = Some(Shutdown::Done);
            self.io.timers.stop(&Timer::Shutdown);
        }
    }

    fn interrupt(&mut self, task: &TaskKey) {
        let runtime = &self.tasks[task];
        if self.store[task].is_killed() || runtime.is_standing_down {
            return;
        }
        match runtime.stage {
            Stage::Writing => {
                let dropped = self
                    .draft(TaskState::Dropped, Source::Agent)
                    .with_reason(Reason::TaskKilledDuringLaunch)
                    .with_message("the machine shut down before the task started");
                self.end(task, dropped);
            }
            Stage::Requested => {
                if let Some(Shutdown::Stopping { cancelled }) = &mut self.shutdown
                    && cancelled.insert(task.clone())
                {
                    self.io.cancel(task);
                }
            }
            Stage::Running if self.stop_order.is_waiting(&self.store[task]) => {}
            Stage::Running if self.is_standby(task) => self.stand_down(task),
            Stage::Running if !self.tasks.is_interrupted(&self.store, task) => {
                self.tasks.release(&mut self.io, task);
                self.checks.stop(&mut self.io, task);
                let mark = self
                    .draft(TaskState::Running, Source::Executor)
                    .with_reason(Reason::AgentRestarted)
                    .with_message("the machine is shutting down");
                let ticket = self.report(task, mark);
                let mut kill = Kill::quiet(self.io.now + self.store[task].grace(None));
                // A full disk must not prevent the graceful stop.
                if self.room == Room::Free {
                    kill.recorded = ticket;
                }
                self.tasks[task].kill.get_or_insert(kill);
                self.advance_process(task);
            }
            Stage::Recovered | Stage::Running | Stage::Down | Stage::Dormant | Stage::Ended => {}
        }
    }

    /// The process of an interrupted task has exited, or will not start.
    pub(crate) fn end_interrupted(&mut self, task: &TaskKey, at: Timestamp) {
        let state = lost_state(self.store[task].is_killed());
        let end = Draft::new(state, Source::Agent, at)
            .with_reason(Reason::AgentRestarted)
            .with_message("the machine shut down, which stopped the task");
        let policy = self.store.restart_policy(task);
        match policy.map(|it| it.restarts.offline) {
            _ if !self.is_shutting_down() || self.is_standby(task) => self.end_or_hold(task, end),
            Some(Offline::Restart) => self.tasks.hold_down(&mut self.io, task, end),
            Some(Offline::Wait | Offline::Keep) | None => self.end(task, end),
        }
    }
}
