//! A blocking client of the HTTP API, and the wire types that agents use too. `shoal-v1` has the other types.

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
