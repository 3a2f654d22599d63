//! Connects an agent's site state machine to gossip, published ports and metrics.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod agent;
mod changes;
pub mod ledger;
mod routes;
