//! The file operations of the log, behind a trait through which tests inject faults.

use std::fs::{File, OpenOptions};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::Advice;

/// What the log asks of the kernel; faults attach here.
pub trait Io: Send + Sync + std::fmt::Debug {
    /// Reserves the first bytes of a file; they read as zeros until written.
    ///
    /// # Errors
    /// As of `fallocate`.
    fn allocate(&self, file: &File, bytes: u64) -> io::Result<()>;

    /// Writes all of it at that offset.
    ///
    /// # Errors
    /// As of `pwrite`.
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes what was written durable.
    ///
    /// # Errors
    /// As of `fdatasync`. After an error nothing may be assumed of the file.
    fn sync(&self, file: &File) -> io::Result<()>;
}

/// The kernel.
#[derive(Clone, Copy, Debug, Default)]
pub struct System;

impl Io for System {
    fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
            // A file system without it writes its zeros when they are needed.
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

/// Tells the kernel that these bytes, which are durable, are not read before the next start. It takes their pages for
/// what is written next, and not those of tasks.
pub(crate) fn uncache(file: &File, bytes: Range<u64>) {
    if let Some(length) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) {
        // It is advice: without it the pages go when memory is short.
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
