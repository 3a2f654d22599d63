//! Serves the coordination store: `/shoal/v1/kv`, and ZooKeeper's client protocol.
//!
//! # Modules
//!
//! - `routes`, `store`, `listing`, `sessions`: the HTTP API.
//! - `access`, `acls`, `users`: permissions, ACL changes and SASL users.
//! - `zookeeper`: the ZooKeeper port.

mod access;
mod acls;
pub mod limits;
mod listing;
mod routes;
mod sessions;
mod store;
mod users;
pub mod zookeeper;

pub use routes::answer;
