//! Windows has no modes or numeric owners. A new file inherits the access rules of its directory.

use std::fs::{DirBuilder, Metadata, OpenOptions};
use std::io;
use std::path::Path;

/// Accepts the mode of a new file.
pub trait OpenOptionsExt {
    /// Has no effect.
    fn mode(&mut self, _mode: u32) -> &mut Self {
        self
    }
}

impl OpenOptionsExt for OpenOptions {}

/// Accepts the mode of a new directory.
pub trait DirBuilderExt {
    /// Has no effect.
    fn mode(&mut self, _mode: u32) -> &mut Self {
        self
    }
}

impl DirBuilderExt for DirBuilder {}

/// The mode and the owner that a local file has in a cluster.
pub trait MetadataExt {
    /// Any user of a container can run a file, and write to a directory.
    fn mode(&self) -> u32;

    /// Root.
    fn uid(&self) -> u32 {
        0
    }

    /// Root's group.
    fn gid(&self) -> u32 {
        0
    }
}

impl MetadataExt for Metadata {
    fn mode(&self) -> u32 {
        match self.file_type() {
            kind if kind.is_symlink() => 0o120_777,
            kind if kind.is_dir() => 0o040_777,
            _ => 0o100_755,
        }
    }
}

/// Creates a symbolic link to a file.
///
/// # Errors
/// Windows allows this only to administrators, and in developer mode.
pub fn symlink(target: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    std::os::windows::fs::symlink_file(target, link)
}
