//! The file that holds the blocks of all snapshots of one volume. Each snapshot has a hard link to it.
//!
//! Invariants:
//! - A page is free if no manifest beside a link refers to it. Free space is computed, never stored.
//! - Only free pages are written or released, and only under the file's lock. Readers therefore need no such lock.
//! - Links are added under that lock. If a link is not found, or the disk fails to read a manifest, no page is free.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message as _;
use rustix::fs::{FallocateFlags, SeekFrom, seek};
use rustix::io::Errno;

use super::budget::DiskBudget;
use super::manifest::{Extent, Manifest, Root};
use super::snapshots::replicas_like;
use crate::tree::if_present;

/// The name of a link.
pub(super) const POOL: &str = "blocks";
/// The unit of allocation.
pub(super) const PAGE: u64 = 4096;

/// A pool that is open for writing.
pub(super) struct Pool {
    pub file: File,
    pub budget: DiskBudget,
    /// The replica through which it was opened.
    directory: PathBuf,
    /// Computed by the first write.
    free: Option<Free>,
}

#[derive(Default)]
struct Free {
    /// The length and offset of each gap.
    gaps: BTreeSet<(u64, u64)>,
    /// Everything from this offset is free.
    end: u64,
}

impl Free {
    /// Takes from the smallest gap that fits.
    fn allocate(&mut self, length: u64) -> u64 {
        let Some((gap, offset)) = self.gaps.range((length, 0)..).next().copied() else {
            self.end += length;
            return self.end - length;
        };
        self.gaps.remove(&(gap, offset));
        if gap > length {
            self.gaps.insert((gap - length, offset + length));
        }
        offset
    }
}

impl Pool {
    /// Opens the pool of a replica without its lock, for [`Pool::reclaim`].
    pub fn open(directory: &Path) -> io::Result<Pool> {
        Ok(Pool {
            file: File::options()
                .read(true)
                .write(true)
                .open(directory.join(POOL))?,
            budget: DiskBudget::of(directory, "the snapshot does not fit on its holder"),
            directory: directory.to_owned(),
            free: None,
        })
    }

    /// The caller holds the staging of the series, so this waits only for a [`Pool::reclaim`].
    pub fn lock(directory: &Path) -> io::Result<Pool> {
        let pool = Pool::open(directory)?;
        pool.file.lock()?;
        Ok(pool)
    }

    /// Writes to free pages. They stay in use if a manifest refers to them when the lock is released.
    pub fn put(&mut self, data: &[u8]) -> io::Result<Extent> {
        let length = (data.len() as u64).next_multiple_of(PAGE);
        self.budget.take(length)?;
        let free = self.free.take().map_or_else(|| self.find_free(), Ok)?;
        let offset = self.free.insert(free).allocate(length);
        self.file.write_all_at(data, offset)?;
        Ok(Extent::of(data, offset))
    }

    /// Whether nothing was written since [`Pool::mark_clean`], by another program or by a pass that crashed.
    pub fn is_clean(&self) -> io::Result<bool> {
        Ok(self.file.metadata()?.mtime_nsec() == 0)
    }

    /// Rounds the modification time to a whole second. All links share this mark, and any write removes it.
    pub fn mark_clean(&self) -> io::Result<()> {
        let metadata = self.file.metadata()?;
        let fraction = Duration::from_nanos(metadata.mtime_nsec().cast_unsigned());
        self.file.set_modified(metadata.modified()? - fraction)
    }

    /// Returns the free pages to the file system. Does nothing while a pass holds the lock, because
    /// its snapshot reclaims them when it ends.
    pub fn reclaim(self) -> io::Result<()> {
        if self.file.try_lock().is_err() {
            return Ok(());
        }
        let (was_clean, free) = (self.is_clean()?, self.find_free()?);
        if free.end < self.file.metadata()?.len() {
            self.file.set_len(free.end)?;
        }
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        for (length, offset) in free.gaps {
            if seek(&self.file, SeekFrom::Data(offset)).is_ok_and(|data| data < offset + length) {
                match rustix::fs::fallocate(&self.file, flags, offset, length) {
                    // Later snapshots fill the gaps.
                    Err(Errno::OPNOTSUPP) => break,
                    punched => punched?,
                }
            }
        }
        if was_clean {
            self.mark_clean()?;
        }
        Ok(())
    }

    fn find_free(&self) -> io::Result<Free> {
        let mut used = match self.find_used() {
            Ok(used) => used,
            Err(error) => {
                tracing::warn!(directory = ?self.directory, %error, "cannot reuse the space of snapshots");
                vec![(0, self.file.metadata()?.len())]
            }
        };
        used.sort_unstable();
        let mut free = Free::default();
        for (offset, length) in used {
            if offset > free.end {
                free.gaps.insert((offset - free.end, free.end));
            }
            free.end = free.end.max((offset + length).next_multiple_of(PAGE));
        }
        Ok(free)
    }

    /// The offset and length of everything in use. A shared chunk is read once.
    fn find_used(&self) -> io::Result<Vec<(u64, u64)>> {
        let own = self.file.metadata()?;
        let (mut used, mut seen, mut links) = (Vec::new(), BTreeSet::new(), 0);
        for replica in replicas_like(&self.directory)? {
            // Reads the root before the link. If a commit renames the replica in between, the link
            // is then missing and the replica is not counted.
            let root = unless_lost(Root::read(&replica));
            let link = if_present(fs::metadata(replica.join(POOL)))?;
            if link.is_none_or(|it| (it.dev(), it.ino()) != (own.dev(), own.ino())) {
                continue;
            }
            links += 1;
            for chunk in root?.chunks {
                if seen.insert((chunk.offset, chunk.checksum())) {
                    let bytes = unless_lost(chunk.read(&self.file))?;
                    let blocks = Manifest::decode(&bytes[..])?.blocks;
                    used.extend(blocks.iter().map(|it| (it.offset, it.length)));
                    used.push((chunk.offset, chunk.length));
                }
            }
        }
        if links != own.nlink() {
            let why = format!("found {links} of the {} links to their blocks", own.nlink());
            return Err(io::Error::other(why));
        }
        Ok(used)
    }
}

/// Missing or damaged data reads as empty. Other errors may be temporary, and are returned.
fn unless_lost<T: Default>(read: io::Result<T>) -> io::Result<T> {
    match if_present(read) {
        Err(error) if error.raw_os_error().is_none() => Ok(T::default()),
        read => read.map(Option::unwrap_or_default),
    }
}
