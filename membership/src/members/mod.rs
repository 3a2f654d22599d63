//! This node's view of the members: their status, their metadata, and conflicts over this node's name.

mod fetch;
mod name;
mod notices;
pub(crate) mod precedence;
mod table;

pub(crate) use fetch::Fetcher;
pub(crate) use name::NameClaim;
pub(crate) use notices::{Notices, Topic};
pub(crate) use table::{Row, Table};
