//! The part of a disk that stays free while something of a size that nobody knows is written to it for a task: its
//! image, or what it fetches. Others need the disk, too.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

use shoal_api::size;

use crate::limits;

/// Watches one disk, for one writer.
#[derive(Debug)]
pub struct Reserve {
    /// On that disk.
    folder: PathBuf,
    /// Bytes until it is looked at again.
    unseen: Cell<u64>,
}

impl Reserve {
    /// Of the disk of this folder.
    pub fn of(folder: &Path) -> Reserve {
        Reserve {
            folder: folder.to_owned(),
            unseen: Cell::new(0),
        }
    }

    /// So many bytes are about to be written.
    ///
    /// # Errors
    /// For people: too little would be left.
    pub fn take(&self, wanted: u64) -> io::Result<()> {
        let unseen = match self.unseen.get().checked_sub(wanted) {
            Some(unseen) => unseen,
            None => self.look(wanted)?,
        };
        self.unseen.set(unseen);
        Ok(())
    }

    /// A file is about to be made, which takes room however short it is.
    ///
    /// # Errors
    /// As [`Reserve::take`].
    pub fn take_file(&self) -> io::Result<()> {
        self.take(limits::RESERVE_FILE_BYTES)
    }

    /// How much more may be written unseen: a part of what can be spared, as others may write meanwhile.
    fn look(&self, wanted: u64) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.folder)?;
        if disk.f_blocks == 0 {
            // It has no size, or does not tell.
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
        // File systems without a table of files count none.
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
