//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

/// How long `shoal dev` waits before it restarts a node that exited.
pub const DEV_RESTART: Duration = Duration::from_secs(1);

/// The pause after a failure to accept a connection.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long sent data may stay unread. Longer: the kernel closes the connection.
pub const TCP_UNREAD: Duration = Duration::from_secs(60);

/// Bytes of messages between frameworks and executors that are queued for one reader. Full: the message is dropped.
/// Ours.
pub const WORDS_WAITING: usize = 16 * 1024 * 1024;

/// How long each component of a node may take to shut down gracefully.
pub const NODE_END: Duration = Duration::from_secs(4);

/// Image pulls and fetches leave 1/N of a disk's bytes and inodes free, where N is this value. Less free: they fail.
/// Ours.
pub const RESERVE_PART: u64 = 20;
/// Bytes in the largest free-space reserve, however large the disk is. Ours.
pub const RESERVE_BYTES: u64 = 1024 * 1024 * 1024;
/// Inodes in the largest reserve, however large the disk is. Ours.
pub const RESERVE_FILES: u64 = 100_000;
/// Bytes that an empty file counts as. Ours: a typical block.
pub const RESERVE_FILE_BYTES: u64 = 4096;
/// Bytes that a pull or a fetch writes at most between two checks of free space. Ours.
pub const RESERVE_LOOK_BYTES: u64 = 16 * 1024 * 1024;
/// Concurrent writers that the free-space check allows for, so that each notices a nearly full disk in time. Ours: the
/// number of concurrent fetches.
pub const RESERVE_WRITERS: u64 = 16;

const _: () = assert!(RESERVE_LOOK_BYTES < RESERVE_BYTES);
/// How often a command on Windows reads the size of its console.
#[cfg(windows)]
pub const WINDOW_POLL: std::time::Duration = std::time::Duration::from_millis(500);
