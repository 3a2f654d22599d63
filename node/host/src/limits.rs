//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

/// How long `shoal dev` waits before it starts a dead node again.
pub const DEV_RESTART: Duration = Duration::from_secs(1);

/// How long an accept loop rests after the kernel refused it a connection.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long what was sent may stay unread before the kernel closes the connection.
pub const TCP_UNREAD: Duration = Duration::from_secs(60);

/// Bytes of messages between frameworks and executors that wait for one reader. Full: the message is lost. Ours.
pub const WORDS_WAITING: usize = 16 * 1024 * 1024;

/// How long each part of a node may take to end in good order.
pub const NODE_END: Duration = Duration::from_secs(4);

/// Images and fetched files leave one part in so many of a disk free, of its bytes and of its files. Ours.
pub const RESERVE_PART: u64 = 20;
/// Bytes that are free enough, however large the disk is. Ours.
pub const RESERVE_BYTES: u64 = 1024 * 1024 * 1024;
/// The same of files. Ours.
pub const RESERVE_FILES: u64 = 100_000;
/// What a file counts as before anything is in it. Ours: a block, as a rule.
pub const RESERVE_FILE_BYTES: u64 = 4096;
/// After so many bytes at the latest it is looked at whether the disk has room for more. Ours.
pub const RESERVE_LOOK_BYTES: u64 = 16 * 1024 * 1024;
/// So many may write at once, and all see in time that the disk is nearly full. Ours: as many as fetch at one time.
pub const RESERVE_WRITERS: u64 = 16;

const _: () = assert!(RESERVE_LOOK_BYTES < RESERVE_BYTES);
