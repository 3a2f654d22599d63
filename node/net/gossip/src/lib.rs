//! Runs the membership state machine on real sockets: discovery, tags, the keyring and event handlers.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod domain;
pub mod gossip;
pub mod handlers;
pub mod keyring;
pub mod limits;
pub mod master_tags;
pub mod masters;
pub mod tags;
