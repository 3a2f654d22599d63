//! Runs the master state machine: its thread, disk and peer connections, the event buffer and notifications.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod auto_promote;
pub mod backups;
pub mod controllers;
pub mod drive;
pub mod events;
pub mod known_members;
pub mod limits;
pub mod metrics;
pub mod notify;
pub mod outputs;
pub mod records;
pub mod status_cache;
