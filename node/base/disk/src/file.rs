//! The file operations of the log, behind a trait through which tests inject faults.

use std::fs::{File, OpenOptions};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::Advice;

/// The system calls that the log uses. Tests implement it to inject faults.
pub trait Io: Send + Sync + std::fmt::Debug {
    /// Preallocates the first `bytes` of a file. They read as zeros until written.
    ///
    /// # Errors
    /// As for `fallocate`.
    fn allocate(&self, file: &File, bytes: u64) -> io::Result<()>;

    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// As for `pwrite`.
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes the written data durable.
    ///
    /// # Errors
    /// As for `fdatasync`. After an error, the file's contents are undefined.
    fn sync(&self, file: &File) -> io::Result<()>;
}

/// The real system calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct System;

impl Io for System {
    fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
            // Without `fallocate`, use a sparse file.
            Err(rustix::io::Errno::OPNOTSUPP) => file.set_len(bytes),
            Err(error) => Err(error.into()),
            Ok(()) => Ok(()),
        }
    }

    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// Drops durable bytes from the page cache. They are not read before the next start, and would
/// otherwise displace the pages of tasks.
pub(crate) fn uncache(file: &File, bytes: Range<u64>) {
    if let Some(length) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
        // This is only advice. If it fails, the kernel evicts the pages under memory pressure.
        let _kept = rustix::fs::fadvise(file, bytes.start, Some(length), Advice::DontNeed);
    }
}

/// Replaces a tiny file in place, which needs no free space. A disk writes one sector whole or not at all.
pub(crate) fn overwrite_sector(path: &Path, content: &[u8]) -> io::Result<()> {
    assert!(content.len() <= 512, "the content fits into a sector");
    let file = OpenOptions::new().write(true).open(path)?;
    file.write_all_at(content, 0)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}
