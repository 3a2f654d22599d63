//! Bounds and sizes of what is on disk.

/// Bytes of a log segment; a larger batch gets a segment of its own size. Ours: a second of a busy
/// master, so that old ones can go soon.
pub const SEGMENT_BYTES: u64 = 16 << 20;
/// Bytes of one batch on disk. Ours; what the quorum may have in one batch fits.
pub const RECORD_BYTES: usize = 1 << 30;
/// Bytes written and synced together at most. Ours.
pub const GROUP_BYTES: usize = 16 << 20;
/// Bytes of the log that the kernel is told at a time not to keep in memory. Ours.
pub const UNCACHE_BYTES: u64 = 1 << 20;
/// Bytes of a snapshot that are synced at a time. Ours: a sync of the log that comes behind them waits for milliseconds, and
/// not for the whole snapshot.
pub const SNAPSHOT_SYNC_BYTES: u64 = 2 << 20;
/// Bytes of one piece of a snapshot. Ours.
pub const CHUNK_BYTES: usize = 64 << 20;
/// How long the log rests before the mark beside it is written. Ours: longer than a quiet cluster's entries
/// are apart, and less than the half minute that the kernel keeps such a write in memory.
pub const MARK_REST: std::time::Duration = std::time::Duration::from_secs(15);
/// Records after which the mark is written though the log does not rest. Ours: a page for so many of them.
pub const MARK_RECORDS: u64 = 256;
/// How often a full disk is tried again. Ours.
pub const FULL_RETRY: std::time::Duration = std::time::Duration::from_millis(500);
