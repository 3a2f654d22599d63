//! Connects an agent's site state machine to gossip, published ports and metrics.

// `eprintln!` panics when standard error is closed.

pub mod agent;
pub mod lease;
pub mod ledger;
mod metrics;
pub mod problems;
mod routes;
