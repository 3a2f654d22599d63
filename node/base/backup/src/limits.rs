//! The limits of this crate.

/// Bytes in one chunk of a snapshot. Ours.
pub const CHUNK_BYTES: usize = 64 << 20;
