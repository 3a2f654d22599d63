//! The Mesos HTTP APIs: scheduler, operator, agent and executor (v1), and the version 0 endpoints.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod adoption;
pub mod agent;
mod audit;
mod file_replies;
pub mod libprocess;
pub mod limits;
pub mod logging;
pub mod maintenance;
mod node_log;
pub mod operator;
pub mod reservations;
pub mod roles;
pub mod sandboxes;
pub mod scheduler;
pub mod snapshot;
pub mod teardown;
pub mod v0;
pub mod v1;
