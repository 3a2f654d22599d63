//! A file that holds disk space for the agent's next start.
//!
//! After a power cut, the agent must write its checkpoint before it can report its dead tasks, remove their sandboxes
//! and start their replacements. On a full disk it gets that space by deleting this file.

use std::fs;
use std::path::Path;

use shoal_disk::{Io, System, create_private};

use crate::limits::{FREE_BYTES_RESUME, RESERVE_BYTES};

const FILE: &str = "reserve";

fn available(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Deletes the reserve if the disk is nearly full.
pub(super) fn release_if_full(directory: &Path) {
    let is_full = available(directory).is_some_and(|bytes| bytes < FREE_BYTES_RESUME);
    if is_full && fs::remove_file(directory.join(FILE)).is_ok() {
        let directory = directory.display();
        tracing::warn!(%directory, "the disk is full; the agent starts with its reserved space");
    }
}

/// Creates the reserve if it is missing and the disk has ample space.
pub(super) fn replenish(directory: &Path) {
    let file = directory.join(FILE);
    let is_whole = fs::metadata(&file).is_ok_and(|it| it.len() >= RESERVE_BYTES);
    if !is_whole && available(directory).is_some_and(|bytes| bytes >= 2 * RESERVE_BYTES) {
        // The next call tries again.
        let _failed = create_private(&file).and_then(|it| System.allocate(&it, RESERVE_BYTES));
    }
}
