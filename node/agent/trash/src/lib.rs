//! An agent's trash of persistent volumes, and the archive format that copies an entry to another machine.

mod ages;
pub mod archive;
pub mod limits;
mod store;

pub use store::{Claim, Trash, TrashError};
