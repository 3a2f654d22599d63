//! Runs the agent state machine: sandboxes, isolation, networks, the keeper connection and commands in tasks.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod exec;
pub mod limits;
mod lock;
pub mod metrics;
pub mod runtime;
pub mod settings;
