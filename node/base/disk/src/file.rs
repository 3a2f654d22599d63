//! Files as the log needs them: one seam for faults, and one way to replace a small file.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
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

/// An empty file that only its owner can read: what tasks are told is in ledgers, secrets too.
///
/// # Errors
/// The disk's.
pub fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
}

/// Durably creates a directory that only its owner can enter, unless it exists.
///
/// # Errors
/// The disk's.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(path)?;
    crate::sync_path(path)
}

/// Replaces a file whole: a reader, and a crash, find the old content or the new.
///
/// # Errors
/// The step that failed; the old content is still there.
pub fn atomic_write(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = path.with_extension("tmp");
    let file = create_private(&temporary)?;
    finish(file, &temporary, path, folder, content)
}

/// Replaces a tiny file in place, which needs no free space. A disk writes one sector whole or not at all.
pub(crate) fn overwrite_sector(path: &Path, content: &[u8]) -> io::Result<()> {
    assert!(content.len() <= 512, "the content fits into a sector");
    let file = OpenOptions::new().write(true).open(path)?;
    file.write_all_at(content, 0)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}

/// As [`atomic_write`], of a secret: nobody but the owner can ever read the file.
///
/// # Errors
/// The step that failed; the old content is still there.
pub fn atomic_write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = path.with_extension("tmp");
    match std::fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)?;
    finish(file, &temporary, path, folder, content)
}

fn finish(
    mut file: File,
    temporary: &Path,
    path: &Path,
    folder: &Path,
    content: &[u8],
) -> io::Result<()> {
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(temporary, path)?;
    sync_folder(folder)
}

/// Whether there is no room, which may come back.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Makes the names in a folder durable.
///
/// # Errors
/// As of `fsync`.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}
