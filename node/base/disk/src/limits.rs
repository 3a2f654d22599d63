//! Limits and sizes of the ledger's files.

pub use shoal_backup::limits::CHUNK_BYTES;

/// Bytes in a log segment. A larger batch gets a segment of its own size. Ours: one second of a busy master's writes,
/// so that old segments can be deleted early.
pub const SEGMENT_BYTES: u64 = 16 << 20;
/// Bytes in one batch on disk. Ours: the quorum's largest batch fits.
pub const RECORD_BYTES: usize = 1 << 30;
/// Bytes at which a group commit, which shares a write and an `fsync`, takes no more batches. The
/// last batch can exceed this size. Ours.
pub const GROUP_BYTES: usize = 16 << 20;
/// Bytes of the log that are dropped from the page cache at a time. Ours.
pub const UNCACHE_BYTES: u64 = 1 << 20;
/// Bytes of a snapshot that are synced at a time. Ours: a concurrent log sync then waits milliseconds, not for the
/// whole snapshot.
pub const SNAPSHOT_SYNC_BYTES: u64 = 2 << 20;
/// How long the log is idle before its durability marker is written. Ours: longer than the gap between entries of a quiet
/// cluster, and shorter than the kernel's writeback delay of 30 seconds.
pub const MARK_IDLE: std::time::Duration = std::time::Duration::from_secs(15);
/// Records after which the durability marker is written even if the log is busy. Ours: it costs one page write.
pub const MARK_RECORDS: u64 = 256;
/// The pause before a write to a full disk is retried. Ours.
pub const FULL_RETRY: std::time::Duration = std::time::Duration::from_millis(500);
