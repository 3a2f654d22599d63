//! Keeps the worker of lanes informed about the agent's lane tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::task::Exit;
use shoal_api::{Bugs, Instant, Prng, Reason, TaskKey, TaskState};
use shoal_lanes::message::{Fate, Outcome};
use shoal_lanes::worker::{self, LaneView, Order, Readiness, Worker, is_lane_task};

use crate::checkpoint::{StoredState, StoredTask};
use crate::io::{Io, Output, Timer};
use crate::store::Store;

/// The lanes of an agent.
#[derive(Debug)]
pub(crate) struct Lanes {
    worker: Worker,
    /// Acknowledged tasks whose end is not on disk yet. Until it is, the keeper must remember that they ran.
    acknowledged: BTreeSet<TaskKey>,
    /// The value of [`Timer::Lanes`].
    deadline: Option<Instant>,
}

impl Lanes {
    /// Recovers the lane tasks. Pins follow when the keeper has reported.
    pub fn recovered(now: Instant, state: &StoredState, rng: Prng, bugs: Bugs) -> Lanes {
        let mut worker = Worker::new(now, rng, bugs);
        for (task, stored) in state.tasks.iter().filter(|(task, _)| is_lane_task(task)) {
            worker.adopt(&stored.assignment);
            match outcome(stored) {
                Some(outcome) => worker.ended(now, task, outcome),
                None if stored.state() == TaskState::Running => worker.started(task),
                None => {}
            }
        }
        Lanes {
            worker,
            acknowledged: BTreeSet::new(),
            deadline: None,
        }
    }

    pub fn step(&mut self, now: Instant, input: worker::Input) {
        self.worker.step(now, input);
    }

    /// Serves a pin that is on disk, or retires it if it has been killed.
    pub fn sync_pin(&mut self, store: &Store, pin: &TaskKey) {
        let stored = &store[pin];
        if stored.is_ended() {
            return;
        }
        self.worker.add_pin(Arc::clone(&stored.assignment));
        if stored.kill.is_some() {
            self.worker.retire_pin(pin);
        }
    }

    pub fn view(&self) -> Vec<LaneView> {
        self.worker.view()
    }

    /// Notes that a task's result has been acknowledged.
    pub fn acknowledge(&mut self, task: &TaskKey) {
        self.acknowledged.insert(task.clone());
    }

    /// Reports a task's state to the worker. `is_written` says whether it is on disk. Returns whether to forget the task.
    pub fn observe(&mut self, now: Instant, stored: &StoredTask, is_written: bool) -> bool {
        let task = &stored.assignment.key;
        let Some(outcome) = outcome(stored) else {
            if stored.state() == TaskState::Running {
                self.worker.started(task);
            }
            return false;
        };
        // After a crash, the agent would start a task whose launch is on disk and whose end is not.
        if is_written || outcome.fate() != Fate::NotStarted {
            self.worker.ended(now, task, outcome);
        }
        is_written && self.acknowledged.remove(task)
    }

    pub fn poll_order(&mut self, now: Instant, readiness: Readiness) -> Option<Order> {
        self.worker.wake(now, readiness);
        self.worker.poll_order()
    }

    /// Passes on the worker's outputs and its deadline.
    pub fn flush(&mut self, io: &mut Io) {
        while let Some(output) = self.worker.poll_output() {
            io.emit(Output::Lane(output));
        }
        let deadline = self.worker.next_deadline();
        if deadline != std::mem::replace(&mut self.deadline, deadline) {
            io.timers.set_or_stop(Timer::Lanes, deadline);
        }
    }
}

/// The result of a lane task that has ended.
fn outcome(stored: &StoredTask) -> Option<Outcome> {
    let end = stored.latest().filter(|end| end.state.is_terminal())?;
    let is_out_of_memory = matches!(end.reason, Some(Reason::ContainerLimitationMemory(_)));
    let exit = end.exit.or(is_out_of_memory.then_some(Exit::Signal(9)));
    let never_ran = [
        Reason::ContainerLaunchFailed,
        Reason::TaskKilledDuringLaunch,
        Reason::ResourcesUnknown,
    ];
    let fate = match exit {
        Some(_) => Fate::Ended,
        None if end.reason.is_some_and(|why| never_ran.contains(&why)) => Fate::NotStarted,
        None => Fate::Unknown,
    };
    let message = match stored.spec().completion_time() {
        Some(timeout) if stored.overdue => format!("the task timed out after {timeout:?}"),
        Some(_) | None if exit.is_none() || end.reason.is_some() => end.message.to_string(),
        Some(_) | None if end.state == TaskState::Killed => "the task was killed".to_owned(),
        Some(_) | None => String::new(),
    };
    let mut outcome = Outcome::new(fate, message);
    match exit {
        Some(Exit::Code(code)) => outcome.exit_code = Some(code.into()),
        Some(Exit::Signal(signal)) => outcome.signal = Some(signal.into()),
        None => return Some(outcome),
    }
    if let Some(start) = stored.started() {
        let nanos = (end.timestamp.as_nanos()).saturating_sub(start.as_nanos());
        outcome.duration_us = u64::try_from(nanos / 1_000).unwrap_or(0);
    }
    Some(outcome)
}
