//! Creates private files and replaces small files atomically.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use shoal_portable::{DirBuilderExt, OpenOptionsExt};

/// Creates an empty file that only its owner can read. A ledger holds task definitions, which may
/// contain secrets.
///
/// # Errors
/// The file cannot be created.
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
/// The directory cannot be created or synced.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(path)?;
    crate::sync_path(path)
}

/// Replaces a file atomically: a reader, or a restart after a crash, sees either the old or the new
/// contents.
///
/// # Errors
/// An IO operation fails. The file then holds either version in full.
pub fn atomic_write(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = path.with_extension("tmp");
    let file = create_private(&temporary)?;
    finish(file, &temporary, path, folder, content)
}

/// Like [`atomic_write`], for a secret: only the owner can read the file at any time.
///
/// # Errors
/// As for [`atomic_write`].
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

/// Whether an error means that the disk or the quota is full, which may be temporary.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// As for `fsync`.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    shoal_portable::sync_directory(folder)
}
