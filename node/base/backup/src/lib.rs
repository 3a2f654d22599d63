//! The file format of ledger backups, and the frames that it shares with snapshots. Clients and masters both read it.

mod cipher;
mod file;
pub mod frames;
pub mod limits;

pub use cipher::BackupKey;
pub use file::{Backup, BackupBytes, BackupError, BackupHeader, MAGIC};
