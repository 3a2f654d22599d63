//! One replica of the ledger: its Raft node, its applied state and its pending commands.

pub(crate) mod compaction;
pub(crate) mod declines;
pub(crate) mod hashes;
pub(crate) mod members;
pub(crate) mod proposals;
pub mod upgrade;
