//! Packs a directory as a tar stream, with owners, modes, modification times, links, holes, FIFOs and extended
//! attributes.
//!
//! The last member is the directory itself, `.`, so a truncated stream is always detected. Sockets and device nodes
//! are not copied.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};

use shoal_portable::MetadataExt as _;
use tar::{EntryType, Header};

use crate::attributes;

/// The size of a header.
pub const BLOCK: usize = 512;
/// The end of an archive from [`pack`]: the member `.` and tar's end marker.
pub const TAIL_BYTES: usize = 3 * BLOCK;

/// Writes the archive of a directory. Symbolic links are stored, never followed.
///
/// # Errors
/// A file cannot be read, or `out` cannot be written. The archive is then incomplete.
pub fn pack(root: &Path, out: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(out);
    archive.follow_symlinks(false);
    // The first name of each file that has several.
    let mut linked: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut open = vec![PathBuf::new()];
    while let Some(directory) = open.pop() {
        for file in fs::read_dir(root.join(&directory))? {
            let file = file?;
            let (name, metadata) = (directory.join(file.file_name()), file.metadata()?);
            let (mut header, inode) = (empty_header(&metadata), shared_inode(&metadata));
            if let Some(first) = inode.and_then(|it| linked.get(&it)) {
                header.set_entry_type(EntryType::Link);
                archive.append_link(&mut header, &name, first)?;
            } else if metadata.is_symlink() {
                append_symlink(&mut archive, header, &name, &fs::read_link(file.path())?)?;
            } else if header.entry_type().is_fifo() {
                archive.append_data(&mut header, &name, io::empty())?;
            } else if cfg!(windows) && metadata.is_file() {
                header.set_size(metadata.len());
                let contents = fs::File::open(file.path())?.take(metadata.len());
                archive.append_data(&mut header, &name, contents)?;
            } else if metadata.is_file() {
                append_attributes(&mut archive, &file.path())?;
                archive.append_path_with_name(file.path(), &name)?;
            } else if metadata.is_dir() {
                append_directory(&mut archive, &name, &file.path())?;
            }
            if metadata.is_dir() {
                open.push(name);
            } else if let Some(inode) = inode {
                linked.entry(inode).or_insert(name);
            }
        }
    }
    append_directory(&mut archive, Path::new("."), root)?;
    archive.into_inner()?.flush()
}

/// As [`pack`], for a directory that has only this file.
///
/// # Errors
/// The file cannot be read, or `out` cannot be written.
pub fn pack_file(path: &Path, out: impl Write) -> io::Result<()> {
    let (mut archive, file) = (tar::Builder::new(out), fs::File::open(path)?);
    let metadata = file.metadata()?;
    let mut header = empty_header(&metadata);
    header.set_size(metadata.len());
    let name = path.file_name().unwrap_or_default();
    archive.append_data(&mut header, name, file.take(metadata.len()))?;
    let mut header = empty_header(&metadata);
    header.set_entry_type(EntryType::Directory);
    header.set_mode(0o755);
    archive.append_data(&mut header, ".", io::empty())?;
    archive.into_inner()?.flush()
}

/// Whether these last bytes of a stream are the end of an archive from [`pack`].
pub fn is_complete(tail: &[u8]) -> bool {
    tail.last_chunk::<TAIL_BYTES>().is_some_and(|tail| {
        let name = Header::from_byte_slice(&tail[..BLOCK]).path();
        name.is_ok_and(|it| it == Path::new(".")) && tail[BLOCK..] == [0; 2 * BLOCK]
    })
}

fn empty_header(metadata: &Metadata) -> Header {
    let mut header = Header::new_gnu();
    header.set_metadata(metadata);
    header.set_mode(metadata.mode());
    header.set_size(0);
    header
}

/// The inode of a file that has several names.
#[cfg(unix)]
fn shared_inode(metadata: &Metadata) -> Option<u64> {
    (metadata.is_file() && metadata.nlink() > 1).then(|| metadata.ino())
}

#[cfg(windows)]
fn shared_inode(_metadata: &Metadata) -> Option<u64> {
    None
}

fn append_directory(
    archive: &mut tar::Builder<impl Write>,
    name: &Path,
    path: &Path,
) -> io::Result<()> {
    append_attributes(archive, path)?;
    archive.append_data(&mut empty_header(&fs::metadata(path)?), name, io::empty())
}

fn append_attributes(archive: &mut tar::Builder<impl Write>, path: &Path) -> io::Result<()> {
    let records = attributes::read(path)?.into_iter().map(|(name, value)| {
        // As in GNU tar, because `=` ends the key of a PAX record.
        let name = String::from_utf8_lossy(&name)
            .replace('%', "%25")
            .replace('=', "%3D");
        (format!("SCHILY.xattr.{name}"), value)
    });
    let records: Vec<_> = records.collect();
    archive.append_pax_extensions(records.iter().map(|(key, value)| (&**key, &**value)))
}

/// Stores the target byte for byte: `append_link` normalizes a target that fits in the header.
///
/// # Errors
/// The archive cannot be written.
pub fn append_symlink(
    archive: &mut tar::Builder<impl Write>,
    mut header: Header,
    name: &Path,
    target: &Path,
) -> io::Result<()> {
    let target = target.as_os_str().as_encoded_bytes();
    if header.set_link_name_literal(target).is_err() {
        let mut long = Header::new_gnu();
        long.set_entry_type(EntryType::GNULongLink);
        long.set_size(target.len() as u64 + 1);
        archive.append_data(&mut long, "@LongLink", target.chain(&[0][..]))?;
    }
    archive.append_data(&mut header, name, io::empty())
}
