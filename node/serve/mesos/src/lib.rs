//! The Mesos HTTP APIs: scheduler, operator, agent and executor (v1), and the version 0 endpoints.
//!
//! # Modules
//!
//! - `scheduler`, `adoption`: the v1 scheduler API; frameworks from before a migration to TLS.
//! - `operator`, `agent`: the operator API on a master; the endpoints of an agent.
//! - `libprocess`: the protocol of the v0 drivers.
//! - `v0`, `snapshot`: the v0 read endpoints; `/metrics/snapshot`.
//! - `maintenance`, `reservations`, `roles`, `teardown`, `logging`: administration.
//! - `sandboxes`, `node_log`, `file_replies`: `/files`.
//! - `v1`, `audit`: shared headers and errors; names for the audit log.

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
