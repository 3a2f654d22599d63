//! ZooKeeper's client protocol: its wire format, and the state machine that serves it from the coordination store.
//!
//! Sockets, TLS and the verification of credentials are the shell's. `docs/internals/kv.md` describes the design.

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
