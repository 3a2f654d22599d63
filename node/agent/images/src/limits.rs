//! The limits of container images, each with what happens when it is reached.

use std::time::Duration;

use shoal_transfer::limits::{BUNDLE_BYTES, BUNDLE_ENTRIES};

pub(crate) use shoal_host::limits::RESERVE_FILE_BYTES;

/// Bytes in one image, compressed and extracted together. More: refused. Ours.
pub const IMAGE_BYTES: u64 = 64 * 1024 * 1024 * 1024;
/// Files in one image. More: refused. Ours.
pub const IMAGE_FILES: u64 = 2_000_000;
/// How long the pull of one image may take, without its downloads. Longer: it fails. Ours.
pub const PULL_TIME: Duration = Duration::from_secs(3600);
/// How long a registry may send nothing. Longer: the request fails. Source: Mesos, `fetcher_stall_timeout`.
pub const STALL: Duration = Duration::from_secs(60);
/// Bytes in a manifest or an image configuration. Source: Docker's registry.
pub const DOCUMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Levels of nested manifest lists. Ours: most images have one.
pub const INDEX_DEPTH: usize = 4;
/// Redirects that a registry request follows. Source: Docker.
pub const REDIRECTS: usize = 10;
/// Attempts for one manifest or blob, with its token; then the pull fails. Progress resets the count. Source: Docker.
pub const TRIES: u32 = 5;
/// The first pause between those attempts. It doubles. Ours.
pub const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The longest `Retry-After` that a pull waits for; with a longer one it fails at once. Ours.
pub const RETRY_AFTER: Duration = Duration::from_secs(60);
/// How often a task checks for cancellation while it waits for another task to extract the same image. Ours.
pub const WAIT_POLL: Duration = Duration::from_millis(200);
/// How long the root file system of an unknown task is kept, because the task may have started after the cleanup began.
/// Ours.
pub const ROOT_GRACE: Duration = Duration::from_secs(60);
/// Emptied root directories of ended tasks that are kept for reuse. More: the oldest is removed. Ours: each takes five
/// disk blocks.
pub const SPARE_ROOTS: usize = 16;
/// How long a root directory is kept for reuse. Ours: a job that runs every minute can reuse its last one.
pub const SPARE_ROOT_TTL: Duration = Duration::from_secs(90);
/// Unused writable layers that an agent keeps. More: those of the oldest instances are removed.
pub const KEPT_ROOTS: usize = 256;
/// The same for one container of one instance index. A rollback needs the second.
pub const KEPT_ROOTS_PER_INDEX: usize = 2;
/// How long an unused writable layer is kept even on a full disk, so that it outlasts a restart's backoff.
pub const KEPT_ROOT_GRACE: Duration = Duration::from_secs(600);
/// How long an unused writable layer is kept if its data has yet to be copied into volumes (a
/// *carry-over*).
pub const CARRY_SOURCE_KEPT: Duration = Duration::from_secs(30 * 86_400);
/// How long a launch waits for the task that still uses its layer. Longer: it gets a new one, and a carry-over fails.
pub const PREDECESSOR_WAIT: Duration = Duration::from_secs(30);
/// Bytes in an image's user or group file, or in a Docker configuration file. Ours.
pub const TEXT_BYTES: u64 = 1024 * 1024;
/// Bytes in the paths of a layer's directories whose modification times are preserved. More: the others get the time of
/// extraction. Ours.
pub const FOLDERS_BYTES: usize = 64 * 1024 * 1024;
/// Hard-linked files whose links are preserved when a layer is copied. More: each link becomes a separate copy. Ours.
pub const LINKS: usize = 100_000;
/// Symbolic links that are followed in one path of a layer. More: the path counts as missing. Source: Linux.
pub const SYMLINKS: usize = 40;
/// The window of a zstd layer, which is held in memory; a layer with a larger one is refused. Source: containerd's decoder.
pub const ZSTD_WINDOW_BYTES: u32 = 512 * 1024 * 1024;
/// Files in one image archive. More: refused. Ours.
pub const ARCHIVE_FILES: usize = 100_000;

// Cleanup treats anything older than the longest pull as abandoned.
const _: () = assert!(SPARE_ROOT_TTL.as_secs() < PULL_TIME.as_secs());

/// How long an unused blob of a loaded image is kept, because its image may not be recorded yet.
pub const LOADED_BLOB_GRACE: Duration = Duration::from_secs(3600);
/// Image names in one archive for `shoal image load`. More: refused.
pub const LOADED_NAMES: usize = 100;

/// Bytes of partial and shared downloads, besides the layers of cached images. More: the oldest are removed.
pub const DOWNLOAD_BYTES: u64 = 10 * 1024 * 1024 * 1024;
/// The number of such downloads. More: the oldest are removed.
pub const DOWNLOAD_FILES: usize = 1024;
/// How long an unused download is kept even on a full disk, so that the next attempt finds it.
pub const DOWNLOAD_GRACE: Duration = Duration::from_secs(600);
/// How often a download is synced. A power cut loses what has arrived since.
pub const DOWNLOAD_SYNC: Duration = Duration::from_secs(1);
/// The smallest request under a bandwidth limit, in bytes. Ours: a TLS handshake adds about 5%.
pub const LIMITED_REQUEST_BYTES: u64 = 128 * 1024;
/// How long a download in a site may make no progress. Longer: the agent stops waiting for a neighbour, and its failed
/// attempts count.
pub const SITE_STALL: Duration = Duration::from_secs(900);
/// Bytes in one response to a neighbour.
pub const SHARED_PIECE_BYTES: u64 = 1024 * 1024;
/// How often an agent asks the neighbour that it follows for more bytes.
pub const SHARING_POLL: Duration = Duration::from_millis(250);
/// How often a downloading agent queries the progress of all neighbours.
pub const SHARING_SURVEY: Duration = Duration::from_secs(1);
/// Downloads of neighbours that an agent copies at once without needing them. More: the request is ignored.
pub const REPLICAS: usize = 4;

/// Bytes in the archive of one bundle, with its headers. More: refused.
pub const BUNDLE_ARCHIVE_BYTES: u64 = BUNDLE_BYTES + BUNDLE_ENTRIES * 2048;
/// How long a credential helper may run. Longer: it is killed.
pub const CREDENTIAL_HELPER: Duration = Duration::from_secs(30);
/// Architectures of one image that are recorded. More: its platforms count as unknown. Ours.
pub const IMAGE_ARCHITECTURES: usize = 16;

/// The credentials that are remembered for one cached image. Older ones must be accepted by the registry again.
pub const IMAGE_LOGINS: usize = 64;
