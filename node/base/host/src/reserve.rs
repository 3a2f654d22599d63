//! Keeps part of a disk free while a task's image or fetched files, whose size is unknown, are
//! written to it.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

use shoal_api::size;

use crate::limits;

/// Checks the free space of one disk for one writer.
#[derive(Debug)]
pub struct Reserve {
    /// A directory on that disk.
    folder: PathBuf,
    /// The bytes that may be written before the next check.
    unseen: Cell<u64>,
}

impl Reserve {
    /// Creates a guard for the disk that holds this directory.
    pub fn of(folder: &Path) -> Reserve {
        Reserve {
            folder: folder.to_owned(),
            unseen: Cell::new(0),
        }
    }

    /// Accounts for `wanted` bytes that are about to be written.
    ///
    /// # Errors
    /// Too little space would remain.
    pub fn take(&self, wanted: u64) -> io::Result<()> {
        let unseen = match self.unseen.get().checked_sub(wanted) {
            Some(unseen) => unseen,
            None => self.look(wanted)?,
        };
        self.unseen.set(unseen);
        Ok(())
    }

    /// Accounts for a new file, which uses space even if it is empty.
    ///
    /// # Errors
    /// As [`Reserve::take`].
    pub fn take_file(&self) -> io::Result<()> {
        self.take(limits::RESERVE_FILE_BYTES)
    }

    /// Checks the disk, and returns how much may be written before the next check. That is only a
    /// part of the spare space, because there may be other writers.
    fn look(&self, wanted: u64) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.folder)?;
        if disk.f_blocks == 0 {
            // The file system reports no size.
            return Ok(limits::RESERVE_LOOK_BYTES);
        }
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let all = disk.f_blocks.saturating_mul(disk.f_frsize);
        let least = (all / limits::RESERVE_PART).min(limits::RESERVE_BYTES);
        let Some(mut spare) = free.checked_sub(least.saturating_add(wanted)) else {
            let (free, least) = (size::write(free), size::write(least));
            return Err(io::Error::other(format!(
                "the disk has {free} free, and {least} is reserved: remove files, or prune images"
            )));
        };
        // File systems without an inode table report zero inodes.
        if disk.f_files > 0 {
            let least = (disk.f_files / limits::RESERVE_PART).min(limits::RESERVE_FILES);
            let files = disk.f_favail.checked_sub(least).ok_or_else(|| {
                io::Error::other(format!(
                    "the disk has fewer than the reserved {least} inodes free: remove files"
                ))
            })?;
            spare = spare.min(files.saturating_mul(limits::RESERVE_FILE_BYTES));
        }
        Ok((spare / limits::RESERVE_WRITERS).min(limits::RESERVE_LOOK_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_gets_the_last_of_a_disk() {
        let place = tempfile::tempdir().unwrap();
        let (reserve, disk) = (
            Reserve::of(place.path()),
            rustix::fs::statvfs(place.path()).unwrap(),
        );
        reserve.take(1).unwrap();
        assert!(reserve.unseen.get() <= limits::RESERVE_LOOK_BYTES);
        let why = reserve.take(disk.f_bavail * disk.f_frsize).unwrap_err();
        assert!(why.to_string().contains("is reserved"), "{why}");
    }
}
