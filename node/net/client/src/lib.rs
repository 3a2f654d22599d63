//! A blocking client of the HTTP API, and the wire types that agents use too. `shoal-v1` has the other types.
//!
//! # Modules
//!
//! - `client`, `transport`, `stream`, `compat`: requests, server-sent events, and errors without a
//!   code.
//! - `target`, `context`, `contexts`, `discovery`: the choice of the cluster, and context files.
//! - `access`, `verifier`: credentials and server verification.
//! - `copy`, `exec`, `lanes`, `port_forward`, `resolve`, `secrets`, `sync`, `trash`: wire types.
//! - `prometheus`: queries a Prometheus server.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod access;
pub mod client;
mod compat;
pub mod context;
pub mod contexts;
pub mod copy;
pub mod discovery;
pub mod exec;
pub mod lanes;
pub mod limits;
pub mod port_forward;
pub mod prometheus;
pub mod resolve;
pub mod secrets;
pub mod stream;
pub mod sync;
pub mod target;
mod transport;
pub mod trash;
mod verifier;

pub use access::source_address;
