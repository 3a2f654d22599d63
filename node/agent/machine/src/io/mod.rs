//! The boundary to the shell: inputs, outputs, timers and counters.

mod executor_api;
mod port;
mod timer;

pub use executor_api::{
    ExecutorAnswer, ExecutorCall, ExecutorEvent, ExecutorRequest, RequestNumber,
};
pub use port::{
    ConnectionId, End, Failure, Input, KeeperEvent, KeeperTask, Manual, Output, OverrideInput,
    OverrideOutput, Process, SessionChange, Signal, Spawn, Start, Use,
};
pub(crate) use timer::{Timer, Timers};
