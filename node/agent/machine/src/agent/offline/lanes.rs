//! Connects the worker of lanes to the agent's tasks.
//!
//! A lane's pin is a task without a process. The agent launches a lane task itself, and never reports it to masters. It
//! is otherwise an ordinary task, and stays in the store until its result is acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::task::{Assignment, Exit};
use shoal_api::{Dice, Instant, Plant, Plants, Reason, Room, Source, TaskKey, TaskState};
use shoal_lanes::message::{Fate, Outcome};
use shoal_lanes::worker::{self, LaneView, Order, Readiness, Worker, is_lane_task};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Book, Record, Standing, Ticket};
use crate::io::{Output, Timer};
use crate::store::Store;
use crate::tasks::Saying;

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
    pub fn recovered(now: Instant, book: &Book, dice: Dice, plants: Plants) -> Lanes {
        let mut worker = Worker::new(now, dice, plants);
        for (task, standing) in book.tasks.iter().filter(|(task, _)| is_lane_task(task)) {
            worker.adopt(&standing.assignment);
            match outcome(standing) {
                Some(outcome) => worker.ended(now, task, outcome),
                None if standing.state() == TaskState::Running => worker.started(task),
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
        let standing = &store[pin];
        if standing.is_ended() {
            return;
        }
        self.worker.add_pin(Arc::clone(&standing.assignment));
        if standing.kill.is_some() {
            self.worker.retire_pin(pin);
        }
    }
}

/// The result of a lane task that has ended.
fn outcome(standing: &Standing) -> Option<Outcome> {
    let end = standing.latest().filter(|end| end.state.is_terminal())?;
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
    let message = match standing.spec().completion_time() {
        Some(timeout) if standing.overdue => format!("the task timed out after {timeout:?}"),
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
    if let Some(start) = standing.started() {
        let nanos = (end.timestamp.as_nanos()).saturating_sub(start.as_nanos());
        outcome.duration_us = u64::try_from(nanos / 1_000).unwrap_or(0);
    }
    Some(outcome)
}

impl Agent {
    /// The state of each lane pin on this agent.
    pub fn lanes(&self) -> Vec<LaneView> {
        self.lanes.worker.view()
    }

    /// Reports the state of a lane task to the worker. Called when an update is created, and when it is on disk.
    pub(crate) fn settle_lane_task(&mut self, task: &TaskKey) {
        if !is_lane_task(task) {
            return;
        }

        let Some(standing) = self.store.get(task) else {
            return;
        };
        let Some(outcome) = outcome(standing) else {
            if standing.state() == TaskState::Running {
                self.lanes.worker.started(task);
            }
            return;
        };
        let is_written = self.status.is_written(&self.store, task);
        // After a crash, the agent would start a task whose launch is on disk and whose end is not.
        if is_written || outcome.fate() != Fate::NotStarted {
            self.lanes.worker.ended(self.io.now, task, outcome);
        }
        if is_written && self.lanes.acknowledged.remove(task) {
            // Not `Agent::forget`: lane tasks would displace all others from the list of completed tasks.
            let (fence, task) = (self.store.fence, task.clone());
            self.discard(&task);
            self.record(Record::Forgotten { fence, task });
        }
    }

    /// Carries out what the worker has decided during this step.
    pub(crate) fn settle_lanes(&mut self) {
        if self.stopping {
            return;
        }
        let readiness = match self.admission() == Room::Free && self.keeper == Keeper::Known {
            true => Readiness::Ready,
            false => Readiness::Paused,
        };
        loop {
            self.lanes.worker.wake(self.io.now, readiness);
            match self.lanes.worker.poll_order() {
                Some(order) => self.obey_worker(order),
                None => break,
            }
        }
        while let Some(output) = self.lanes.worker.poll_output() {
            self.io.emit(Output::Lane(output));
        }
        let deadline = self.lanes.worker.next_deadline();
        if deadline != std::mem::replace(&mut self.lanes.deadline, deadline) {
            self.io.timers.set_or_stop(Timer::Lanes, deadline);
        }
    }

    fn obey_worker(&mut self, order: Order) {
        match order {
            Order::Launch(assignment) => self.launch_lane_task(assignment),
            Order::Kill(task) => self.kill(self.store.fence, &task, None, Saying::Nothing),
            Order::Forget(task) => {
                self.lanes.acknowledged.insert(task.clone());
                self.settle_lane_task(&task);
            }
            Order::Release(pin) if self.store[&pin].is_ended() => {}
            Order::Release(pin) => {
                let end = self.draft(TaskState::Killed, Source::Executor);
                self.end(&pin, end);
            }
        }
    }

    fn launch_lane_task(&mut self, assignment: Arc<Assignment>) {
        let task = assignment.key.clone();
        self.launch(self.store.fence, assignment);
        if self.config.plants.has(Plant::LaneSpawnBeforeSync) && self.tasks.get(&task).is_some() {
            self.tasks[&task].launched = Ticket(0);
            self.advance_process(&task);
        }
    }
}
