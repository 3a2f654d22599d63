//! `shoal chaos`: injects and halts faults, and runs experiments.
//!
//! An experiment runs in this process and uses only the public API. If the process dies, each fault still ends at its
//! time limit.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod builtin;
mod clients;
mod command;
mod entrance;
mod faults;
mod file;
mod flags;
pub mod limits;
mod local;
mod monitor;
mod outcome;
mod prediction;
mod probe;
mod report;
mod request;
mod runner;
mod series;

pub use command::halted;
pub use flags::ChaosCommand;
