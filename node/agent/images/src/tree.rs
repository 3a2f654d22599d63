//! A folder that is filled by names that a stranger chose, and never left.
//!
//! The kernel follows their links within it alone. What hides things of the layers below is written as overlayfs wants
//! to read it. No file runs as its owner, and there are no devices.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, ResolveFlags, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;
use shoal_api::isolation::CapabilitySet;
use shoal_file_tree::openat2;
use shoal_keeper::limits::USERS;

use crate::allowance::Allowance;
use crate::attributes::{self, Attribute};
use crate::copy::copy_file;
use crate::limits;
use crate::merged::Merged;
use crate::whiteout::{ALL_GONE, GONE, OPAQUE};

/// Who owns what nobody of the image does.
const NOBODY: u32 = 65_534;

/// What a file is beside its content.
#[derive(Clone, Copy, Debug)]
pub struct About<'a> {
    /// In the numbers of the image.
    pub owner: (u64, u64),
    /// Who may do what.
    pub mode: u32,
    /// When it was changed last, in seconds.
    pub modified: u64,
    /// Its extended attributes.
    pub attributes: &'a [Attribute],
}

/// What stood where something new is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Was {
    Nothing,
    /// A word that whatever the layers below have there is gone.
    Gone,
    Folder,
}

/// A folder to fill.
#[derive(Debug)]
pub struct Tree {
    root: OwnedFd,
    path: PathBuf,
    /// This layer on top of the lower ones.
    merged: Merged,
    /// The union of the file capabilities so far.
    capabilities: CapabilitySet,
    /// The user of the machine that is the image's first; the same one without it.
    first: Option<u32>,
    /// The folder that was opened last: neighbours come together.
    last: Option<(Vec<u8>, Rc<OwnedFd>)>,
    /// Folders, and when they were changed, which filling them forgets.
    folders: Vec<(Vec<u8>, u64)>,
    /// Bytes of the paths of all folders so far.
    named: usize,
}

