//! A blocking client of the HTTP API, and the wire types that it shares with the server.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod access;
pub mod backups;
pub mod client;
pub mod context;
pub mod contexts;
pub mod discovery;
pub mod drain;
pub mod exec;
pub mod jobs;
pub mod join_tokens;
pub mod lanes;
pub mod lifecycle;
pub mod limits;
pub mod placement;
pub mod port_forward;
pub mod published;
pub mod resolve;
pub mod rollouts;
pub mod secrets;
pub mod sites;
pub mod status;
pub mod stream;
pub mod target;
pub mod tokens;
mod transport;
pub mod trash;
pub mod upgrade;
mod verifier;
