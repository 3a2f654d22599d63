//! The boundary to the shell: inputs, outputs, timers and counters.

mod executor_api;
mod port;
mod timer;

use std::collections::VecDeque;
use std::time::Duration;

use shoal_api::session::AgentMessage;
use shoal_api::{Instant, TaskKey};

pub use executor_api::{
    ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, RequestNumber,
};
pub use port::{
    ConnectionId, End, Failure, Input, KeeperEvent, KeeperTask, Manual, Output, OverrideInput,
    OverrideOutput, Process, SessionChange, Signal, Spawn, Start, Use,
};
pub(crate) use timer::{Timer, Timers};

/// The time of the current step, and the effects that steps have produced. All parts share one queue, so the shell
/// sees their outputs in the order of the decisions.
#[derive(Debug, Default)]
pub(crate) struct Io {
    pub now: Instant,
    pub timers: Timers,
    pub counters: Counters,
    outputs: VecDeque<Output>,
}

impl Io {
    pub fn new(now: Instant) -> Io {
        Io {
            now,
            ..Io::default()
        }
    }

    pub fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub fn send(&mut self, connection: ConnectionId, message: AgentMessage) {
        self.emit(Output::Send {
            connection,
            message,
        });
    }

    pub fn signal(&mut self, task: &TaskKey, signal: Signal) {
        let task = task.clone();
        self.emit(Output::Signal { task, signal });
    }

    /// Cancels a task's downloads, checks and hooks.
    pub fn cancel(&mut self, task: &TaskKey) {
        self.emit(Output::Cancel { task: task.clone() });
    }

    /// Sets a timer relative to the current step.
    pub fn schedule(&mut self, timer: Timer, wait: Duration) {
        self.timers.set(timer, self.now + wait);
    }

    pub fn notify(&mut self, stream: RequestNumber, event: ExecutorEvent) {
        self.emit(Output::ToExecutor { stream, event });
    }
}

/// Monotonic counters, which the shell exports as metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Launches accepted.
    pub launched: u64,
    /// Launches rejected with a terminal update.
    pub refused: u64,
    /// Commands with a fence that was too low.
    pub stale: u64,
    /// Updates sent, repetitions included.
    pub updates_sent: u64,
    /// Updates sent again.
    pub updates_resent: u64,
    /// Connection attempts.
    pub dials: u64,
    /// Sessions opened.
    pub sessions: u64,
    /// Processes that the keeper knows and this agent does not.
    pub strays: u64,
    /// Unexpected messages.
    pub ignored: u64,
    /// Tasks preempted from revocable resources.
    pub preempted: u64,
    /// Messages forwarded between frameworks and executors.
    pub words: u64,
    /// Processes that were restarted within their task.
    pub restarted: u64,
    /// Processes that were stopped because their exclusive lease expired.
    pub leases_expired: u64,
}
