//! A folder that is filled from names that others chose, and never left.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, lchown};
use std::path::{Component, Path, PathBuf};

use shoal_keeper::protocol::Identity;

use crate::fetch::PRIVATE_DIRECTORY;

/// A folder to fill. Only this process writes to it, so that what was looked at stays as it is.
#[derive(Debug)]
pub struct Tree<'a> {
    root: &'a Path,
    owner: Option<&'a Identity>,
    /// Made since somebody asked.
    folders: Cell<u64>,
}

impl<'a> Tree<'a> {
    /// Everything in it will belong to that owner.
    pub fn new(root: &'a Path, owner: Option<&'a Identity>) -> Tree<'a> {
        Tree {
            root,
            owner,
            folders: Cell::new(0),
        }
    }

    /// How many folders were made since the last call: one name may need two thousand.
    pub fn new_folders(&self) -> u64 {
        self.folders.take()
    }

    /// Where a name is, with its folders made. No part before the last is a link.
    ///
    /// # Errors
    /// The name leads out of the tree, or through something that is no folder.
    pub fn path(&self, name: &Path) -> io::Result<PathBuf> {
        let parts = parts(name)?;
        let (last, folders) = parts
            .split_last()
            .ok_or_else(|| io::Error::other("an entry has no name"))?;
        let mut path = self.root.to_owned();
        for folder in folders {
            path.push(folder);
            self.folder_at(&path, 0o755)?;
        }
        path.push(last);
        Ok(path)
    }

    /// Makes an empty file; one of that name is replaced.
    ///
    /// # Errors
    /// As [`Tree::path`], and the disk's.
    pub fn create(&self, name: &Path, mode: u32) -> io::Result<File> {
        let path = self.replaced(name)?;
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        self.own(&path)?;
        file.set_permissions(fs::Permissions::from_mode(mode & 0o777))?;
        Ok(file)
    }

    /// Creates a file without a name on the tree's file system.
    ///
    /// # Errors
    /// The disk's.
    pub fn temporary(&self) -> io::Result<File> {
        tempfile::tempfile_in(self.root)
    }

    /// Makes a folder, or finds it made.
    ///
    /// # Errors
    /// As [`Tree::path`], and the disk's.
    pub fn folder(&self, name: &Path, mode: u32) -> io::Result<()> {
        // The root itself, as `./`, is there.
        if parts(name)?.is_empty() {
            return Ok(());
        }
        let path = self.path(name)?;
        self.folder_at(&path, mode)
    }

    /// Makes a symbolic link. Where it points to is the task's own affair: nothing here follows it.
    ///
    /// # Errors
    /// As [`Tree::path`], and the disk's.
    pub fn link(&self, name: &Path, target: &Path) -> io::Result<()> {
        let path = self.replaced(name)?;
        std::os::unix::fs::symlink(target, &path)?;
        self.own(&path)
    }

    /// Gives a file of the tree another name.
    ///
    /// # Errors
    /// As [`Tree::path`] for both names, and the disk's.
    pub fn hard_link(&self, name: &Path, target: &Path) -> io::Result<()> {
        let target = self.path(target)?;
        let path = self.replaced(name)?;
        fs::hard_link(target, path)
    }

    fn replaced(&self, name: &Path) -> io::Result<PathBuf> {
        let path = self.path(name)?;
        match fs::symlink_metadata(&path) {
            Ok(there) if there.is_dir() => {
                return Err(io::Error::other(format!(
                    "{} is a directory",
                    name.display()
                )));
            }
            Ok(_) => fs::remove_file(&path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        Ok(path)
    }

    fn folder_at(&self, path: &Path, mode: u32) -> io::Result<()> {
        match fs::symlink_metadata(path) {
            Ok(there) if there.is_dir() => return Ok(()),
            Ok(_) => {
                let path = path.strip_prefix(self.root).unwrap_or(path).display();
                return Err(io::Error::other(format!("{path} is not a directory")));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        // Its owner must be able to look into it and to remove it.
        DirBuilder::new().mode(mode & 0o777 | 0o700).create(path)?;
        self.folders.set(self.folders.get() + 1);
        self.own(path)
    }

    fn own(&self, path: &Path) -> io::Result<()> {
        match self.owner {
            Some(owner) => lchown(path, Some(owner.uid), Some(owner.gid)),
            None => Ok(()),
        }
    }
}

/// The parts of a name that stays in its folder.
fn parts(name: &Path) -> io::Result<Vec<&OsStr>> {
    let mut parts = Vec::new();
    for part in name.components() {
        match part {
            Component::Normal(part) if parts.is_empty() && part == PRIVATE_DIRECTORY => {
                let why = format!("'{PRIVATE_DIRECTORY}' is reserved for the agent");
                return Err(io::Error::other(why));
            }
            Component::Normal(part) => parts.push(part),
            Component::CurDir => {}
            Component::Prefix(_) | Component::RootDir | Component::ParentDir => {
                let name = name.display();
                return Err(io::Error::other(format!(
                    "{name} points outside the sandbox"
                )));
            }
        }
    }
    Ok(parts)
}
