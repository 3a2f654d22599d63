//! Drives the master's state machine: its thread, its inputs and its outputs.
//!
//! This module performs IO and makes no decisions. The agent runtime, the gossip driver and the
//! HTTP API are in other crates.

mod addresses;
mod disk;
mod export;
mod feed;
mod founding;
pub mod hello;
mod hold;
mod inbound;
mod inventory;
mod level;
mod machine;
pub mod mailbox;
mod outbox;
pub mod settings;
mod start;
pub mod tunnels;

pub use founding::{Found, Search, found};
pub use start::{MasterParts, Running, start};
