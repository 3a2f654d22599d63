//! Encrypted, deduplicated backups in version 2 of restic's repository format, on S3 or in a directory.
//!
//! All functions block. The crate takes no locks, so the caller ensures that a repository has one writer.
//!
//! # Modules
//!
//! - `repository`, `reader`: open, read and append; random access to a stored file.
//! - `format`, `pack`, `crypto`: restic's documents, pack files and encryption.
//! - `store`, `s3`: storage in a directory or a bucket.
//! - `catalog`, `cache`: the list of backups.
//! - `retention`, `maintenance`: which backups to keep; verification and repair.
//! - `wire`: uploads from a sender without the key.

mod cache;
mod catalog;
mod crypto;
mod format;
pub mod limits;
mod maintenance;
mod pack;
mod reader;
mod repository;
mod retention;
mod s3;
mod store;
#[cfg(test)]
mod tests;
pub mod wire;

pub use cache::CachedReads;
pub use catalog::{Moment, StoredBackup};
pub use format::{Backup, File};
pub use reader::FileReader;
pub use repository::Repository;
pub use retention::Retention;
pub use store::{Store, Target, TargetAccess, is_full};
