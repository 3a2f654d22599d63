//! The coordination store: a ledger module with ZooKeeper's data model, from format level 2.
//!
//! It holds a tree of versioned nodes and the sessions that own its ephemeral nodes. Watches, wire formats and
//! authentication do not live here. `docs/internals/kv.md` describes the design.
//!
//! # Modules
//!
//! - `command`, `apply`, `operations`, `error`: commands, atomic transactions and operations on
//!   nodes.
//! - `store`, `path`: tables, reads and paths.
//! - `access`: scopes and ACLs.
//! - `expiry`, `rate`: session deadlines; the rate limit.
//! - `level2`: the limits that differ by format level.

mod access;
mod apply;
mod command;
mod error;
mod expiry;
mod level2;
pub mod limits;
mod operations;
pub mod path;
mod rate;
mod store;
#[cfg(test)]
mod tests;

pub use access::{Acl, Caller, Id, Permission, Scope};
pub use apply::{Applied, Audience, Change, NodeEvent};
pub use command::{
    Action, Attach, Close, Command, Done, Expire, Kind, Mode, Open, Operation, Outcome, Share,
    Stat, Transaction, Verdict, Write,
};
pub use error::Error;
pub use expiry::Expiry;
pub use rate::Rate;
pub use store::{Kv, Node, Session};
