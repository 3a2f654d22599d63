//! Computes the fingerprints by which a client and an agent compare files.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use shoal_client::limits::SYNC_BYTES;
use shoal_client::sync::Fingerprint;
use shoal_portable::MetadataExt as _;
use xxhash_rust::xxh3::Xxh3;

/// The fingerprint of a file (`f`) or of the target of a link (`l`).
///
/// # Errors
/// The contents cannot be read.
pub fn hash(kind: u8, mut contents: impl Read, mode: u32) -> io::Result<Fingerprint> {
    let (mut sum, mut block) = (Xxh3::new(), [0; 16 * 1024]);
    sum.update(&[kind]);
    while let length @ 1.. = contents.read(&mut block)? {
        sum.update(&block[..length]);
    }
    Ok(Fingerprint(
        ((sum.digest() >> 12) << 1) | u64::from(mode & 0o100 != 0),
    ))
}

/// The fingerprint of a path that no task can replace.
pub(super) fn of_local(path: &Path) -> io::Result<Fingerprint> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Fingerprint::MISSING),
        Err(error) => Err(error),
        Ok(it) if it.is_dir() => Ok(Fingerprint::DIRECTORY),
        Ok(it) if it.is_symlink() => {
            hash(b'l', fs::read_link(path)?.as_os_str().as_encoded_bytes(), 0)
        }
        Ok(it) if it.is_file() && it.len() <= SYNC_BYTES => {
            hash(b'f', File::open(path)?.take(it.len()), it.mode())
        }
        Ok(_) => Ok(Fingerprint::OTHER),
    }
}
