//! A node's data directory: its identity and, on a master, the Raft log and its snapshots.
//!
//! This crate provides durability: acknowledged data survives a restart, and damage is detected and
//! reported. `shoal-quorum` and the ledger interpret the entries. The agent runtime manages its own
//! checkpoints and sandboxes.
//!
//! # Modules
//!
//! - `directory`: the lock that admits one node per directory, the node's identity and its
//!   generation. `directory::parse` rejects a format level that is too new.
//! - `copy`: detection and reset of copied data directories.
//! - `writer`: the log thread: group commit, `fsync`, and retries on a full disk.
//! - `log`, `record`: the log's segment files; the encoding of one batch.
//! - `recovery`: replay after a restart, which truncates a torn write and rejects other damage.
//! - `snapshot`: durable snapshot files.
//! - `append`, `inspect`: forced recovery of a stopped node's log; read-only inspection.
//! - `file`, `faulty`, `segment`: the trait for file IO; fault injection; segments for simulated
//!   disks.

mod append;
mod copy;
mod directory;
#[cfg(feature = "faults")]
pub mod faulty;
mod file;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod inspect;
pub mod limits;
mod log;
mod record;
mod recovery;
pub mod segment;
mod snapshot;
mod writer;

pub use append::append;
pub use directory::{DataDirectory, DirectoryError, Identity, Minted};
pub use file::{Io, System};
pub use recovery::{DamageError, recover};
pub use shoal_backup::{Backup, BackupBytes, BackupError, BackupHeader};
pub use shoal_durable::{
    atomic_write, atomic_write_private, create_private, create_private_directory, is_full,
    sync_folder, sync_path, sync_tree,
};
pub use snapshot::SnapshotFile;
pub use writer::{Event, LogWriter};
