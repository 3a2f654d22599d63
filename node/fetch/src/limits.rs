//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::RESERVE_FILE_BYTES;

/// Bytes that one task may fetch; what is unpacked counts as well. Ours.
pub const FETCHED_BYTES: u64 = 64 * 1024 * 1024 * 1024;
/// Files that one task may fetch, likewise. Ours.
pub const FETCHED_FILES: u64 = 1_000_000;
/// For how long one task may fetch. Ours.
pub const FETCH_TIME: Duration = Duration::from_secs(3600);
/// A server that says nothing for this long is given up. Source: Mesos, fetcher_stall_timeout.
pub const FETCH_STALL: Duration = Duration::from_secs(60);
/// How often a file is fetched at most whose transfer breaks. Ours.
pub const FETCH_TRIES: u32 = 3;
/// The pause before that is done again; it doubles. Ours.
pub const FETCH_AGAIN: Duration = Duration::from_millis(500);
/// How soon a task looks again whether another one has fetched what it wants, too. Ours.
pub const FETCH_LOOK: Duration = Duration::from_millis(20);
/// Redirects that a download follows. More: it fails.
pub const REDIRECTS: usize = 10;
/// Bytes that are copied from the cache at a time.
pub const PIECE_BYTES: usize = 64 * 1024;
