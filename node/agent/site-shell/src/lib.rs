//! Connects an agent's site state machine to gossip, published ports and metrics.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod agent;
pub mod ledger;
mod metrics;
mod routes;
