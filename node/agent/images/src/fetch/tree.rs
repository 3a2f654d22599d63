//! Writes fetched files into a sandbox. It gives them to the task's user, and refuses links and `..` in their paths.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::FileType;
use shoal_file_tree::{Entry, Links, Tree};
use shoal_keeper::protocol::Identity;

use crate::fetch::PRIVATE_DIRECTORY;

/// A sandbox in which no task runs yet.
#[derive(Debug)]
pub struct SandboxWriter<'a> {
    root: &'a Path,
    tree: Tree,
    owner: Option<&'a Identity>,
    /// Directories created since the last call of [`SandboxWriter::new_directories`].
    directories: Cell<u64>,
}

impl<'a> SandboxWriter<'a> {
    /// Opens a sandbox. Everything that is written belongs to `owner`.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn new(root: &'a Path, owner: Option<&'a Identity>) -> io::Result<SandboxWriter<'a>> {
        Ok(SandboxWriter {
            root,
            tree: Tree::open(root, Links::Refuse)?,
            owner,
            directories: Cell::new(0),
        })
    }

    /// The number of directories created since the last call. One name can imply two thousand.
    pub fn new_directories(&self) -> u64 {
        self.directories.take()
    }

    /// The entry of a name, whose parents then exist.
    ///
    /// # Errors
    /// The name is empty, leads out of the sandbox, or has a parent that is not a directory.
    pub fn entry(&self, name: &Path) -> io::Result<Entry> {
        check(name)?;
        let path = name.as_os_str().as_bytes();
        let create_parent = |entry: &Entry, path: &[u8], _| {
            self.ensure_directory(entry, Path::new(OsStr::from_bytes(path)), 0o755)
        };
        let entry = self.tree.entry(path, create_parent)?;
        match entry.is_root() {
            true => Err(io::Error::other("an entry has no name")),
            false => Ok(entry),
        }
    }

    /// The path of a file that [`SandboxWriter::create`] has created.
    pub fn path(&self, name: &Path) -> PathBuf {
        self.root.join(name).components().collect()
    }

    /// Creates an empty file, which replaces an earlier one.
    ///
    /// # Errors
    /// As [`SandboxWriter::entry`], or disk IO failed.
    pub fn create(&self, name: &Path, mode: u32) -> io::Result<File> {
        let entry = self.free_entry(name)?;
        let file = entry.create_file()?;
        self.own(&entry)?;
        entry.set_mode(mode & 0o777)?;
        Ok(file)
    }

    /// Creates a file without a name on the sandbox's file system.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn temporary(&self) -> io::Result<File> {
        tempfile::tempfile_in(self.root)
    }

    /// Creates a directory unless it exists.
    ///
    /// # Errors
    /// As [`SandboxWriter::entry`], or disk IO failed.
    pub fn directory(&self, name: &Path, mode: u32) -> io::Result<()> {
        check(name)?;
        // Archives list the root as `./`.
        if name.file_name().is_none() {
            return Ok(());
        }
        let parts = name.components().filter(|part| *part != Component::CurDir);
        self.ensure_directory(&self.entry(name)?, &parts.collect::<PathBuf>(), mode)
    }

    /// Creates a symbolic link. It may point anywhere, because only the task follows it.
    ///
    /// # Errors
    /// As [`SandboxWriter::entry`], or disk IO failed.
    pub fn link(&self, name: &Path, target: &Path) -> io::Result<()> {
        let entry = self.free_entry(name)?;
        entry.create_symlink(target.as_os_str().as_bytes())?;
        self.own(&entry)
    }

    /// Creates a hard link to a file in the sandbox.
    ///
    /// # Errors
    /// As [`SandboxWriter::entry`] for both names, or disk IO failed.
    pub fn hard_link(&self, name: &Path, target: &Path) -> io::Result<()> {
        let target = self.entry(target)?;
        // GNU tar writes a file that is listed twice as a link to itself.
        if target.kind()?.is_some() && target.is_same(&self.entry(name)?)? {
            return Ok(());
        }
        self.free_entry(name)?.create_hard_link(&target)
    }

    /// The entry of a name, after any file of that name has been removed.
    fn free_entry(&self, name: &Path) -> io::Result<Entry> {
        let entry = self.entry(name)?;
        if entry.clear()? == Some(FileType::Directory) {
            let name = name.display();
            return Err(io::Error::other(format!("{name} is a directory")));
        }
        Ok(entry)
    }

    fn ensure_directory(&self, entry: &Entry, name: &Path, mode: u32) -> io::Result<()> {
        match entry.kind()? {
            Some(FileType::Directory) => Ok(()),
            Some(_) => Err(io::Error::other(format!(
                "{} is not a directory",
                name.display()
            ))),
            None => {
                // Its owner must be able to list it and to remove it.
                entry.create_directory(mode & 0o777 | 0o700)?;
                self.directories.set(self.directories.get() + 1);
                self.own(entry)
            }
        }
    }

    fn own(&self, entry: &Entry) -> io::Result<()> {
        self.owner
            .map_or(Ok(()), |it| entry.set_owner((it.uid, it.gid)))
    }
}

/// Refuses a name that is absolute, contains `..`, or is in the agent's private directory.
fn check(name: &Path) -> io::Result<()> {
    let mut parts = name.components().filter(|part| *part != Component::CurDir);
    if parts.clone().next() == Some(Component::Normal(PRIVATE_DIRECTORY.as_ref())) {
        let why = format!("'{PRIVATE_DIRECTORY}' is reserved for the agent");
        return Err(io::Error::other(why));
    }
    if parts.all(|part| matches!(part, Component::Normal(_))) {
        return Ok(());
    }
    let name = name.display();
    Err(io::Error::other(format!(
        "{name} points outside the sandbox"
    )))
}
