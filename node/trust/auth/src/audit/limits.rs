//! The limits of the audit log.

use std::time::Duration;

/// Entries queued for the disk, for each of the two logs. More: dropped and counted. Ours.
pub const QUEUED: usize = 8 * 1024;
/// Files of each log. The oldest is deleted when one more starts. Ours.
pub const SEGMENTS: u64 = 8;
/// The smallest size of such a file, whatever `audit_log_size` is. Ours.
pub const SEGMENT_BYTES_LEAST: u64 = 8 * 1024;
/// The longest time between a write and its `fsync`. Ours.
pub const SYNC: Duration = Duration::from_secs(1);
/// Bytes of an entry's principal, action or detail, and of a search. More: cut; 400 for a search. Ours.
pub const TEXT_BYTES: usize = 256;
/// Bytes of an entry's object, which can list several ids. More: cut. Ours.
pub const OBJECT_BYTES: usize = 1024;
/// Bytes of the reason in an entry, which has the claims of a refused sign-in. More: cut.
pub const DETAIL_BYTES: usize = 3072;
/// Bytes at the end of a file that are searched for its last entry. Ours: escapes make a string six times as long.
pub const LINE_BYTES: u64 = 16 * 1024;

/// The period in which the refusals of one caller are counted. Ours.
pub const WINDOW: Duration = Duration::from_secs(60);
/// Refusals of one address without a principal that get their own entry in that period. More: aggregated. Ours.
pub const ANONYMOUS_REFUSALS: u32 = 30;
/// Refusals of one principal at one address that get their own entry in that period. More: aggregated. Ours.
pub const AUTHENTICATED_REFUSALS: u32 = 600;
/// Callers that are counted separately in that period, with and without a principal each. More: aggregated together. Ours.
pub const CALLERS: usize = 64;

/// Entries that a query returns unless it has a limit. Ours.
pub const ENTRIES_DEFAULT: usize = 100;
/// The largest limit or offset of a query, and the newest matching entries that it counts and pages through. More: 400. Ours.
pub const ENTRIES_MOST: usize = 10_000;
/// How long a master waits for another node's entries. Longer: the node is reported as unreachable. Ours.
pub const NODE_WAIT: Duration = Duration::from_secs(8);

/// Changes, and refusals, in one report of an agent to a master. More: they follow in the next one. Ours.
pub const REPORTED: usize = 128;
/// How long such a report may take. Longer: it is repeated. Ours.
pub const REPORT_TIME: Duration = Duration::from_secs(60);
