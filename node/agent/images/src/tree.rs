//! Writes one layer of an image in the format of overlayfs.
//!
//! Links in paths resolve inside the layer. Owners are mapped to the machine's ids, and files lose their set-id bits.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, XattrFlags};
use rustix::io::Errno;
use shoal_api::isolation::CapabilitySet;
use shoal_file_tree::{Entry, Links, Times, Tree};
use shoal_keeper::limits::USERS;

use crate::allowance::Allowance;
use crate::attributes::{self, Attribute};
use crate::copy::copy_file;
use crate::limits;
use crate::merged::Merged;
use crate::whiteout::{ALL_GONE, GONE, OPAQUE};

/// The id that replaces a user or group id that cannot be mapped.
const NOBODY: u32 = 65_534;
/// In overlayfs, a character device with the number 0 is a whiteout: it hides a file of the lower layers.
const WHITEOUT: FileType = FileType::CharacterDevice;

/// The metadata of a file in an archive.
#[derive(Clone, Copy, Debug)]
pub struct FileMetadata<'a> {
    /// The user id and the group id inside the image.
    pub owner: (u64, u64),
    /// The permission bits.
    pub mode: u32,
    /// The modification time, in seconds since 1970.
    pub modified: u64,
    /// The extended attributes.
    pub attributes: &'a [Attribute],
}

/// A layer under construction.
#[derive(Debug)]
pub struct LayerWriter {
    tree: Tree,
    path: PathBuf,
    /// This layer on top of the lower ones.
    merged: Merged,
    /// The union of the file capabilities so far.
    capabilities: CapabilitySet,
    /// The machine's id for the image's root user, if the image runs in a user namespace.
    first: Option<u32>,
    /// Directories with their modification times, which are set last.
    directories: Vec<(Vec<u8>, u64)>,
    /// The total length of the paths of all directories so far.
    path_bytes: usize,
}

