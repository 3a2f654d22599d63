//! ZooKeeper's client protocol: its wire format, and the state machine that serves it from the coordination store.
//!
//! Sockets, TLS and the verification of credentials are the shell's. `docs/internals/kv.md` describes the design.
//!
//! # Modules
//!
//! - `server`, `connection`: the state machine; request order and the lease of one connection.
//! - `wire`, `request`, `reply`: the Jute encoding; requests; replies.
//! - `reads`, `watches`, `pacer`: reads; watches; the write rate limit.
//! - `sasl`: DIGEST-MD5 authentication.

mod connection;
pub mod limits;
mod pacer;
mod reads;
pub mod reply;
pub mod request;
pub mod sasl;
mod server;
#[cfg(test)]
mod tests;
mod watches;
pub mod wire;

pub use server::{Input, Output, Server, Taken};
