//! The data of persistent volumes at rest and in transit: an agent's trash, copies, snapshots and tar archives.

pub mod archive;
pub mod copy;
mod known;
pub mod limits;
pub mod sync;
mod trash;
mod tree;

pub use known::KnownVolumes;
pub use trash::{Claim, Trash, TrashError};
