//! Blocking netlink requests: links, routes, WireGuard, nftables, tracked flows and sockets.
//!
//! `netlink-bindings` encodes the messages, and its types stay in this crate. A function acts on the network namespace
//! of the calling thread, and a handle on the one in which it was opened. Errors are the kernel's error numbers.
//!
//! # Modules
//!
//! - `route`: links, addresses and routes.
//! - `nftables`, `conntrack`: firewall tables; tracked flows.
//! - `wireguard`: keys and peers.
//! - `sockets`: lists and aborts TCP sockets.
//! - `socket`, `timeout`: the netlink socket; the time limit of a request.
//! - `namespace`: switching network namespaces.

pub mod conntrack;
pub mod limits;
pub mod namespace;
pub mod nftables;
pub mod route;
mod socket;
pub mod sockets;
#[cfg(test)]
mod tests;
mod timeout;
pub mod wireguard;
