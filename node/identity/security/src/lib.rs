//! The security services of a TLS cluster: what masters answer on the peer port, and what keeps each node's trust
//! store current.
//!
//! # Modules
//!
//! - `serve`, `master`, `leader`: startup and dispatch; the interface to the master; the
//!   controllers.
//! - `enroll`, `seed`, `offline`: joins; a new cluster's first records; a CA for throwaway
//!   clusters.
//! - `trust`, `damage`: certificate renewal; repair of the trust store.
//! - `rotation`, `eviction`: rotation of the gossip key and the CA; node eviction.
//! - `secrets`, `plain_secrets`: delivery of secrets to agents; secrets without TLS.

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
