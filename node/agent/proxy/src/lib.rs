//! Published ports: an agent's TCP and UDP proxy, and the routes that masters send to it.
//!
//! A master derives a table from its applied state and sends it (`shoal_routes`). Each [`agent`] selects its
//! own ports from that table, and its data plane process runs the [`listeners`].
//! Routes are not stored in the ledger.
//!
//! # Modules
//!
//! - `agent`, `follow`, `protocol`, `store`: receive the routes, store them and pass them to the
//!   data plane.
//! - `listeners`, `relay`, `udp`, `proxy_header`: sockets, TCP and UDP forwarding, and the PROXY
//!   protocol.
//! - `pool`: round robin and failover.
//! - `failed_agents`, `paths`, `probes`, `site`: detect unusable instances.
//! - `http`, `ingress`, `setup`: the routes and settings of the ingress.
//! - `networks`, `floating`: private networks; floating addresses.
//! - `metrics`, `traffic`: counters; traffic per service.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod agent;
pub mod failed_agents;
pub mod floating;
pub mod follow;
pub mod http;
pub mod ingress;
pub mod limits;
pub mod listeners;
mod metrics;
pub mod networks;
mod paths;
mod pool;
mod probes;
pub mod protocol;
mod proxy_header;
mod relay;
pub mod setup;
pub mod site;
mod store;
#[cfg(test)]
mod tests;
pub mod traffic;
mod udp;

pub use probes::explain_failure;
pub use shoal_ingress::access_files;
pub use shoal_publishing::{conflict, exposure, ownership};
