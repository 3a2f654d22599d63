//! Creates one file of a tree, and sets its metadata.
#![expect(
    clippy::missing_errors_doc,
    reason = "each method fails only as its system call does"
)]

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;
use std::rc::Rc;

use rustix::fs::{
    self, AtFlags, CWD, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;

const NO_FOLLOW: AtFlags = AtFlags::SYMLINK_NOFOLLOW;

/// One name in an open directory. No method follows a symbolic link of that name, and only [`Entry::move_from`]
/// replaces an existing file.
#[derive(Clone, Debug)]
pub struct Entry {
    parent: Rc<OwnedFd>,
    name: Vec<u8>,
}

/// The times that [`Entry::set_times`] sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    /// The modification time only.
    Modified,
    /// The modification time and the access time.
    Both,
}

impl Entry {
    pub(crate) fn new(parent: Rc<OwnedFd>, name: &[u8]) -> Entry {
        let name = name.to_owned();
        Entry { parent, name }
    }

    /// Another name in the same directory. It fails with EINVAL unless `name` is one component other than `..`.
    pub fn sibling(&self, name: &[u8]) -> io::Result<Entry> {
        match name == b".." || name.contains(&b'/') {
            true => Err(Errno::INVAL.into()),
            false => Ok(Entry::new(Rc::clone(&self.parent), name)),
        }
    }

    /// A name inside this directory.
    pub fn child(&self, name: &[u8]) -> io::Result<Entry> {
        Entry::new(Rc::new(self.open_directory()?), b".").sibling(name)
    }

    /// The last component of its path, or `.` for the root.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether it is the root of its tree.
    pub fn is_root(&self) -> bool {
        self.name == b"."
    }

    /// Whether both are the same name in the same directory, by whichever paths they were found.
    pub fn is_same(&self, other: &Entry) -> io::Result<bool> {
        Ok(self.name == other.name
            && fs::fstat(&self.parent)?.st_ino == fs::fstat(&other.parent)?.st_ino)
    }

    /// The type of the file, or `None` if there is none.
    pub fn kind(&self) -> io::Result<Option<FileType>> {
        match fs::statat(&self.parent, &self.name, NO_FOLLOW) {
            Err(Errno::NOENT) => Ok(None),
            stat => Ok(Some(FileType::from_raw_mode(stat?.st_mode))),
        }
    }

    /// Frees the name, unless it is a directory. Returns the type that it had.
    pub fn clear(&self) -> io::Result<Option<FileType>> {
        let kind = self.kind()?;
        if kind.is_some_and(|kind| kind != FileType::Directory) {
            fs::unlinkat(&self.parent, &self.name, AtFlags::empty())?;
        }
        Ok(kind)
    }

    /// Creates an empty regular file that only its owner can use, and opens it for writing.
    pub fn create_file(&self) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(fs::openat(&self.parent, &self.name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// Creates a directory. The umask applies to `mode`.
    pub fn create_directory(&self, mode: u32) -> io::Result<()> {
        Ok(fs::mkdirat(
            &self.parent,
            &self.name,
            Mode::from_raw_mode(mode),
        )?)
    }

    /// Creates a symbolic link with any target.
    pub fn create_symlink(&self, target: &[u8]) -> io::Result<()> {
        Ok(fs::symlinkat(target, &self.parent, &self.name)?)
    }

    /// Creates a hard link. If `target` is a symbolic link, so is the result.
    pub fn create_hard_link(&self, target: &Entry) -> io::Result<()> {
        let (from, to) = (&target.parent, &self.parent);
        Ok(fs::linkat(
            from,
            &target.name,
            to,
            &self.name,
            AtFlags::empty(),
        )?)
    }

    /// Creates a pipe, a socket or a device. The umask applies to `mode`.
    pub fn create_special(&self, kind: FileType, mode: u32, device: u64) -> io::Result<()> {
        let mode = Mode::from_raw_mode(mode);
        Ok(fs::mknodat(&self.parent, &self.name, kind, mode, device)?)
    }

    /// Moves a file of the same file system here. Its path is trusted.
    pub fn move_from(&self, source: &Path) -> io::Result<()> {
        Ok(fs::renameat(CWD, source, &self.parent, &self.name)?)
    }

    /// Opens a directory for reading.
    pub fn open_directory(&self) -> io::Result<OwnedFd> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(fs::openat(&self.parent, &self.name, flags, Mode::empty())?)
    }

    /// Sets the user and the group. This clears set-id bits and file capabilities, so call it first. `u32::MAX` leaves
    /// an id unchanged.
    pub fn set_owner(&self, (uid, gid): (u32, u32)) -> io::Result<()> {
        let uid = (uid != u32::MAX).then(|| Uid::from_raw(uid));
        let gid = (gid != u32::MAX).then(|| Gid::from_raw(gid));
        Ok(fs::chownat(&self.parent, &self.name, uid, gid, NO_FOLLOW)?)
    }

    /// Sets the permissions. A symbolic link has none, and is skipped.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        // `fchmodat` follows a link on every kernel before 6.6.
        if self.kind()? == Some(FileType::Symlink) {
            return Ok(());
        }
        let mode = Mode::from_raw_mode(mode);
        Ok(fs::chmodat(
            &self.parent,
            &self.name,
            mode,
            AtFlags::empty(),
        )?)
    }

    /// Sets an extended attribute. It needs `/proc`, because `setxattrat` exists only since Linux 6.13.
    pub fn set_attribute(&self, name: &[u8], value: &[u8]) -> io::Result<()> {
        let parent = format!("/proc/self/fd/{}/", self.parent.as_raw_fd());
        let path = [parent.as_bytes(), &self.name].concat();
        Ok(fs::lsetxattr(path, name, value, XattrFlags::empty())?)
    }

    /// Sets times to the seconds and nanoseconds since 1970. Filling a directory changes its time, so set that last.
    pub fn set_times(&self, which: Times, (tv_sec, tv_nsec): (i64, i64)) -> io::Result<()> {
        let time = Timespec { tv_sec, tv_nsec };
        let times = Timestamps {
            last_modification: time,
            last_access: match which {
                Times::Both => time,
                Times::Modified => Timespec {
                    tv_sec: 0,
                    tv_nsec: fs::UTIME_OMIT,
                },
            },
        };
        Ok(fs::utimensat(&self.parent, &self.name, &times, NO_FOLLOW)?)
    }
}
