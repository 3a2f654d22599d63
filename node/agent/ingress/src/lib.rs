//! The HTTP and HTTPS reverse proxy of the ingress.
//!
//! [`Ingress`] owns the listeners. `connection` serves one client, `forward` one request, and `backend` pools the
//! connections to one instance. This crate knows nothing of the cluster: it serves a [`config::Config`].
//!
//! # Modules
//!
//! - `ingress`, `workers`, `config`, `table`: listeners, threads, the configuration and its index.
//! - `connection`, `certificates`, `watchdog`, `batch`: client connections, SNI, timeouts and
//!   HTTP/2 writes.
//! - `proxy_protocol`, `client_address`: the client's address behind proxies.
//! - `forward`, `paths`, `query`, `headers`, `refusal`: routing, retries, hop headers and error
//!   responses.
//! - `rules`, `rewrite`, `sticky`: route options, rewrites and sticky sessions.
//! - `basic_auth`, `password_hash`, `forward_auth`, `protection`: authentication and access
//!   control.
//! - `backend`, `sender`, `upload`, `download`: connection pools and bodies.
//! - `outcomes`, `liveness`, `silent`: passive health checks and unreachable hosts.
//! - `visit`, `access`, `access_files`, `counters`, `traffic`: the access log and metrics.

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
