//! The HTTP server and the HTTP client, with their limits. Routes and handlers are in `node/serve`.
//!
//! # Modules
//!
//! - `server`, `reply`, `gzip`: the accept loop; responses; compression.
//! - `body`, `bounds`, `offload`: limits on request bodies, and large ones off the IO threads.
//! - `client`: outgoing requests.
//! - `query`: percent-encoding.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

#[cfg(target_os = "linux")]
pub mod body;
pub mod bounds;
pub mod client;
pub mod gzip;
pub mod limits;
#[cfg(target_os = "linux")]
mod offload;
pub mod query;
pub mod reply;
#[cfg(target_os = "linux")]
pub mod server;
