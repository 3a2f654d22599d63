//! The data plane: the process that forwards an agent's traffic, so that connections outlive the agent.
//!
//! The agent's [`Supervisor`] starts the [`process`] on demand, and sends it the configuration of each
//! [`component::Component`]. The process stores nothing and never contacts a master.
//!
//! # Modules
//!
//! - `supervisor`: the agent's side, which starts, configures and replaces the process.
//! - `process`, `component`, `components`: `shoal dataplane`, and the components that it runs.
//! - `protocol`, `directory`: the control socket's messages; the lock, socket and log files.
//! - `log`, `samples`: carry the log and the metrics to the agent.

// `eprintln!` panics when standard error is on a full disk.
#![warn(clippy::print_stderr)]

pub mod component;
pub mod components;
mod directory;
pub mod limits;
mod log;
pub mod process;
mod protocol;
mod samples;
mod supervisor;

pub use directory::dismiss;
pub use supervisor::{Settings, Supervisor, status};
