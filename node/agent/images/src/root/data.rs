//! Copies a directory out of a container's root file system, as the container saw it, and back in.
//!
//! A running task may be changing the source, so each file is opened without following any link, and is then read through
//! its descriptor. Owners, modes, times, hard links, holes, ACLs and `user.*` attributes are kept. Sockets and devices are not.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, SeekFrom, Timespec, Timestamps, XattrFlags,
    seek,
};
use rustix::io::Errno;
use shoal_agent::image::{Mark, mark};
use shoal_file_tree::remove_tree;
use shoal_host::cancel::Cancel;
use shoal_host::reserve::Reserve;

use super::kept::KeptRoot;
use super::{CHANGES, FILES};
use crate::merged::Merged;
use crate::whiteout::OPAQUE;
use crate::{Images, attributes, limits};

/// The overlayfs attribute with the original path of a renamed entry.
const REDIRECT: &str = "trusted.overlay.redirect";
/// The overlayfs attribute that marks a file whose data is still in the image.
const METACOPY: &str = "trusted.overlay.metacopy";

/// An open entry, which a concurrent rename cannot replace.
#[derive(Debug)]
struct Opened {
    handle: File,
    metadata: Metadata,
}

impl Opened {
    fn of(path: &Path) -> io::Result<Option<Opened>> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = match shoal_file_tree::openat2(
            CWD,
            path,
            flags,
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        ) {
            Err(Errno::NOENT) => return Ok(None),
            opened => File::from(opened?),
        };
        Ok(Some(Opened {
            metadata: handle.metadata()?,
            handle,
        }))
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    fn attribute(&self, name: &str) -> Option<PathBuf> {
        let mut value = [0; libc::PATH_MAX as usize];
        let length = rustix::fs::getxattr(self.path(), name, &mut value[..]).ok()?;
        Some(OsStr::from_bytes(&value[..length]).into())
    }

    fn copy_metadata(&self, to: &Path) -> io::Result<()> {
        let metadata = &self.metadata;
        lchown(to, Some(metadata.uid()), Some(metadata.gid()))?;
        if !metadata.is_symlink() {
            fs::set_permissions(to, metadata.permissions())?;
        }
        if metadata.is_file() || metadata.is_dir() {
            let all = attributes::read(&self.path())?;
            attributes::apply(File::open(to)?, &all)?;
            for (name, value) in all
                .iter()
                .filter(|it| it.0.starts_with(b"system.posix_acl_"))
            {
                rustix::fs::lsetxattr(to, &name[..], value, XattrFlags::empty())?;
            }
        }
        let time = Timespec {
            tv_sec: metadata.mtime(),
            tv_nsec: metadata.mtime_nsec(),
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(rustix::fs::utimensat(
            CWD,
            to,
            &times,
            AtFlags::SYMLINK_NOFOLLOW,
        )?)
    }
}

/// A directory of a container: its part in the writable layer, and its parts in the image.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    upper: Option<PathBuf>,
    lower: Merged,
    image: Merged,
}

enum Entry {
    Directory(Directory),
    /// With the file in the image that has its data, if only its metadata has changed.
    File(Box<Opened>, Option<PathBuf>),
}

impl Directory {
    fn child(&self, name: &OsStr) -> io::Result<Option<Entry>> {
        let directory = |upper, lower| {
            Entry::Directory(Directory {
                upper,
                lower,
                image: self.image.clone(),
            })
        };
        let upper = self.upper.as_ref().map(|it| it.join(name));
        let Some(own) = upper.as_deref().map(Opened::of).transpose()?.flatten() else {
            return Ok(match self.lower.file(Path::new(name)) {
                _ if mark(name.as_bytes()) != Mark::Plain => None,
                Some((_, path)) => Opened::of(&path)?.map(|it| Entry::File(it.into(), None)),
                None => self
                    .lower
                    .subdirectory(name.as_bytes())
                    .map(|it| directory(None, it)),
            });
        };
        let origin = own.attribute(REDIRECT).unwrap_or_else(|| name.into());
        let base = if origin.is_absolute() {
            &self.image
        } else {
            &self.lower
        };
        if own.metadata.is_dir() {
            let parent = origin.parent().and_then(|it| base.directory(it));
            let lower = parent.and_then(|it| it.subdirectory(origin.file_name()?.as_bytes()));
            let lower = lower.filter(|_| own.attribute(OPAQUE).is_none());
            return Ok(Some(directory(upper, lower.unwrap_or_default())));
        }
        let data = own
            .attribute(METACOPY)
            .map(|_| base.file(&origin).ok_or(Errno::NOENT));
        let (data, kind) = (data.transpose()?.map(|it| it.1), own.metadata.file_type());
        // A character device is a whiteout.
        Ok((kind.is_file() || kind.is_symlink() || kind.is_fifo())
            .then(|| Entry::File(own.into(), data)))
    }

