//! The limits of this crate, each with what happens when it is reached and the source of its value.

/// Log lines queued for one follower. Full: the oldest are dropped, and the follower receives their count. The log file
/// has a queue of the same size, which drops new lines and logs their count.
pub const LOG_LINES: usize = 1_024;
/// Bytes in a log line that is sent to followers. More: truncated.
pub const LOG_LINE_BYTES: usize = 8 * 1_024;
/// Bytes in a node's log file. Full: it becomes `shoal.log.1`, replacing the previous one. Ours.
pub const LOG_FILE_BYTES: u64 = 8 * 1_024 * 1_024;
