//! Distributes, verifies and stores the binaries of `shoal upgrade apply`. The decisions are in
//! `shoal_controllers::upgrades`, and the launcher and the watcher are in the `shoal` binary.
//!
//! # Modules
//!
//! - `service`, `follower`, `protocol`: a master's side; a node's side; their messages.
//! - `prepare`, `verify`, `store`: fetch a binary, check its signature and store it.
//! - `health`, `crashes`: the heartbeats of a trial; crash loop detection.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod crashes;
pub mod follower;
pub mod health;
pub mod limits;
mod prepare;
mod protocol;
pub mod service;
pub mod store;
pub mod verify;

pub use protocol::dialer;
