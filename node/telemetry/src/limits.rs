//! The limits of this crate, each with what happens when it is reached and the source of its value.

/// Lines of the log that wait for one who follows it. Full: the oldest are dropped, and the follower
/// is told how many. As many wait for the log file; further lines are dropped, and the file says how many.
pub const LOG_LINES: usize = 1_024;
/// Bytes of a line of the log as it is told to followers; a longer one is cut.
pub const LOG_LINE_BYTES: usize = 8 * 1_024;
/// Bytes in a node's log file. Full: it becomes `shoal.log.1`, replacing the previous one. Ours.
pub const LOG_FILE_BYTES: u64 = 8 * 1_024 * 1_024;
