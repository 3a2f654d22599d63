//! The stored corpus: one directory per target, and one file per input.

use std::io;
use std::path::{Path, PathBuf};

use crate::target::Target;

/// The corpus directory in the source tree of this build.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus")
}

/// The inputs in a directory, sorted by name. A missing directory has none.
///
/// # Errors
/// An entry cannot be read.
pub fn read(folder: &Path) -> io::Result<Vec<Vec<u8>>> {
    let listed = match std::fs::read_dir(folder) {
        Ok(listed) => listed,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut paths = Vec::new();
    for entry in listed {
        paths.push(entry?.path());
    }
    paths.sort();
    paths.iter().map(std::fs::read).collect()
}

/// The initial inputs of a target: the seeds that this build generates, and the stored corpus.
///
/// # Errors
/// The corpus cannot be read.
pub fn of(target: &Target, corpus: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut all = (target.seeds)();
    all.extend(read(&corpus.join(target.name))?);
    Ok(all)
}