    fn parts(&self) -> impl Iterator<Item = &PathBuf> {
        self.upper.iter().chain(&self.lower.directories)
    }

    fn copy_metadata(&self, to: &Path) -> io::Result<()> {
        let top = Opened::of(self.parts().next().ok_or(Errno::NOENT)?)?;
        top.filter(|it| it.metadata.is_dir())
            .ok_or(Errno::NOTDIR)?
            .copy_metadata(to)
    }

    /// Visits each entry with its relative path. A directory comes after its contents.
    fn walk(&self, mut visit: impl FnMut(&Path, Entry) -> io::Result<()>) -> io::Result<()> {
        let mut pending = vec![(PathBuf::new(), self.clone(), false)];
        while let Some((path, directory, is_listed)) = pending.pop() {
            if is_listed {
                visit(&path, Entry::Directory(directory))?;
                continue;
            }
            let mut names = BTreeSet::new();
            for part in directory.parts() {
                let Some(part) = Opened::of(part)? else {
                    continue;
                };
                for entry in fs::read_dir(part.path())? {
                    names.insert(entry?.file_name());
                }
            }
            pending.push((path.clone(), directory.clone(), true));
            for name in names {
                match directory.child(&name)? {
                    Some(Entry::Directory(child)) => pending.push((path.join(name), child, false)),
                    Some(file @ Entry::File(..)) => visit(&path.join(name), file)?,
                    None => {}
                }
            }
        }
        Ok(())
    }

    /// Whether the container has created, changed or deleted anything in it.
    pub fn is_changed(&self) -> bool {
        let is_empty = |path| fs::read_dir(path).is_ok_and(|mut it| it.next().is_none());
        self.upper.as_ref().is_some_and(|it| !is_empty(it))
    }

    /// The disk space that a copy takes.
    ///
    /// # Errors
    /// An IO error.
    pub fn bytes(&self) -> io::Result<u64> {
        let mut sum = 0;
        self.walk(|_, entry| {
            sum += match entry {
                Entry::Directory(_) => limits::RESERVE_FILE_BYTES,
                Entry::File(it, _) => it.metadata.blocks() * 512 / it.metadata.nlink().max(1),
            };
            Ok(())
        })?;
        Ok(sum)
    }

    /// Copies it into the empty directory `to`, which no task can reach.
    ///
    /// # Errors
    /// An IO error, or the task was killed.
    pub fn copy(&self, to: &Path, cancel: &Cancel) -> io::Result<()> {
        let (reserve, mut links) = (Reserve::of(to), BTreeMap::<u64, PathBuf>::new());
        self.walk(|path, entry| {
            if cancel.is_cancelled() {
                return Err(io::Error::other("cancelled because the task was killed"));
            }
            reserve.take_file()?;
            let target = to.join(path);
            let (file, data) = match entry {
                Entry::Directory(it) => {
                    return fs::create_dir_all(&target).and_then(|()| it.copy_metadata(&target));
                }
                Entry::File(file, data) => (file, data),
            };
            fs::create_dir_all(target.parent().unwrap_or(to))?;
            if let Some(first) = links.get(&file.metadata.ino()) {
                return fs::hard_link(first, target);
            }
            if file.metadata.nlink() > 1 && links.len() < limits::LINKS {
                links.insert(file.metadata.ino(), target.clone());
            }
            if file.metadata.is_symlink() {
                rustix::fs::symlink(
                    rustix::fs::readlinkat(&file.handle, "", Vec::new())?,
                    &target,
                )?;
            } else if file.metadata.is_file() {
                copy_data(
                    &File::open(data.unwrap_or_else(|| file.path()))?,
                    &target,
                    &reserve,
                )?;
            } else {
                rustix::fs::mknodat(CWD, &target, FileType::Fifo, Mode::empty(), 0)?;
            }
            file.copy_metadata(&target)
        })
    }
}

