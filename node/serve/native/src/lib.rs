//! Shoal's own interfaces: `/shoal/v1`, DNS and the autoscaler.
//!
//! # Modules
//!
//! - [`v1`]: the handlers of `/shoal/v1`. Its own map lists them by subject.
//! - [`members`], [`keyring`]: the gossip endpoints, which every node serves.
//! - [`dns`]: the DNS server.
//! - [`autoscaler`]: collects the readings for the autoscaler.
//! - [`ingress`], [`networks`]: a master's part in the ingress and in private networks.
//! - [`routes`]: offers the routes of published ports to agents. The API's route table is in
//!   `serve/core`.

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
