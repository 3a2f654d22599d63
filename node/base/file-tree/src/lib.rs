//! Creates and removes directory trees whose names are untrusted: image layers, fetched archives and copies of volumes.
//!
//! Every operation is relative to a descriptor of a directory, so no name and no symbolic link leads out of the root.
//! Callers decide which names to accept, which owners and modes to set, and what an existing entry means.

pub mod limits;
mod remove;
pub mod resolve;

pub use remove::remove_tree;
pub use resolve::openat2;
