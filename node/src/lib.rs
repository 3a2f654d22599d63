//! The `shoal` program: the command tree, and the wiring that starts a node from the shell crates.
//!
//! Scheduling, replication and membership rules are in the pure crates; IO is in the shell crates
//! beside this one. See `ARCHITECTURE.md`.
//!
//! # Modules
//!
//! - `commands`, `dev`, `doctor`: the command line, `shoal dev` and its checks of a machine.
//! - `node`: startup and shutdown order; start at `run`.
//! - `listeners`, `dispatch`, `local_control`, `facts`: HTTP and DNS ports, request dispatch, the
//!   control socket and `/flags`.
//! - `address`, `discovery`, `uplink`: the node's address; finding members and masters.
//! - `duplicate`, `standing`: refuse a copied data directory; stop because of the membership state.
//! - `reload`, `shutdown`, `systemd`, `upgrade`: SIGHUP, machine shutdown, systemd and the choice
//!   of the binary.
//! - `chaos`, `controllers`, `forwarding`, `isolation`, `publish`, `security`: wire one subsystem
//!   each.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod address;
mod chaos;
pub mod commands;
mod controllers;
pub mod dev;
mod discovery;
pub mod dispatch;
pub mod doctor;
mod duplicate;
pub mod facts;
mod forwarding;
mod isolation;
pub mod limits;
mod listeners;
mod local_control;
pub mod node;
#[cfg(test)]
mod openapi;
mod publish;
pub mod reload;
mod security;
mod shutdown;
mod standing;
mod systemd;
mod upgrade;
mod uplink;