impl LayerWriter {
    /// Opens an empty directory for a layer. `lower` lists the unpacked layers below it, the lowest first.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn new(root: &Path, lower: &[PathBuf], first: Option<u32>) -> io::Result<LayerWriter> {
        let layers = lower.iter().cloned().chain([root.to_owned()]);
        Ok(LayerWriter {
            tree: Tree::open(root, Links::FollowInRoot)?,
            path: root.to_owned(),
            merged: Merged::root(layers.rev().collect()),
            capabilities: CapabilitySet(0),
            first,
            directories: Vec::new(),
            path_bytes: 0,
        })
    }

    /// Writes a file, which replaces an earlier one.
    ///
    /// # Errors
    /// A directory has that path, or disk IO failed.
    pub fn file(
        &mut self,
        path: &[u8],
        metadata: FileMetadata<'_>,
        mut from: impl Read,
    ) -> io::Result<()> {
        let entry = self.free_entry(path, "a file has no name")?;
        let mut file = entry.create_file()?;
        io::copy(&mut from, &mut file)?;
        entry.set_owner(self.owner(metadata))?;
        entry.set_mode(metadata.mode & 0o1777)?;
        self.capabilities.0 |= attributes::apply(&file, metadata.attributes)?.0;
        set_times(&entry, metadata.modified)
    }

    /// Creates a directory, or updates an existing one. The root keeps its metadata.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn directory(&mut self, path: &[u8], metadata: FileMetadata<'_>) -> io::Result<()> {
        let entry = self.entry(path)?;
        if entry.is_root() {
            return Ok(());
        }
        let previous = entry.clear()?;
        if previous != Some(FileType::Directory) {
            entry.create_directory(0o700)?;
        }
        if previous == Some(WHITEOUT) {
            make_opaque(&entry)?;
        }
        entry.set_owner(self.owner(metadata))?;
        entry.set_mode(metadata.mode & 0o3777)?;
        if !metadata.attributes.is_empty() {
            attributes::apply(entry.open_directory()?, metadata.attributes)?;
        }
        self.path_bytes = self.path_bytes.saturating_add(path.len());
        if self.path_bytes <= limits::FOLDERS_BYTES {
            self.directories.push((path.to_owned(), metadata.modified));
        }
        Ok(())
    }

    /// Creates a symbolic link.
    ///
    /// # Errors
    /// A directory has that path, or disk IO failed.
    pub fn link(&mut self, path: &[u8], to: &[u8], metadata: FileMetadata<'_>) -> io::Result<()> {
        let entry = self.free_entry(path, "a link has no name")?;
        entry.create_symlink(to)?;
        entry.set_owner(self.owner(metadata))
    }

    /// Creates a hard link. A target in a lower layer is copied up first, as overlayfs does.
    ///
    /// # Errors
    /// The target is not a file of the image, or disk IO failed.
    pub fn hard_link(&mut self, path: &[u8], to: &[u8], allowance: &Allowance) -> io::Result<()> {
        let to = Path::new(OsStr::from_bytes(to));
        let (to, source) = self.merged.file(to).ok_or_else(|| {
            io::Error::other(format!(
                "its hard link target {} is not a file of the image",
                to.display()
            ))
        })?;
        let (target, entry) = (self.entry(to.as_os_str().as_bytes())?, self.entry(path)?);
        if target.is_root() || entry.is_root() {
            return Err(io::Error::other("a link has no name or no target"));
        }
        if !source.starts_with(&self.path) {
            let metadata = fs::symlink_metadata(&source)?;
            copy_file(&source, &self.path.join(&to), &metadata, allowance)?;
        }
        // GNU tar writes a file that is listed twice as a link to itself.
        if entry.is_same(&target)? {
            return Ok(());
        }
        clear(&entry)?;
        entry.create_hard_link(&target)
    }

    /// Creates a named pipe.
    ///
    /// # Errors
    /// A directory has that path, or disk IO failed.
    pub fn pipe(&mut self, path: &[u8], metadata: FileMetadata<'_>) -> io::Result<()> {
        let entry = self.free_entry(path, "a pipe has no name")?;
        entry.create_special(FileType::Fifo, metadata.mode & 0o777, 0)?;
        entry.set_owner(self.owner(metadata))
    }

    /// Applies the whiteout at `marker`, which hides `name` in the lower layers. A file of this layer stays.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn hide(&mut self, marker: &[u8], name: &[u8]) -> io::Result<()> {
        let entry = self.entry(marker)?.sibling(name)?;
        match entry.kind()? {
            None => match entry.create_special(WHITEOUT, 0, 0) {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::PERM) => {
                    write_marker(&entry.sibling(&[GONE, name].concat())?)
                }
                created => created,
            },
            Some(FileType::Directory) => make_opaque(&entry),
            Some(_) => Ok(()),
        }
    }

    /// Applies an opaque whiteout: hides everything that the lower layers have in the directory of
    /// `marker`.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn hide_all(&mut self, marker: &[u8]) -> io::Result<()> {
        make_opaque(&self.entry(marker)?.sibling(b".")?)
    }

    /// Sets the times of the directories, and syncs the layer to disk.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn finish(self) -> io::Result<()> {
        for (path, modified) in &self.directories {
            match set_times(&self.entry(path)?, *modified) {
                // A link on its path has been replaced since.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        attributes::write_summary(&self.tree, self.capabilities)?;
        self.tree.sync()
    }

    /// The entry of a path. Parent directories that the archive omits are created.
    fn entry(&self, path: &[u8]) -> io::Result<Entry> {
        // The path and the merged view of the directory that was created last.
        let mut last: Option<(Vec<u8>, Merged)> = None;
        self.tree.entry(path, |entry, path, error| {
            let was_hidden = error == Errno::NOTDIR && entry.kind()? == Some(WHITEOUT);
            if was_hidden {
                entry.clear()?;
            } else if error != Errno::NOENT {
                return Err(error.into());
            }
            entry.create_directory(0o700)?;
            if was_hidden {
                make_opaque(entry)?;
            }
            let parent_length = path.len().saturating_sub(entry.name().len() + 1);
            let view = match last.take() {
                Some((known, parent)) if known.len() == parent_length => {
                    parent.subdirectory(entry.name())
                }
                Some(_) | None => self.merged.directory(Path::new(OsStr::from_bytes(path))),
            };
            let lower = view.as_ref().and_then(|view| view.directories.get(1));
            self.inherit(entry, lower.filter(|_| !was_hidden))?;
            last = view.map(|view| (path.to_owned(), view));
            Ok(())
        })
    }

    /// The entry of a path, after any file of that path has been removed. `unnamed` is the error for the root.
    fn free_entry(&self, path: &[u8], unnamed: &str) -> io::Result<Entry> {
        let entry = self.entry(path)?;
        match entry.is_root() {
            true => Err(io::Error::other(unnamed)),
            false => clear(&entry).map(|()| entry),
        }
    }

    /// Gives an implied directory the owner, mode and attributes that it has in a lower layer. Source: containerd.
    fn inherit(&self, directory: &Entry, lower: Option<&PathBuf>) -> io::Result<()> {
        let root = self.first.unwrap_or(0);
        let (uid, gid, mode) = match lower {
            Some(lower) => {
                attributes::apply(directory.open_directory()?, &attributes::read(lower)?)?;
                let metadata = fs::symlink_metadata(lower)?;
                (metadata.uid(), metadata.gid(), metadata.mode())
            }
            None => (root, root, 0o755),
        };
        directory.set_owner((uid, gid))?;
        directory.set_mode(mode)
    }

    /// The machine's user id and group id for a file.
    fn owner(&self, metadata: FileMetadata<'_>) -> (u32, u32) {
        let on_machine = |id: u64| match (u32::try_from(id), self.first) {
            (Ok(id), None) if id != u32::MAX => id,
            (Ok(id), Some(first)) if id < USERS => first + id,
            (Ok(_) | Err(_), first) => first.unwrap_or(0) + NOBODY,
        };
        (on_machine(metadata.owner.0), on_machine(metadata.owner.1))
    }
}

/// Frees a name for something that is not a directory.
fn clear(entry: &Entry) -> io::Result<()> {
    match entry.clear()? == Some(FileType::Directory) {
        true => Err(io::Error::other("a directory already exists at that path")),
        false => Ok(()),
    }
}

/// Makes a directory hide the contents that the lower layers have at its path.
fn make_opaque(directory: &Entry) -> io::Result<()> {
    match rustix::fs::fsetxattr(
        directory.open_directory()?,
        OPAQUE,
        b"y",
        XattrFlags::empty(),
    ) {
        Err(Errno::OPNOTSUPP) => write_marker(&directory.child(ALL_GONE)?),
        done => Ok(done?),
    }
}

/// Writes a marker in the OCI format, for a file system that is an overlayfs itself and so refuses the markers of
/// overlayfs. On such a file system the layers are copied, and the copy understands both formats.
fn write_marker(entry: &Entry) -> io::Result<()> {
    match entry.create_file() {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|_| entry.set_mode(0o400)),
    }
}

fn set_times(entry: &Entry, modified: u64) -> io::Result<()> {
    entry.set_times(Times::Both, (i64::try_from(modified).unwrap_or(0), 0))
}
