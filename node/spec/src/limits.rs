//! Limits on files in the native format.

/// Bytes that the variables of one file may expand to. A file that exceeds it is refused.
pub const EXPANSION_BYTES: usize = 64 * 1024 * 1024;
/// Invalid keys that are reported for one service or job. The rest appear once these are corrected.
pub const ERRORS_PER_OBJECT: usize = 20;
