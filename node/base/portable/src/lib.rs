//! Unix file modes and owners, with substitutes for Windows. The crates of the client use these in place of `std::os::unix`.

use std::fs::File;
use std::io;
#[cfg(unix)]
pub use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, symlink};
use std::path::Path;

#[cfg(windows)]
mod windows;
#[cfg(windows)]
pub use windows::{DirBuilderExt, MetadataExt, OpenOptionsExt, symlink};

/// Makes the entries of a directory durable. Windows cannot open a directory, and NTFS journals its entries.
///
/// # Errors
/// As of `fsync`.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    match cfg!(windows) {
        true => Ok(()),
        false => File::open(directory)?.sync_all(),
    }
}
