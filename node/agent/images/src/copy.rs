//! Merges layers by copying them, if overlayfs is unavailable in the kernel or on this disk.
//!
//! No other process writes to these directories, and symbolic links are never followed.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps};
use rustix::io::Errno;
use shoal_agent::image::{Mark, mark};
use shoal_file_tree::remove_tree;

use crate::allowance::Allowance;
use crate::attributes;
use crate::limits;
use crate::whiteout::OPAQUE;

/// Copies layers over each other, the lowest first, into an empty directory.
///
/// # Errors
/// An IO error, or the allowance is used up.
pub fn copy(layers: &[PathBuf], to: &Path, allowance: &Allowance) -> io::Result<()> {
    for layer in layers {
        copy_layer(layer, to, allowance)?;
    }
    Ok(())
}

fn copy_layer(layer: &Path, to: &Path, allowance: &Allowance) -> io::Result<()> {
    // The first copy of each hard-linked file, by the inode of its source.
    let mut links: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        hide(&layer.join(&directory), &to.join(&directory))?;
        for entry in fs::read_dir(layer.join(&directory))? {
            let entry = entry?;
            if mark(entry.file_name().as_bytes()) != Mark::Plain {
                continue;
            }
            let path = directory.join(entry.file_name());
            let (from, target) = (layer.join(&path), to.join(&path));
            let metadata = fs::symlink_metadata(&from)?;
            allowance.take_file()?;
            if metadata.is_dir() {
                merge_directory(&from, &target, &metadata)?;
                directories.push(path);
                continue;
            }
            clear(&target)?;
            if metadata.file_type().is_char_device() {
                // A character device is a whiteout: it only deletes the lower entry.
                continue;
            }
            if metadata.nlink() > 1 {
                if let Some(first) = links.get(&metadata.ino()) {
                    fs::hard_link(first, &target)?;
                    continue;
                }
                if links.len() < limits::LINKS {
                    links.insert(metadata.ino(), target.clone());
                }
            }
            copy_file(&from, &target, &metadata, allowance)?;
        }
    }
    Ok(())
}

/// Copies a regular file, a symbolic link or a FIFO with its metadata. `target` must not exist.
///
/// # Errors
/// An IO error, or the allowance is used up.
pub fn copy_file(
    from: &Path,
    target: &Path,
    metadata: &Metadata,
    allowance: &Allowance,
) -> io::Result<()> {
    if metadata.is_symlink() {
        symlink(fs::read_link(from)?, target)?;
    } else if metadata.file_type().is_fifo() {
        let mode = Mode::from_raw_mode(metadata.mode());
        rustix::fs::mknodat(CWD, target, FileType::Fifo, mode, 0)?;
    } else {
        allowance.take(metadata.len())?;
        fs::copy(from, target)?;
    }
    own(target, metadata)?;
    if metadata.is_file() {
        attributes::copy(from, target)?;
    }
    Ok(())
}

/// Applies the `.wh.*` marker files of a directory. A layer has them if its file system rejected
/// overlayfs' own whiteouts.
fn hide(from: &Path, target: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        match mark(entry?.file_name().as_bytes()) {
            Mark::Gone(gone) => clear(&target.join(OsStr::from_bytes(gone)))?,
            Mark::Opaque => {
                for entry in fs::read_dir(target)? {
                    clear(&entry?.path())?;
                }
            }
            Mark::Plain | Mark::Nothing => {}
        }
    }
    Ok(())
}

/// Creates a directory, or merges it with that of a lower layer. An opaque directory replaces the
/// lower one.
fn merge_directory(from: &Path, target: &Path, metadata: &Metadata) -> io::Result<()> {
    let mut value = [0; 1];
    let is_opaque = match rustix::fs::lgetxattr(from, OPAQUE, &mut value[..]) {
        Ok(length) => length == 1 && value == *b"y",
        Err(Errno::NODATA | Errno::OPNOTSUPP) => false,
        Err(error) => return Err(error.into()),
    };
    let there = fs::symlink_metadata(target).ok();
    if there
        .as_ref()
        .is_some_and(|there| is_opaque || !there.is_dir())
    {
        clear(target)?;
    }
    if !target.is_dir() {
        fs::create_dir(target)?;
    }
    own(target, metadata)?;
    attributes::copy(from, target)?;
    fs::set_permissions(target, metadata.permissions())
}

fn clear(target: &Path) -> io::Result<()> {
    match fs::symlink_metadata(target) {
        Ok(there) if there.is_dir() => remove_tree(target),
        Ok(_) => fs::remove_file(target),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Sets the owner and the times.
pub(crate) fn own(target: &Path, metadata: &Metadata) -> io::Result<()> {
    lchown(target, Some(metadata.uid()), Some(metadata.gid()))?;
    let time = Timespec {
        tv_sec: metadata.mtime(),
        tv_nsec: 0,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    rustix::fs::utimensat(CWD, target, &times, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(())
}
