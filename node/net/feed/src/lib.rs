//! The feed: keeps an agent's copy of a table equal to a master's by sending only the rows that changed.
//!
//! A [`Table`] is any encoded protobuf message, and its [`Version`] is a hash of that encoding. A version therefore means
//! the same on every master and after a restore. A [`Publisher`] answers a version with an [`Update`], which the
//! subscriber passes to [`Table::apply`].
//!
//! Connections, authorization and the meaning of rows do not live here. See `docs/internals/feed.md`.

pub mod limits;
mod patch;
mod publisher;
mod table;
#[cfg(test)]
mod tests;

pub use publisher::Publisher;
pub use table::{Gap, Table, Update, Version};
