//! The limits of this crate.

/// Files and directories of a tree that are synced one by one. More: the whole file system is synced. Ours.
pub const SYNCED_ENTRIES: usize = 64;
