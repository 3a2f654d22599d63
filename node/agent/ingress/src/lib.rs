//! The HTTP and HTTPS reverse proxy of the ingress.
//!
//! [`Ingress`] owns the listeners. `connection` serves one client, `forward` one request, and `backend` pools the
//! connections to one instance. This crate knows nothing of the cluster: it serves a [`config::Config`].

mod access;
pub mod access_files;
mod backend;
mod basic_auth;
mod batch;
mod certificates;
mod client_address;
pub mod config;
mod connection;
mod counters;
mod download;
mod forward;
mod forward_auth;
mod headers;
mod ingress;
pub mod limits;
pub mod liveness;
pub mod outcomes;
mod password_hash;
mod paths;
pub mod protection;
mod proxy_protocol;
mod query;
mod refusal;
mod rewrite;
mod rules;
mod sender;
pub mod silent;
mod sticky;
mod table;
#[cfg(test)]
mod tests;
pub mod traffic;
mod upload;
mod visit;
mod watchdog;
mod workers;

pub use access::dropped_access_lines;
pub use backend::{Dial, dial_directly};
pub use basic_auth::is_password_file;
pub use client_address::range;
pub use counters::{CLASSES, REASONS};
pub use ingress::Ingress;
