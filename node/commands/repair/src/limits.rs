//! The limits of this crate.

/// Bytes of a file that holds a recovery key. Ours.
pub const KEY_FILE_BYTES: u64 = 16 * 1024;
