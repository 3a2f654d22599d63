//! Makes new directories and their contents durable.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::limits::SYNCED_ENTRIES;

/// Syncs a directory and those above it on its file system, so that its path and its entries survive a power cut.
///
/// # Errors
/// As for `fsync`.
pub fn sync_path(directory: &Path) -> io::Result<()> {
    let directory = fs::canonicalize(directory)?;
    let device = fs::metadata(&directory)?.dev();
    for path in directory.ancestors() {
        match File::open(path) {
            Ok(file) if file.metadata()?.dev() == device => file.sync_all()?,
            Err(error) if error.kind() != ErrorKind::PermissionDenied => return Err(error),
            // Stop at a mount point or an unreadable directory: this process did not create it.
            Ok(_) | Err(_) => break,
        }
    }
    Ok(())
}

/// Syncs a directory with all its contents. It follows no link, and no other process may change the tree meanwhile.
///
/// A small tree is synced file by file, because `syncfs` also waits for everything that other processes have written.
///
/// # Errors
/// As for `fsync`.
pub fn sync_tree(directory: &Path) -> io::Result<()> {
    let sync = |path: &PathBuf| File::open(path)?.sync_all();
    match list_small(directory).map(|paths| paths.iter().rev().try_for_each(sync)) {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) if error.kind() != ErrorKind::PermissionDenied => Err(error),
        Some(Err(_)) | None => Ok(rustix::fs::syncfs(File::open(directory)?)?),
    }
}

/// Lists the directories of a tree, parents first, and then its files. Returns `None` if the tree
/// is large or cannot be listed. The caller syncs in reverse order, so that a journaling file
/// system commits the directories together with the first file.
fn list_small(root: &Path) -> Option<Vec<PathBuf>> {
    let (mut found, mut pending) = (vec![root.to_owned()], vec![root.to_owned()]);
    let mut files = Vec::new();
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).ok()? {
            let entry = entry
                .ok()
                .filter(|_| found.len() + files.len() < SYNCED_ENTRIES)?;
            let kind = entry.file_type().ok()?;
            pending.extend(kind.is_dir().then(|| entry.path()));
            found.extend(kind.is_dir().then(|| entry.path()));
            files.extend(kind.is_file().then(|| entry.path()));
        }
    }
    found.append(&mut files);
    Some(found)
}
