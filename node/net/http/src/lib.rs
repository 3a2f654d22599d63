//! The HTTP server and the HTTP client, with their limits. Routes and handlers are in `node/serve`.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod body;
pub mod bounds;
pub mod client;
pub mod gzip;
pub mod limits;
mod offload;
pub mod query;
pub mod reply;
pub mod server;
