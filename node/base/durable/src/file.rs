//! Creates private files and replaces small files atomically.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use shoal_portable::{DirBuilderExt, OpenOptionsExt};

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
    shoal_portable::sync_directory(folder)
}
