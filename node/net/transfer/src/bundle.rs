//! Packs a bundle: a read-only directory or file that is stored, delivered and cached like a loaded image.
//!
//! A bundle has a manifest and one layer. In place of an image's configuration it has its name, so no task can run it,
//! and its id is useless under another name. The master authorizes the name.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Write};
use std::path::{Path, PathBuf};

use ring::digest::{Context, Digest, SHA256, digest};
use shoal_portable::MetadataExt as _;
use tar::{EntryType, Header};

use crate::limits::{BUNDLE_BYTES, BUNDLE_ENTRIES};

/// The member of the layer that is mounted.
pub const TOP: &str = "files";

/// Writes the layer of a directory or a file. It depends only on names, contents, owners and permissions.
///
/// # Errors
/// A file cannot be read, or a limit is exceeded.
pub fn pack(root: &Path, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::new(out));
    let mut next = vec![(fs::canonicalize(root)?, PathBuf::from(TOP))];
    let (mut entries, mut bytes) = (0, 0);
    while let Some((path, name)) = next.pop() {
        let unreadable = |error: io::Error| {
            io::Error::new(
                error.kind(),
                format!("cannot read {}: {error}", path.display()),
            )
        };
        let about = fs::symlink_metadata(&path).map_err(unreadable)?;
        let size = if about.is_file() { about.len() } else { 0 };
        (entries, bytes) = (entries + 1, bytes + size);
        if entries > BUNDLE_ENTRIES || bytes > BUNDLE_BYTES {
            return Err(too_large());
        }
        let mut header = Header::new_gnu();
        header.set_uid(about.uid().into());
        header.set_gid(about.gid().into());
        header.set_mode(about.mode() & 0o777);
        header.set_size(size);
        if about.is_file() {
            let file = File::open(&path).map_err(unreadable)?;
            archive.append_data(&mut header, name, file.take(size))?;
        } else if about.is_symlink() {
            header.set_entry_type(EntryType::Symlink);
            archive.append_link(&mut header, name, fs::read_link(&path)?)?;
        } else if about.is_dir() {
            header.set_entry_type(EntryType::Directory);
            archive.append_data(&mut header, &name, io::empty())?;
            let children = fs::read_dir(&path).map_err(unreadable)?;
            let children: io::Result<BTreeSet<_>> =
                children.map(|it| Ok(it?.file_name())).collect();
            let children = children?.into_iter().filter(|it| it != ".git");
            next.extend(children.map(|it| (path.join(&it), name.join(&it))));
        }
    }
    archive.into_inner()?.flush()
}

/// The id that a directory or a file gets as the bundle with this name.
///
/// # Errors
/// As for [`pack`].
pub fn identify(name: &str, root: &Path) -> io::Result<String> {
    let mut sum = Sum(Context::new(&SHA256), 0);
    pack(root, &mut sum)?;
    Ok(digest_of(
        manifest(name, &text(sum.0.finish()), sum.1).as_bytes(),
    ))
}

/// Hashes and counts what is written.
struct Sum(Context, u64);

impl Write for Sum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        self.1 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The manifest of a bundle. Clients and agents of all releases must compute the same bytes.
pub fn manifest(name: &str, layer: &str, size: u64) -> String {
    let (config, length) = (digest_of(name.as_bytes()), name.len());
    format!(
        r#"{{"config":{{"digest":"{config}","size":{length}}},"layers":[{{"digest":"{layer}","size":{size}}}]}}"#
    )
}

/// The error for a bundle that exceeds a limit.
pub fn too_large() -> io::Error {
    let why = format!(
        "it has more than {} GiB or {BUNDLE_ENTRIES} entries",
        BUNDLE_BYTES >> 30
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn digest_of(bytes: &[u8]) -> String {
    text(digest(&SHA256, bytes))
}

fn text(digest: Digest) -> String {
    format!("sha256:{}", hex::encode(digest))
}
