//! Cluster secrets: their encrypted versions in the ledger, their delivery to agents, and the agents' offline copies.
//!
//! The agent runtime turns a value into a variable or a file. `docs/internals/secrets.md` describes the design.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod agent;
mod copies;
pub mod delivery;
pub mod limits;
pub mod protocol;
pub mod references;
pub mod store;
