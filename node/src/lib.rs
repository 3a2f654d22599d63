//! The `shoal` program: the command tree, and the wiring that starts a node from the shell crates.
//!
//! Scheduling, replication and membership rules are in the pure crates; IO is in the shell crates
//! beside this one. See `ARCHITECTURE.md`.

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
