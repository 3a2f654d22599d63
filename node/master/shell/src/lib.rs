//! Runs the master state machine: its thread, disk and peer connections, the event buffer and notifications.
//!
//! # Modules
//!
//! - `drive`: the master's thread and peer connections. `drive::disk` passes writes to the log
//!   thread of `shoal-disk`, which syncs them, and `drive::machine` confirms them as
//!   `Input::Persisted`. The same two modules handle a full disk. `drive::outbox` batches messages
//!   to agents.
//! - `controllers`: drives the state machines of the leader's controllers.
//! - `auto_promote`, `known_members`, `outputs`: run the controllers that promote spare masters,
//!   remember gossip members and collect the output of job runs.
//! - `notify`: notifications and heartbeats.
//! - `backups`: scheduled backups.
//! - `events`: the event buffer. `drive::machine` puts each `Output::Events` into `events::ring`,
//!   from which the API's handlers read.
//! - `status_cache`, `metrics`: the latest published status; gauges of the ledger.
//! - `records`: access to the ledger's record store.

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
