//! Looks up paths in a stack of unpacked layers, as overlayfs would show them.
//!
//! The kernel never follows a symbolic link of a layer here: each component of a path is checked before it is used.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Component, Path, PathBuf};

use crate::limits;
use crate::whiteout::{ALL_GONE, GONE, OPAQUE};

/// A directory of the merged view.
#[derive(Clone, Debug, Default)]
pub struct Merged {
    /// Its path in the image. No component is a symbolic link.
    pub path: PathBuf,
    /// The layers' directories that contribute to it, the topmost first.
    pub directories: Vec<PathBuf>,
}

enum Child {
    Missing,
    Directory(Merged),
    /// Anything else, by its path on the disk.
    File(PathBuf),
}

impl Merged {
    /// The root of these layers, the topmost first.
    pub fn root(layers: Vec<PathBuf>) -> Merged {
        Merged {
            path: PathBuf::new(),
            directories: layers,
        }
    }

    /// The subdirectory with this name. A symbolic link is not followed.
    pub fn subdirectory(&self, name: &[u8]) -> Option<Merged> {
        match self.child(OsStr::from_bytes(name)) {
            Child::Directory(found) => Some(found),
            Child::Missing | Child::File(_) => None,
        }
    }

    /// The directory at a path. Symbolic links are resolved with this directory as the root.
    pub fn directory(&self, path: &Path) -> Option<Merged> {
        let mut pending = reversed(path);
        let (mut parents, mut links) = (Vec::<Merged>::new(), 0);
        while let Some(name) = pending.pop() {
            if name == ".." {
                parents.pop();
                continue;
            }
            match parents.last().unwrap_or(self).child(&name) {
                Child::Directory(found) => parents.push(found),
                Child::File(file) if links < limits::SYMLINKS => {
                    let target = fs::read_link(file).ok()?;
                    if target.is_absolute() {
                        parents.clear();
                    }
                    pending.extend(reversed(&target));
                    links += 1;
                }
                Child::File(_) | Child::Missing => return None,
            }
        }
        Some(parents.pop().unwrap_or_else(|| self.clone()))
    }

    /// Finds anything but a directory, and returns its paths in the image and on the disk. The last component is not
    /// followed.
    pub fn file(&self, path: &Path) -> Option<(PathBuf, PathBuf)> {
        let (parent, name) = (self.directory(path.parent()?)?, path.file_name()?);
        match parent.child(name) {
            Child::File(file) => Some((parent.path.join(name), file)),
            Child::Missing | Child::Directory(_) => None,
        }
    }

    fn child(&self, name: &OsStr) -> Child {
        let mut directories = Vec::new();
        let whiteout = [GONE, name.as_bytes()].concat();
        for parent in &self.directories {
            let path = parent.join(name);
            match fs::symlink_metadata(&path).map(|metadata| metadata.file_type()) {
                Ok(kind) if kind.is_dir() => directories.push(path),
                Ok(kind) if kind.is_char_device() || !directories.is_empty() => break,
                Ok(_) => return Child::File(path),
                Err(_) => {}
            }
            if has(parent, &whiteout) || is_opaque(parent) {
                break;
            }
        }
        match directories.is_empty() {
            true => Child::Missing,
            false => Child::Directory(Merged {
                path: self.path.join(name),
                directories,
            }),
        }
    }
}

fn reversed(path: &Path) -> Vec<OsString> {
    let is_step =
        |part: &Component<'_>| matches!(part, Component::Normal(_) | Component::ParentDir);
    let steps = path.components().rev().filter(is_step);
    steps.map(|part| part.as_os_str().to_owned()).collect()
}

fn has(directory: &Path, name: &[u8]) -> bool {
    fs::symlink_metadata(directory.join(OsStr::from_bytes(name))).is_ok()
}

fn is_opaque(directory: &Path) -> bool {
    rustix::fs::lgetxattr(directory, OPAQUE, &mut [0_u8; 1][..]).is_ok() || has(directory, ALL_GONE)
}
