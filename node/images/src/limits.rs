//! The bounds of images, each with its policy when full.

use std::time::Duration;

pub(crate) use shoal_host::limits::RESERVE_FILE_BYTES;

/// Bytes that one image may take, packed and unpacked together; one with more is refused. Ours.
pub const IMAGE_BYTES: u64 = 64 * 1024 * 1024 * 1024;
/// Files that one image may have; one with more is refused. Ours.
pub const IMAGE_FILES: u64 = 2_000_000;
/// For how long one image may be pulled. Ours.
pub const PULL_TIME: Duration = Duration::from_secs(3600);
/// A registry that says nothing for this long is given up. Source: Mesos, fetcher_stall_timeout.
pub const STALL: Duration = Duration::from_secs(60);
/// Bytes of a manifest, or of a configuration. Source: Docker's registry takes as many.
pub const DOCUMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Lists of manifests that stand in each other. Ours: there is one as a rule.
pub const LISTS: usize = 4;
/// How often an answer may point to another place. Source: Docker.
pub const REDIRECTS: usize = 10;
/// Attempts for one manifest or blob, with its token; then the pull fails. A broken transfer is resumed. Source: Docker.
pub const TRIES: u32 = 5;
/// The first pause before that; it doubles. Ours.
pub const TRY_AGAIN: Duration = Duration::from_millis(500);
/// The longest `Retry-After` that a pull waits for; with a longer one it fails at once. Ours.
pub const RETRY_AFTER: Duration = Duration::from_secs(60);
/// How soon a task looks again whether it is still wanted, while another one unpacks what it needs, too. Ours.
pub const LOOK: Duration = Duration::from_millis(200);
/// The files of a task that is not known are kept for this long: it may have come after the question. Ours.
pub const ROOT_YOUNG: Duration = Duration::from_secs(60);
/// Folders of ended tasks that are kept for others, emptied; the oldest goes. Ours: each takes five blocks of the disk.
pub const SPARE_ROOTS: usize = 16;
/// For how long one is kept. Ours: a job that runs each minute finds its last one.
pub const SPARE_ROOT_FOR: Duration = Duration::from_secs(90);
/// Bytes of a file of users, or of a configuration of Docker. Ours.
pub const TEXT_BYTES: u64 = 1024 * 1024;
/// Bytes of what stands before a file in an archive: its name, and all else that is said of it. Ours: a name has 4096
/// at most.
pub const HEADER_BYTES: u64 = 2 * 1024 * 1024;
/// Bytes of the paths of those folders of a layer that keep the time of their last change; beyond, they have that of
/// their unpacking. Ours.
pub const FOLDERS_BYTES: usize = 64 * 1024 * 1024;
/// Files with several names that are one file in a copy of a layer, too; of others each name is copied. Ours.
pub const LINKS: usize = 100_000;
/// Symbolic links that are followed in one path of a layer; beyond, the path does not exist. Source: Linux.
pub const SYMLINKS: usize = 40;
/// The window of a zstd layer, which is held in memory; a layer with a larger one is refused. Source: containerd's decoder.
pub const ZSTD_WINDOW_BYTES: u32 = 512 * 1024 * 1024;
/// Files that one archive may have of images. Ours.
pub const ARCHIVE_FILES: usize = 100_000;

// What is older than a pull may be is taken for something that was never ended.
const _: () = assert!(SPARE_ROOT_FOR.as_secs() < PULL_TIME.as_secs());
