//! The security services of a TLS cluster: what masters answer on the peer port, and what keeps each node's trust
//! store current.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod damage;
pub mod enroll;
pub mod eviction;
pub mod leader;
pub mod limits;
pub mod master;
pub mod offline;
pub mod plain_secrets;
pub mod rotation;
mod secrets;
mod seed;
mod serve;
pub mod trust;

pub use serve::start;
