//! Certificates of the ingress, from ACME, a secret or a private CA.
//!
//! An [`inventory`] lists the host names that need one. The leader's [`issuer`] stores them as [`records`], and every
//! master's [`delivery`] sends them to the agents that run the ingress.
//!
//! # Other modules
//!
//! - `acme`, `account`, `renewal_info`, `transport`: the ACME client.
//! - `dns01`, `cname`, `rfc2136`: DNS-01 challenges.
//! - `private_ca`, `pem`: the private CA; PEM parsing.
//! - `passwords`: password files for basic authentication.
//! - `master`: the interface to the master.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod account;
mod acme;
mod cname;
pub mod delivery;
mod dns01;
pub mod inventory;
pub mod issuer;
pub mod limits;
mod master;
pub mod passwords;
pub mod pem;
pub mod private_ca;
pub mod records;
mod renewal_info;
pub mod rfc2136;
#[cfg(test)]
mod tests;
mod transport;

pub use master::Master;
