//! The stream of local edits to a volume. Each entry is a line of JSON followed by its contents, and an empty line marks
//! the end.

mod fingerprint;
mod scan;

use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use shoal_client::sync::{Fingerprint, Listing};
use shoal_portable::MetadataExt as _;

pub use self::fingerprint::hash;
pub use self::scan::Scan;

/// The header of one entry.
#[derive(Debug, Serialize, Deserialize)]
pub struct Edit {
    pub path: String,
    /// The fingerprint that the volume's file must still have.
    pub old: Fingerprint,
    pub new: Fingerprint,
    pub owner: (u32, u32),
    pub mode: u32,
    /// The target of a symbolic link.
    pub target: Option<Vec<u8>>,
    pub size: u64,
}

/// Writes the stream for the paths in `old`, from a directory whose scan gave `new`.
///
/// # Errors
/// A file cannot be read, or `out` cannot be written.
pub fn send(root: &Path, old: &Listing, new: &Listing, mut out: impl Write) -> io::Result<()> {
    for (name, old) in old {
        let new = new.get(name).copied().unwrap_or(Fingerprint::MISSING);
        let path = root.join(if new == Fingerprint::MISSING {
            "."
        } else {
            name
        });
        let metadata = fs::symlink_metadata(&path)?;
        let target = metadata
            .is_symlink()
            .then(|| fs::read_link(&path))
            .transpose()?;
        let edit = Edit {
            path: name.clone(),
            old: *old,
            new,
            owner: (metadata.uid(), metadata.gid()),
            mode: metadata.mode(),
            target: target.map(|it| it.into_os_string().into_encoded_bytes()),
            size: if metadata.is_file() {
                metadata.len()
            } else {
                0
            },
        };
        writeln!(out, "{}", serde_json::to_string(&edit)?)?;
        if metadata.is_file() {
            io::copy(&mut File::open(path)?.take(edit.size), &mut out)?;
        }
    }
    writeln!(out)
}
