//! Mounts the overlay of the next container in advance. Overlayfs probes the disk's features by creating and removing
//! files, which is a large part of a start.
//!
//! The mount is detached, and lasts as long as its descriptor. Its directory may be renamed before the start, so it is
//! identified by inodes. `rootfs` sets up the rest of the root.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, fstat, mkdirat, openat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_flag,
    fsconfig_set_string, fsmount, fsopen,
};
use rustix::process::fchdir;

use crate::limits;
use crate::resolve::openat2;

/// The overlay's upper directory.
const CHANGES: &str = "changes";
/// A volatile work directory cannot be used twice, and `work` is for a child that mounts the overlay itself.
const WORK: &str = "work/ahead";
const FOLDER: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// The `lowerdir` option for this number of layers, relative to the root's directory.
pub(crate) fn lower(layers: u32) -> String {
    let names: Vec<String> = (0..layers).map(|layer| layer.to_string()).collect();
    names.join(":")
}

/// At most one overlay that is requested, and one that is mounted.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    /// The directory and the number of layers.
    wanted: Option<(String, u32)>,
    made: Option<Stack>,
    /// When the requested overlay is mounted, or the unused one dropped.
    next: Option<Instant>,
}

#[derive(Debug)]
struct Stack {
    /// The device and inode of the upper directory and of each layer. The mount prevents their reuse.
    inodes: Vec<(u64, u64)>,
    mount: OwnedFd,
}

impl Ahead {
    /// Schedules a mount after [`limits::SPARE_AFTER`], in place of any earlier one.
    pub fn want(&mut self, folder: String, layers: u32) {
        self.wanted = Some((folder, layers));
        self.next = Some(Instant::now() + limits::SPARE_AFTER);
    }

    /// Takes the overlay if it belongs to this directory and its layers are unchanged.
    pub fn take(&mut self, folder: &str, layers: u32) -> Option<OwnedFd> {
        let made = self.made.as_ref()?;
        let folder = find(folder).ok()?;
        let found = inodes(&parts(&folder, layers).ok()?).ok()?;
        if made.inodes.first() != found.first() {
            return None;
        }
        // A stale overlay is dropped: the kernel may refuse a second mount with the same upper directory.
        let made = self.made.take()?;
        (made.inodes == found).then_some(made.mount)
    }

    /// Drops the unused overlay and mounts the requested one, if that is due.
    pub fn tidy(&mut self) {
        if self.next.is_none_or(|next| Instant::now() < next) {
            return;
        }
        // After a failure, the next task mounts its own and reports any error.
        self.made = None;
        self.made = (self.wanted.take()).and_then(|(folder, layers)| make(&folder, layers).ok());
        self.next = (self.made.as_ref()).map(|_| Instant::now() + limits::SPARE_FOR);
    }

    /// When [`Ahead::tidy`] has something to do.
    pub fn next(&self) -> Option<Instant> {
        self.next
    }
}

fn find(folder: &str) -> io::Result<OwnedFd> {
    let no_links = ResolveFlags::NO_SYMLINKS;
    Ok(openat2(CWD, folder, FOLDER, Mode::empty(), no_links)?)
}

/// Opens the upper directory and each layer.
fn parts(folder: &OwnedFd, layers: u32) -> io::Result<Vec<OwnedFd>> {
    let names = [CHANGES.to_owned()].into_iter();
    let names = names.chain((0..layers).map(|layer| layer.to_string()));
    names
        .map(|name| Ok(openat(folder, name, FOLDER, Mode::empty())?))
        .collect()
}

fn inodes(folders: &[OwnedFd]) -> io::Result<Vec<(u64, u64)>> {
    let inode = |folder| Ok(fstat(folder).map(|stat| (stat.st_dev, stat.st_ino))?);
    folders.iter().map(inode).collect()
}

fn make(folder: &str, layers: u32) -> io::Result<Stack> {
    let folder = find(folder)?;
    let before = parts(&folder, layers)?;
    mkdirat(&folder, WORK, Mode::RWXU)?;
    // Absolute paths could exceed the length of an option. The keeper has one thread, so it can change directory.
    let home = openat(CWD, ".", FOLDER, Mode::empty())?;
    fchdir(&folder)?;
    let mount = stack(layers);
    fchdir(&home)?;
    let (mount, now) = (mount?, inodes(&parts(&folder, layers)?)?);
    // The agent does not wait for this, and may have replaced one of them.
    match inodes(&before)? == now {
        true => Ok(Stack { inodes: now, mount }),
        false => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Mounts the root in the working directory, with the same options as `rootfs`.
fn stack(layers: u32) -> io::Result<OwnedFd> {
    let system = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (option, value) in [
        ("source", "overlay"),
        ("lowerdir", &lower(layers)),
        ("upperdir", CHANGES),
        ("workdir", WORK),
    ] {
        fsconfig_set_string(&system, option, value)?;
    }
    fsconfig_set_flag(&system, "volatile")?;
    fsconfig_create(&system)?;
    let plain = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    Ok(fsmount(&system, FsMountFlags::FSMOUNT_CLOEXEC, plain)?)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_stack_is_for_its_own_folders_whatever_they_are_called() {
        let place = tempfile::tempdir().unwrap();
        let path =
            |name: &str| format!("{}/{name}", place.path().canonicalize().unwrap().display());
        let layer = || {
            fs::create_dir(path("layer")).unwrap();
            fs::write(path("layer/file"), "").unwrap();
        };
        layer();
        for root in ["a", "b", "c"] {
            for name in [CHANGES, "work"] {
                fs::create_dir_all(path(&format!("{root}/{name}"))).unwrap();
            }
            symlink(path("layer"), path(&format!("{root}/0"))).unwrap();
        }
        let made = |root: &str| Ahead {
            made: make(&path(root), 1).ok(),
            ..Ahead::default()
        };
        let mut ahead = made("a");
        if ahead.made.is_none() {
            return shoal_testkit::skip("needs root and a file system that supports overlayfs");
        }
        assert!(ahead.take(&path("b"), 1).is_none());
        fs::rename(path("a"), path("task")).unwrap();
        let mount = ahead.take(&path("task"), 1).unwrap();
        rustix::fs::statat(&mount, "file", rustix::fs::AtFlags::empty()).unwrap();
        assert!(ahead.take(&path("task"), 1).is_none(), "it is taken");
        // The upper directory was recreated for another task.
        let mut ahead = made("b");
        fs::remove_dir(path("b/changes")).unwrap();
        fs::create_dir(path("b/changes")).unwrap();
        assert!(ahead.made.is_some() && ahead.take(&path("b"), 1).is_none());
        // Its image was removed, and pulled again.
        let mut ahead = made("c");
        fs::remove_dir_all(path("layer")).unwrap();
        layer();
        assert!(ahead.made.is_some() && ahead.take(&path("c"), 1).is_none());
        assert!(ahead.made.is_none(), "it would be in the way");
    }
}