/// Copies a file without filling its holes.
fn copy_data(from: &File, to: &Path, reserve: &Reserve) -> io::Result<()> {
    let (mut to, mut end) = (File::create_new(to)?, 0);
    loop {
        let start = match seek(from, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return to.set_len(from.metadata()?.len()),
            start => start?,
        };
        end = seek(from, SeekFrom::Hole(start))?;
        reserve.take(end - start)?;
        seek(from, SeekFrom::Start(start))?;
        seek(&to, SeekFrom::Start(start))?;
        io::copy(&mut from.take(end - start), &mut to)?;
    }
}

impl Images {
    /// The top directory of a root, and `path` without its symbolic links, if it exists.
    fn resolve(&self, kept: &KeptRoot, path: &str) -> io::Result<(Directory, Option<PathBuf>)> {
        let is_stacked = kept.root.stacked > 0;
        let layers = kept.root.layers.iter().rev().filter(|_| is_stacked);
        let layers = layers.map(|it| fs::canonicalize(self.layers.path(it)));
        let image = Merged::root(layers.collect::<io::Result<_>>()?);
        let upper =
            fs::canonicalize(
                kept.directory
                    .join(if is_stacked { CHANGES } else { FILES }),
            )?;
        let top = Directory {
            upper: Some(upper),
            lower: image.clone(),
            image,
        };
        let found = Merged::root(top.parts().cloned().collect()).directory(Path::new(path));
        Ok((top, found.map(|it| it.path)))
    }

    /// The directory at `path` in a kept root, if its image has a `VOLUME` at, above or below that path.
    ///
    /// # Errors
    /// An IO error.
    pub fn volume_directory(&self, kept: &KeptRoot, path: &str) -> io::Result<Option<Directory>> {
        let (mut directory, resolved) = self.resolve(kept, path)?;
        let Some(path) = resolved.filter(|_| kept.root.process.overlaps_volume(path)) else {
            return Ok(None);
        };
        for name in &path {
            match directory.child(name)? {
                Some(Entry::Directory(child)) => directory = child,
                Some(Entry::File(..)) | None => return Ok(None),
            }
        }
        Ok(Some(directory))
    }

    /// Durably replaces the directory at `path` in an unmounted root with a copy of `volume`.
    ///
    /// # Errors
    /// An IO error, or the task was killed. The directory is then incomplete.
    pub fn replace_directory(
        &self,
        kept: &KeptRoot,
        path: &str,
        volume: &Path,
        cancel: &Cancel,
    ) -> io::Result<()> {
        let (mut directory, resolved) = self.resolve(kept, path)?;
        let path = resolved.unwrap_or_else(|| path.trim_start_matches('/').into());
        if path.file_name().is_none() || path.iter().any(|it| it == "..") {
            return Err(Errno::INVAL.into());
        }
        let mut target = directory.upper.clone().ok_or(Errno::NOENT)?;
        for name in &path {
            target.push(name);
            directory = match directory.child(name)? {
                Some(Entry::Directory(child)) => child,
                Some(Entry::File(..)) => return Err(Errno::NOTDIR.into()),
                None => Directory::default(),
            };
            if directory.upper.is_none() {
                make_copy_up(&directory, &target)?;
            }
        }
        remove_tree(&target)?;
        fs::create_dir(&target)?;
        if kept.root.stacked > 0 {
            rustix::fs::lsetxattr(&target, OPAQUE, b"y", XattrFlags::empty())?;
        }
        let source = Directory {
            upper: Some(fs::canonicalize(volume)?),
            ..Directory::default()
        };
        source.copy(&target, cancel)?;
        kept.sync()
    }
}

/// Creates a directory in the writable layer, with the metadata that it has in the image.
fn make_copy_up(directory: &Directory, target: &Path) -> io::Result<()> {
    super::make_directory(target, None)?;
    directory
        .parts()
        .next()
        .map_or(Ok(()), |_| directory.copy_metadata(target))
}
