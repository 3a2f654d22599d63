//! The limits of this crate, each with what happens when it is reached. All are ours.

use std::time::Duration;

/// File systems of a host. More: those with the longest mount points are left out.
pub const FILESYSTEMS: usize = 16;
/// Disks, network interfaces and sensors of a host, each. More: the last ones are left out.
pub const DEVICES: usize = 32;
/// Bytes in a mount point. Longer: the file system is left out.
pub const MOUNTPOINT_BYTES: usize = 255;

/// The time that one sample covers.
pub const SAMPLE: Duration = Duration::from_secs(60);
/// The time between two readings. Less: the second is ignored, because CPU time is counted in ticks.
pub const READING_PAUSE: Duration = Duration::from_secs(1);
/// The time that is written at once, and that a power cut can lose. Each write costs about 30 kB on ext4.
pub const BATCH: Duration = Duration::from_secs(600);
/// Services in one batch. More: those with the least memory, or that start last, are left out.
pub const SERVICES: usize = 128;
/// Bytes in an encoded batch. A longer frame counts as damaged.
pub const BATCH_BYTES: usize = 128 * 1024;
/// Batches that wait for a disk that is full or broken, in bytes. More: the oldest is dropped.
pub const UNWRITTEN_BYTES: usize = 1024 * 1024;

/// The period that an agent keeps, and the longest of a query. Longer: the query is refused.
pub const KEPT: Duration = Duration::from_secs(7 * 86_400);
/// The recorded time in one file. More: the next file begins.
pub const FILE_TIME: Duration = Duration::from_secs(86_400);
/// Bytes in one file. More: the next file begins.
pub const FILE_BYTES: usize = 10 * 1024 * 1024;
/// Files of a history. More: the oldest is removed.
pub const FILES: usize = 8;
/// The size of a history on disk.
pub const DISK_BYTES: usize = FILES * FILE_BYTES;
/// Steps that a query may ask for. More: it is refused.
pub const POINTS: u32 = 1440;

// The newest file may be almost empty.
const _: () = assert!((FILES as u64 - 1) * FILE_TIME.as_secs() >= KEPT.as_secs());
const _: () = assert!(BATCH_BYTES < UNWRITTEN_BYTES && BATCH_BYTES < FILE_BYTES);
