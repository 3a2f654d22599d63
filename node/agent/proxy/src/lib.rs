//! Published ports: an agent's TCP proxy, and the routes that masters send to it.
//!
//! A master derives a [`table`] from its applied state and sends it through its [`hub`]. Each [`agent`] selects its
//! own ports from that table and listens on them. Routes are not stored in the ledger.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod agent;
pub mod conflict;
pub mod exposure;
mod follow;
pub mod hub;
pub mod limits;
mod listeners;
pub mod metrics;
mod pool;
pub mod protocol;
mod relay;
pub mod table;
#[cfg(test)]
mod tests;
