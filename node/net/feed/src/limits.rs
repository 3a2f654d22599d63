//! The limits of this crate, each with what happens when it is reached.

/// Bytes in a table. More: a subscriber rejects the update.
pub const TABLE_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in a nested message that is one row. More: each of its fields is a row.
pub const ROW_BYTES: usize = 256;
/// Levels of nested messages that are split into rows. A deeper message is one row.
pub const ROW_DEPTH: usize = 4;
/// Changes that a publisher remembers. A subscriber that is further behind receives a full copy.
pub const HISTORY: usize = 64;
