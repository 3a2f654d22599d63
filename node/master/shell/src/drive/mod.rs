//! The drive of the master's machine: its thread, and everything that goes in and out of it.
//!
//! What lives here moves inputs and outputs between the machine and the world, and decides nothing.
//! What deliberately does not: the agent's drive (`executor`), the gossip's (`gossip`), and HTTP
//! (`api`).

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
