//! Resolves untrusted names below one root directory.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::rc::Rc;

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use crate::entry::Entry;
use crate::resolve::openat2;

/// How a lookup treats a symbolic link among the parents of a name. It never follows the last component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    /// A link is not a directory.
    Refuse,
    /// Links and `..` resolve as if the root were `/`.
    FollowInRoot,
}

/// A directory that is being filled. No other process may write to it meanwhile.
#[derive(Debug)]
pub struct Tree {
    root: Rc<OwnedFd>,
    links: Links,
    /// The parent of the last entry, by its path. Archives list the files of a directory together.
    last: RefCell<Option<(Vec<u8>, Rc<OwnedFd>)>>,
}

impl Tree {
    /// Opens an existing directory. Its own path is trusted.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn open(root: &Path, links: Links) -> io::Result<Tree> {
        Ok(Tree {
            root: Rc::new(File::open(root)?.into()),
            links,
            last: RefCell::new(None),
        })
    }

    /// Resolves a path, which need not exist. A leading slash is ignored, and an empty path names the root.
    ///
    /// For each parent that is not a directory, `create_parent` receives its entry, its path and the error of the
    /// lookup. It must create a directory there, or fail.
    ///
    /// # Errors
    /// The path ends with `..` or contains NUL, or `create_parent` failed.
    pub fn entry(
        &self,
        path: &[u8],
        create_parent: impl FnMut(&Entry, &[u8], Errno) -> io::Result<()>,
    ) -> io::Result<Entry> {
        let mut parts: Vec<&[u8]> = components(path).collect();
        let Some(name) = parts.pop() else {
            return Ok(Entry::new(Rc::clone(&self.root), b"."));
        };
        if name == b".." || name.contains(&0) {
            return Err(io::Error::other("it has an invalid file name"));
        }
        let path = parts.join(&b'/');
        let parent = match self.last.take() {
            Some((known, parent)) if known == path => parent,
            Some(_) | None => match self.find(&path) {
                Err(Errno::NOENT | Errno::NOTDIR) => self.walk(&parts, create_parent)?,
                found => Rc::new(found?),
            },
        };
        self.last.replace(Some((path, Rc::clone(&parent))));
        Ok(Entry::new(parent, name))
    }

    /// Waits until the whole file system of the tree is on disk.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(self)?)
    }

    fn find(&self, path: &[u8]) -> Result<OwnedFd, Errno> {
        let path = if path.is_empty() { b"." } else { path };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let resolve = match self.links {
            Links::Refuse => ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS,
            Links::FollowInRoot => ResolveFlags::IN_ROOT,
        };
        match openat2(self, path, flags, Mode::empty(), resolve) {
            Err(Errno::LOOP) if self.links == Links::Refuse => Err(Errno::NOTDIR),
            found => found,
        }
    }

    /// Opens a directory one component at a time, and calls `create` for each component that is
    /// missing or is not a directory.
    fn walk(
        &self,
        parts: &[&[u8]],
        mut create: impl FnMut(&Entry, &[u8], Errno) -> io::Result<()>,
    ) -> io::Result<Rc<OwnedFd>> {
        let (mut directory, mut path) = (Rc::clone(&self.root), Vec::new());
        for part in parts {
            if !path.is_empty() {
                path.push(b'/');
            }
            path.extend_from_slice(part);
            directory = Rc::new(match self.find(&path) {
                Err(error @ (Errno::NOENT | Errno::NOTDIR)) if *part != b".." => {
                    let entry = Entry::new(directory, part);
                    create(&entry, &path, error)?;
                    entry.open_directory()?
                }
                found => found?,
            });
        }
        Ok(directory)
    }
}

impl AsFd for Tree {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }
}

/// The components of a path, without empty ones and `.`.
pub fn components(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let parts = path.split(|byte| *byte == b'/');
    parts.filter(|part| !matches!(*part, b"" | b"."))
}
