//! Creates and removes directory trees whose names are untrusted: image layers, fetched archives and copies of volumes.
//!
//! Every operation is relative to a descriptor of a directory, so no name and no symbolic link leads out of the root.
//! Callers decide which names to accept, which owners and modes to set, and what an existing entry means.
//!
//! A [`Tree`] resolves a name to an [`Entry`], which creates the file and sets its metadata. [`resolve`] confines a
//! lookup on every supported kernel, and [`remove_tree`] deletes a tree of any depth.

mod entry;
pub mod limits;
mod remove;
pub mod resolve;
mod tree;

pub use entry::{Entry, Times};
pub use remove::{remove_read_only_tree, remove_tree};
pub use resolve::openat2;
pub use tree::{Links, Tree, components};
