//! `shoal chaos`: injects and halts faults, and runs experiments.
//!
//! An experiment runs in this process and uses only the public API. If the process dies, each fault still ends at its
//! time limit.
//!
//! # Modules
//!
//! - `flags`, `command`, `faults`: the commands and their API calls.
//! - `file`, `builtin`, `runner`, `local`: experiment files; built-in experiments; their execution;
//!   local commands.
//! - `monitor`, `probe`, `series`: probes, availability and recovery time.
//! - `entrance`, `clients`, `request`: simulated client traffic.
//! - `prediction`, `outcome`, `report`: comparison with `shoal plan --lose`; results; text and
//!   JUnit output.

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
