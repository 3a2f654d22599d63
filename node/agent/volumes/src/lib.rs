//! The data of persistent volumes at rest and in transit: an agent's trash, copies, snapshots and tar archives.

mod ages;
pub mod archive;
pub mod copy;
mod known;
pub mod limits;
mod store;
pub mod sync;
mod tree;

pub use known::KnownVolumes;
pub use store::{Claim, Trash, TrashError};
