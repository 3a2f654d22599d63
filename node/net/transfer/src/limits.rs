//! The limits of this crate, each with what happens when it is reached.

/// Bytes in the headers of one archive entry: its name and other metadata. Ours: a name has at most 4096 bytes.
pub const HEADER_BYTES: u64 = 2 * 1024 * 1024;
/// Bytes in the files of one bundle. More: refused.
pub const BUNDLE_BYTES: u64 = 1024 * 1024 * 1024;
/// Files, links and directories in one bundle. More: refused.
pub const BUNDLE_ENTRIES: u64 = 200_000;
