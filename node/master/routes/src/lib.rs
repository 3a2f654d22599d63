//! A master's side of the feeds for routes and private networks. The agent's side is `shoal_proxy`.
//!
//! A master derives a [`table`] from its applied state. Its [`hub`] sends the changes to agents, and keeps their
//! [`reports`] in memory.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod floating;
pub mod hub;
pub mod limits;
pub mod networks;
pub mod reports;
pub mod table;
