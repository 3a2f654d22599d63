//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// How long an entry is kept, unless `trash_retention` is set. Older entries are purged.
pub const TRASH_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// Entries in the trash of one agent. Beyond that the oldest are purged, with a warning.
pub const TRASH_ENTRIES: usize = 10_000;
/// Tolerated difference between a trash entry's planned and actual purge time. More: the list shows
/// the actual time.
pub const EXPIRY_SLACK: Duration = Duration::from_secs(60);
/// How long the staging of an unfinished copy is kept without a pass. Longer: it is deleted.
pub const STAGING_IDLE: Duration = Duration::from_secs(24 * 3600);
/// Nested directories in a volume. More: a copy fails.
pub const COPY_DEPTH: usize = 200;
/// Bytes in a path inside a volume. More: a copy fails.
pub const COPY_PATH_BYTES: usize = 3072;
/// Bytes in one frame of a copy, and so in the extended attributes of one file. More: the copy fails.
pub const COPY_FRAME_BYTES: usize = 4 * 1024 * 1024;
/// Bytes between two progress reports of a copy.
pub const COPY_PROGRESS_BYTES: u64 = 8 * 1024 * 1024;
/// How old a file's ctime must be when a pass starts, so that later passes can skip it. Less: the next reads it again.
pub const COPY_SETTLE: Duration = Duration::from_secs(2);
/// How long a copy waits for an earlier one to release its staging. Longer: it fails. It outlasts a stalled stream.
pub const COPY_LOCK: Duration = Duration::from_secs(40);
/// How often a waiting copy tries to lock its staging directory.
pub const COPY_LOCK_POLL: Duration = Duration::from_millis(10);
/// Bytes of the changes captured during a freeze that stay in memory. More: the rest goes to the disk.
pub const SPOOL_MEMORY_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of shared blocks that a snapshot verifies for each second since the previous one. More: later snapshots do.
pub const SCRUB_BYTES_PER_SECOND: u64 = 4 * 1024 * 1024;
/// Bytes of shared blocks that a snapshot verifies however recent the previous one is.
pub const SCRUB_BYTES: u64 = 32 * 1024 * 1024;
/// Snapshots on one agent from which it deletes the oldest thinned ones. Ours: below the limit of an inventory.
pub const CROWDED_SNAPSHOTS: usize = 1_800;
/// Thinned snapshots leave 1/N of a disk free, where N is this value. Less free: the oldest are deleted. Ours: twice
/// the reserve at which new snapshots fail.
pub const THINNED_FREE_PART: u64 = 10;
/// The most free bytes that thinned snapshots leave, however large the disk is. Ours.
pub const THINNED_FREE_BYTES: u64 = 10 << 30;
/// How long the deletion of a snapshot waits for its readers. Longer: it is refused.
pub const SNAPSHOT_LOCK: Duration = Duration::from_millis(200);
/// Bytes in the header of one edited file. More: refused.
pub const SYNC_HEADER_BYTES: u64 = 64 * 1024;
/// Levels of directories below a volume's root that are searched for database files. Deeper ones are not found.
pub const DATABASE_DEPTH: usize = 4;
/// Entries of a volume that one such scan lists. Later ones are not found.
pub const DATABASE_ENTRIES: usize = 2_000;
/// Entries that it lists of one directory, so that a large one does not hide the others.
pub const DATABASE_DIRECTORY_ENTRIES: usize = 500;
/// Files whose first bytes it reads. Later ones are known only by their names.
pub const DATABASE_HEADERS: usize = 64;
/// The shortest pause between two scans. It grows to a quarter of the time since a task of the volume changed.
pub const DATABASE_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause between two scans of a volume for database files.
pub const DATABASE_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Entries of a provisional copy that are compared with its seed: twice the files of a definition. More: it counts as written.
pub const SEED_ENTRIES: usize = 2_000;
/// Bytes of a provisional copy that are compared with its seed: twice those of a definition. More: it counts as written.
pub const SEED_BYTES: u64 = 2 * 1024 * 1024;
/// Services whose host directories an agent remembers for a restored cluster. Full: it forgets the earliest launch. Ours.
pub const KNOWN_DIRECTORIES: usize = 1_000;
