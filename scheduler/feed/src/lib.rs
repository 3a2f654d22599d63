//! The feed: keeps an agent's copy of a table equal to a master's by sending only the rows that changed.
//!
//! A [`Table`] is any encoded protobuf message, and its [`Version`] is a hash of that encoding. A version therefore means
//! the same on every master and after a restore. A [`Publisher`] answers a version with an [`Update`], which the
//! subscriber passes to [`Table::apply`]. The [`client`] chooses masters, and sends reports to their [`Inbox`].
//!
//! Sockets, authorization and the meaning of rows do not live here. See `docs/internals/feed.md`.
//!
//! # Modules
//!
//! - `table`, `patch`: versioned tables and their differences.
//! - `publisher`, `subscription`, `inbox`: a master's side.
//! - `client`, `backoff`: an agent's side.
//! - `wire`: the messages.

mod backoff;
pub mod client;
mod inbox;
pub mod limits;
mod patch;
mod publisher;
mod subscription;
mod table;
#[cfg(test)]
mod tests;
mod wire;

pub use backoff::Backoff;
pub use inbox::{Inbox, Stamp};
pub use publisher::Publisher;
pub use subscription::Subscription;
pub use table::{Gap, Table, Update, Version};
pub use wire::{FeedRequest, FeedResponse};
