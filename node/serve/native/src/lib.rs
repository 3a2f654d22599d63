//! Shoal's own interfaces: `/shoal/v1`, DNS and the autoscaler.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod autoscaler;
pub mod dns;
pub mod ingress;
pub mod keyring;
pub mod limits;
pub mod members;
pub mod networks;
pub mod routes;
pub mod v1;
