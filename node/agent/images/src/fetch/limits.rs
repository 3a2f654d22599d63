//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::RESERVE_FILE_BYTES;

/// Bytes that one task may fetch, including extracted data. More: the fetch fails. Ours.
pub const FETCHED_BYTES: u64 = 64 * 1024 * 1024 * 1024;
/// Files that one task may fetch, including extracted ones. More: the fetch fails. Ours.
pub const FETCHED_FILES: u64 = 1_000_000;
/// How long one task may take to copy and extract files after a download. Longer: the fetch fails. Ours.
pub const FETCH_TIME: Duration = Duration::from_secs(3600);
/// Attempts to download a file whose transfer is interrupted. Progress resets the count. Ours.
pub const FETCH_TRIES: u32 = 3;
/// How often a task checks whether another task has finished fetching the same file. Ours.
pub const FETCH_POLL: Duration = Duration::from_millis(20);
/// Layers of compression around an archive. More: it is refused. A server's `Content-Encoding` can add a second one.
pub const COMPRESSION_LAYERS: usize = 4;
/// Memory that the decompression of xz or LZMA data may take. More: the archive is refused.
pub const DECOMPRESSION_BYTES: u32 = 512 * 1024 * 1024;
/// Memory for directories whose times are set at the end of an archive. More: they are set early, and a directory that
/// is filled afterwards has the time of its extraction.
pub const DIRECTORY_TIMES_BYTES: usize = 16 * 1024 * 1024;
/// Bytes that are copied from the cache at a time.
pub const PIECE_BYTES: usize = 64 * 1024;
/// How long a run of a site job waits for a file's server before it takes the last copy. Ours.
pub const FALLBACK_AFTER: Duration = Duration::from_secs(10);