impl Tree {
    /// Opens an empty directory for a layer. `lower` lists the unpacked layers below it, the lowest first.
    ///
    /// # Errors
    /// The folder cannot be opened.
    pub fn new(root: &Path, lower: &[PathBuf], first: Option<u32>) -> io::Result<Tree> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let layers = lower.iter().cloned().chain([root.to_owned()]);
        Ok(Tree {
            root: rustix::fs::openat(CWD, root, flags, Mode::empty())?,
            path: root.to_owned(),
            merged: Merged::root(layers.rev().collect()),
            capabilities: CapabilitySet(0),
            first,
            last: None,
            folders: Vec::new(),
            named: 0,
        })
    }

    /// Writes a file; one of that name is replaced.
    ///
    /// # Errors
    /// A folder stands there, or the disk's.
    pub fn file(&mut self, path: &[u8], about: About<'_>, mut from: impl Read) -> io::Result<()> {
        let Some((folder, name)) = self.place(path)? else {
            return Err(io::Error::other("a file has no name"));
        };
        self.clear(&folder, &name)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&folder, &name, flags, Mode::RUSR | Mode::WUSR)?;
        let mut file = File::from(file);
        io::copy(&mut from, &mut file)?;
        let (uid, gid) = self.owner(about);
        rustix::fs::fchown(&file, Some(uid), Some(gid))?;
        rustix::fs::fchmod(&file, Mode::from_raw_mode(about.mode & 0o1777))?;
        self.capabilities.0 |= attributes::apply(&file, about.attributes)?.0;
        rustix::fs::futimens(&file, &times(about.modified))?;
        Ok(())
    }

    /// Makes a folder, or finds it made.
    ///
    /// # Errors
    /// The disk's.
    pub fn folder(&mut self, path: &[u8], about: About<'_>) -> io::Result<()> {
        // The root itself is there.
        let Some((folder, name)) = self.place(path)? else {
            return Ok(());
        };
        let was = self.clear_for_folder(&folder, &name)?;
        if was != Was::Folder {
            rustix::fs::mkdirat(&folder, &name, Mode::RWXU)?;
        }
        if was == Was::Gone {
            make_opaque(&folder, &name)?;
        }
        self.own(&folder, &name, about)?;
        let mode = Mode::from_raw_mode(about.mode & 0o3777);
        rustix::fs::chmodat(&folder, &name, mode, AtFlags::empty())?;
        if !about.attributes.is_empty() {
            attributes::apply(open_directory(&folder, &name)?, about.attributes)?;
        }
        self.named = self.named.saturating_add(path.len());
        if self.named <= limits::FOLDERS_BYTES {
            self.folders.push((path.to_owned(), about.modified));
        }
        Ok(())
    }

    /// Makes a symbolic link, which nothing here follows out of the folder.
    ///
    /// # Errors
    /// A folder stands there, or the disk's.
    pub fn link(&mut self, path: &[u8], to: &[u8], about: About<'_>) -> io::Result<()> {
        let Some((folder, name)) = self.place(path)? else {
            return Err(io::Error::other("a link has no name"));
        };
        self.clear(&folder, &name)?;
        rustix::fs::symlinkat(to, &folder, &name)?;
        self.own(&folder, &name, about)
    }

    /// Makes a hard link. A target in a lower layer is copied up first, as overlayfs does.
    ///
    /// # Errors
    /// There is no such file, or the disk's.
    pub fn hard_link(&mut self, path: &[u8], to: &[u8], allowance: &Allowance) -> io::Result<()> {
        let to = Path::new(OsStr::from_bytes(to));
        let (to, source) = self.merged.file(to).ok_or_else(|| {
            io::Error::other(format!(
                "its hard link target {} is not a file of the image",
                to.display()
            ))
        })?;
        let target = self.place(to.as_os_str().as_bytes())?;
        let (Some((from, old)), Some((folder, name))) = (target, self.place(path)?) else {
            return Err(io::Error::other("a link has no name or no target"));
        };
        if !source.starts_with(&self.path) {
            let about = fs::symlink_metadata(&source)?;
            copy_file(&source, &self.path.join(&to), &about, allowance)?;
        }
        // GNU tar writes a file that is listed twice as a link to itself.
        if old == name && rustix::fs::fstat(&from)?.st_ino == rustix::fs::fstat(&folder)?.st_ino {
            return Ok(());
        }
        self.clear(&folder, &name)?;
        // The last part of what it links to is not followed, either.
        rustix::fs::linkat(&from, &old, &folder, &name, AtFlags::empty())?;
        Ok(())
    }

    /// Makes a pipe with a name.
    ///
    /// # Errors
    /// A folder stands there, or the disk's.
    pub fn pipe(&mut self, path: &[u8], about: About<'_>) -> io::Result<()> {
        let Some((folder, name)) = self.place(path)? else {
            return Err(io::Error::other("a pipe has no name"));
        };
        self.clear(&folder, &name)?;
        let mode = Mode::from_raw_mode(about.mode & 0o777);
        rustix::fs::mknodat(&folder, &name, FileType::Fifo, mode, 0)?;
        self.own(&folder, &name, about)
    }

    /// Hides what the layers below have of this name beside `path`. What this layer has itself stays.
    ///
    /// # Errors
    /// The disk's.
    pub fn hide(&mut self, path: &[u8], gone: &[u8]) -> io::Result<()> {
        let Some((folder, _)) = self.place(path)? else {
            return Ok(());
        };
        match rustix::fs::statat(&folder, gone, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => {
                let kind = FileType::CharacterDevice;
                match rustix::fs::mknodat(&folder, gone, kind, Mode::empty(), 0) {
                    Err(Errno::PERM) => note(&folder, &[GONE, gone].concat()),
                    made => Ok(made?),
                }
            }
            Ok(there) if FileType::from_raw_mode(there.st_mode) == FileType::Directory => {
                make_opaque(&folder, gone)
            }
            there => Ok(there.map(drop)?),
        }
    }

    /// Hides all that the layers below have in the folder of `path`.
    ///
    /// # Errors
    /// The disk's.
    pub fn hide_all(&mut self, path: &[u8]) -> io::Result<()> {
        match self.place(path)? {
            Some((folder, _)) => make_opaque(&folder, b"."),
            None => Ok(()),
        }
    }

    /// Ends it, and waits until all of it is on the disk.
    ///
    /// # Errors
    /// The disk's.
    pub fn finish(mut self) -> io::Result<()> {
        for (path, modified) in std::mem::take(&mut self.folders) {
            let Some((folder, name)) = self.place(&path)? else {
                continue;
            };
            let flags = AtFlags::SYMLINK_NOFOLLOW;
            match rustix::fs::utimensat(&folder, &name, &times(modified), flags) {
                // It was replaced by something else since.
                Err(Errno::NOENT) => {}
                done => done?,
            }
        }
        attributes::write_summary(&self.root, self.capabilities)?;
        Ok(rustix::fs::syncfs(&self.root)?)
    }

    /// The folder in which a path is, and its last name; nothing if it is the root.
    fn place(&mut self, path: &[u8]) -> io::Result<Option<(Rc<OwnedFd>, Vec<u8>)>> {
        let mut parts: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        parts.retain(|part| !matches!(*part, b"" | b"."));
        let Some(name) = parts.pop() else {
            return Ok(None);
        };
        if name == b".." || name.contains(&0) {
            return Err(io::Error::other("it has an invalid file name"));
        }
        let folder = parts.join(&b'/');
        Ok(Some((self.open(folder)?, name.to_owned())))
    }

    /// Opens a folder; one that the layer did not mention is made.
    fn open(&mut self, path: Vec<u8>) -> io::Result<Rc<OwnedFd>> {
        if let Some((known, folder)) = &self.last
            && *known == path
        {
            return Ok(Rc::clone(folder));
        }
        let folder = match self.find(&path) {
            Err(Errno::NOENT | Errno::NOTDIR) => self.make(&path)?,
            found => found?,
        };
        let folder = Rc::new(folder);
        self.last = Some((path, Rc::clone(&folder)));
        Ok(folder)
    }

    fn find(&self, path: &[u8]) -> Result<OwnedFd, Errno> {
        let path = if path.is_empty() { b"." } else { path };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        openat2(
            &self.root,
            path,
            flags,
            Mode::empty(),
            ResolveFlags::IN_ROOT,
        )
    }

    /// Makes the parent directories that the archive omits.
    fn make(&self, path: &[u8]) -> io::Result<OwnedFd> {
        let mut folder = self.find(b"")?;
        let mut way = Vec::new();
        // The merged view of the directory that was made last.
        let mut made: Option<Merged> = None;
        for part in path.split(|byte| *byte == b'/') {
            if !way.is_empty() {
                way.push(b'/');
            }
            way.extend_from_slice(part);
            let was_deleted = match self.find(&way) {
                Err(Errno::NOENT) => false,
                Err(Errno::NOTDIR) if is_whiteout(&folder, part) => true,
                found => {
                    (folder, made) = (found?, None);
                    continue;
                }
            };
            if was_deleted {
                rustix::fs::unlinkat(&folder, part, AtFlags::empty())?;
            }
            rustix::fs::mkdirat(&folder, part, Mode::RWXU)?;
            if was_deleted {
                make_opaque(&folder, part)?;
            }
            folder = open_directory(&folder, part)?;
            made = match made {
                Some(parent) => parent.subdirectory(part),
                None => self.merged.directory(Path::new(OsStr::from_bytes(&way))),
            };
            let lower = made.as_ref().and_then(|made| made.directories.get(1));
            self.inherit(&folder, lower.filter(|_| !was_deleted))?;
        }
        Ok(folder)
    }

    /// Gives an implied directory the owner, mode and attributes that it has in a lower layer. Source: containerd.
    fn inherit(&self, directory: &OwnedFd, lower: Option<&PathBuf>) -> io::Result<()> {
        let root = self.first.unwrap_or(0);
        let (uid, gid, mode) = match lower {
            Some(lower) => {
                attributes::apply(directory, &attributes::read(lower)?)?;
                let about = fs::symlink_metadata(lower)?;
                (about.uid(), about.gid(), about.mode())
            }
            None => (root, root, 0o755),
        };
        rustix::fs::fchown(
            directory,
            Some(Uid::from_raw(uid)),
            Some(Gid::from_raw(gid)),
        )?;
        Ok(rustix::fs::fchmod(directory, Mode::from_raw_mode(mode))?)
    }

    /// Makes room for something that is no folder.
    fn clear(&self, folder: &OwnedFd, name: &[u8]) -> io::Result<()> {
        match self.clear_for_folder(folder, name)? {
            Was::Folder => Err(io::Error::other("a directory already exists at that path")),
            Was::Nothing | Was::Gone => Ok(()),
        }
    }

    fn clear_for_folder(&self, folder: &OwnedFd, name: &[u8]) -> io::Result<Was> {
        let there = match rustix::fs::statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => return Ok(Was::Nothing),
            there => FileType::from_raw_mode(there?.st_mode),
        };
        if there == FileType::Directory {
            return Ok(Was::Folder);
        }
        rustix::fs::unlinkat(folder, name, AtFlags::empty())?;
        Ok(match there {
            FileType::CharacterDevice => Was::Gone,
            _ => Was::Nothing,
        })
    }

    fn own(&self, folder: &OwnedFd, name: &[u8], about: About<'_>) -> io::Result<()> {
        let (uid, gid) = self.owner(about);
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        rustix::fs::chownat(folder, name, Some(uid), Some(gid), flags)?;
        Ok(())
    }

    fn owner(&self, about: About<'_>) -> (Uid, Gid) {
        let on_machine = |id: u64| match (u32::try_from(id), self.first) {
            (Ok(id), None) if id != u32::MAX => id,
            (Ok(id), Some(first)) if id < USERS => first + id,
            (Ok(_) | Err(_), first) => first.unwrap_or(0) + NOBODY,
        };
        let (uid, gid) = about.owner;
        (
            Uid::from_raw(on_machine(uid)),
            Gid::from_raw(on_machine(gid)),
        )
    }
}

fn open_directory(parent: &OwnedFd, name: &[u8]) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    rustix::fs::openat(parent, name, flags, Mode::empty())
}

fn is_whiteout(parent: &OwnedFd, name: &[u8]) -> bool {
    let stat = rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW);
    stat.is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice)
}

fn make_opaque(folder: &OwnedFd, name: &[u8]) -> io::Result<()> {
    let folder = open_directory(folder, name)?;
    match rustix::fs::fsetxattr(&folder, OPAQUE, b"y", XattrFlags::empty()) {
        Err(Errno::OPNOTSUPP) => note(&folder, ALL_GONE),
        done => Ok(done?),
    }
}

/// Writes a mark as images have it: a disk that is an overlayfs itself takes none of those that are for overlayfs.
/// Layers are copied there, which heeds both.
fn note(folder: &impl AsFd, name: &[u8]) -> io::Result<()> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    rustix::fs::openat(folder, name, flags, Mode::RUSR)?;
    Ok(())
}

fn times(modified: u64) -> Timestamps {
    let time = Timespec {
        tv_sec: i64::try_from(modified).unwrap_or(0),
        tv_nsec: 0,
    };
    Timestamps {
        last_access: time,
        last_modification: time,
    }
}
