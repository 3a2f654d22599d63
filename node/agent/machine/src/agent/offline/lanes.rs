//! Connects the worker of lanes to the agent's tasks.
//!
//! A lane's pin is a task without a process. The agent launches a lane task itself, and never reports it to masters. It
//! is otherwise an ordinary task, and stays in the store until its result is acknowledged.

use shoal_api::{Bug, Room, Source, TaskKey, TaskState};
use shoal_lanes::worker::{LaneView, Order, Readiness, is_lane_task};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Record, Ticket};
use crate::tasks::Notice;

impl Agent {
    /// The state of each lane pin on this agent.
    pub fn lanes(&self) -> Vec<LaneView> {
        self.lanes.view()
    }

    /// Reports the state of a lane task to the worker. Called when an update is created, and when it is on disk.
    pub(crate) fn sync_lane_task(&mut self, task: &TaskKey) {
        if !is_lane_task(task) || self.store.get(task).is_none() {
            return;
        }
        let (now, is_written) = (self.io.now, self.status.is_written(&self.store, task));
        if self.lanes.observe(now, &self.store[task], is_written) {
            // Not `Agent::forget`: lane tasks would displace all others from the list of completed tasks.
            let (fence, task) = (self.store.fence, task.clone());
            self.discard(&task);
            self.record(Record::Forgotten { fence, task });
        }
    }

    /// Carries out what the worker has decided during this step.
    pub(crate) fn reconcile_lanes(&mut self) {
        if self.stopping {
            return;
        }
        let readiness = match self.admission() == Room::Free && self.keeper == Keeper::Known {
            true => Readiness::Ready,
            false => Readiness::Paused,
        };
        while let Some(order) = self.lanes.poll_order(self.io.now, readiness) {
            self.execute_order(order);
        }
        self.lanes.flush(&mut self.io);
    }

    fn execute_order(&mut self, order: Order) {
        match order {
            Order::Launch(assignment) => {
                let task = assignment.key.clone();
                self.launch(self.store.fence, assignment);
                if self.config.bugs.has(Bug::LaneSpawnBeforeSync) && self.tasks.get(&task).is_some()
                {
                    self.tasks[&task].launched = Ticket(0);
                    self.advance_process(&task);
                }
            }
            Order::Kill(task) => self.kill(self.store.fence, &task, None, Notice::Terminal),
            Order::Forget(task) => {
                self.lanes.acknowledge(&task);
                self.sync_lane_task(&task);
            }
            Order::Release(pin) if self.store[&pin].is_ended() => {}
            Order::Release(pin) => {
                let end = self.draft(TaskState::Killed, Source::Executor);
                self.end(&pin, end);
            }
        }
    }
}
