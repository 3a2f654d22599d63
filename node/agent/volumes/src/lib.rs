//! The data of persistent volumes at rest and in transit: an agent's trash, copies, snapshots and tar archives.
//!
//! - [`Trash`] keeps the data of deleted and replaced volumes until it expires.
//! - [`KnownVolumes`] distinguishes a lost volume from a new one.
//! - [`Databases`] finds the volumes that hold database files.
//! - [`contents`] detects writes to a provisional copy.
//! - [`copy`] transfers changed blocks, for moves, snapshots and exports.
//! - [`archive`] converts between a directory and a tar stream.
//! - [`sync`] writes a user's local edits into a volume that is in use.

pub mod archive;
pub mod contents;
pub mod copy;
mod databases;
mod known;
pub mod limits;
pub mod members;
pub mod sync;
mod trash;
mod tree;

pub use databases::Databases;
pub use known::KnownVolumes;
pub use trash::{Claim, Trash, TrashError};
