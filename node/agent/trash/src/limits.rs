//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// How long an entry is kept, unless `trash_retention` is set. Older entries are purged.
pub const TRASH_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// Entries in the trash of one agent. Beyond that the oldest are purged, with a warning.
pub const TRASH_ENTRIES: usize = 10_000;
/// How far the purge of an entry may move before its listed expiry follows.
pub const EXPIRY_SLACK: Duration = Duration::from_secs(60);
