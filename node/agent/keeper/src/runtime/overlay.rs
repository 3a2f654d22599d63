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
use shoal_file_tree::resolve::openat2;

use crate::limits;

/// The overlay's upper directory.
const UPPER: &str = "changes";
/// A volatile work directory cannot be used twice, and `work` is for a child that mounts the overlay itself.
const WORK: &str = "work/ahead";
const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// The `lowerdir` option for this number of layers, relative to the root's directory.
pub(crate) fn lower(layers: u32) -> String {
    let names: Vec<String> = (0..layers).map(|layer| layer.to_string()).collect();
    names.join(":")
}

/// At most one overlay that is requested, and one that is mounted.
#[derive(Debug, Default)]
pub(crate) struct SpareOverlay {
    /// The directory and the number of layers.
    requested: Option<(String, u32)>,
    mounted: Option<Overlay>,
    /// When the requested overlay is mounted, or the unused one dropped.
    due: Option<Instant>,
}

#[derive(Debug)]
struct Overlay {
    /// The device and inode of the upper directory and of each layer. The mount prevents their reuse.
    inodes: Vec<(u64, u64)>,
    mount: OwnedFd,
}

impl SpareOverlay {
    /// Schedules a mount after [`limits::SPARE_AFTER`], in place of any earlier one.
    pub fn request(&mut self, directory: String, layers: u32) {
        self.requested = Some((directory, layers));
        self.due = Some(Instant::now() + limits::SPARE_AFTER);
    }

    /// Takes the overlay if it belongs to this directory and its layers are unchanged.
    pub fn take(&mut self, directory: &str, layers: u32) -> Option<OwnedFd> {
        let mounted = self.mounted.as_ref()?;
        let directory = find(directory).ok()?;
        let found = inodes(&open_layers(&directory, layers).ok()?).ok()?;
        if mounted.inodes.first() != found.first() {
            return None;
        }
        // A stale overlay is dropped: the kernel may refuse a second mount with the same upper directory.
        let mounted = self.mounted.take()?;
        (mounted.inodes == found).then_some(mounted.mount)
    }

    /// Drops the unused overlay and mounts the requested one, if that is due.
    pub fn tick(&mut self) {
        if self.due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        // After a failure, the next task mounts its own and reports any error.
        self.mounted = None;
        self.mounted = (self.requested.take())
            .and_then(|(directory, layers)| prepare(&directory, layers).ok());
        self.due = (self.mounted.as_ref()).map(|_| Instant::now() + limits::SPARE_FOR);
    }

    /// When [`SpareOverlay::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.due
    }
}

fn find(directory: &str) -> io::Result<OwnedFd> {
    let no_links = ResolveFlags::NO_SYMLINKS;
    Ok(openat2(CWD, directory, DIRECTORY, Mode::empty(), no_links)?)
}

/// Opens the upper directory and each layer.
fn open_layers(directory: &OwnedFd, layers: u32) -> io::Result<Vec<OwnedFd>> {
    let names = [UPPER.to_owned()].into_iter();
    let names = names.chain((0..layers).map(|layer| layer.to_string()));
    names
        .map(|name| Ok(openat(directory, name, DIRECTORY, Mode::empty())?))
        .collect()
}

fn inodes(directories: &[OwnedFd]) -> io::Result<Vec<(u64, u64)>> {
    let inode = |directory| Ok(fstat(directory).map(|stat| (stat.st_dev, stat.st_ino))?);
    directories.iter().map(inode).collect()
}

fn prepare(directory: &str, layers: u32) -> io::Result<Overlay> {
    let directory = find(directory)?;
    let before = open_layers(&directory, layers)?;
    mkdirat(&directory, WORK, Mode::RWXU)?;
    // Absolute paths could exceed the length of an option. The keeper has one thread, so it can change directory.
    let previous = openat(CWD, ".", DIRECTORY, Mode::empty())?;
    fchdir(&directory)?;
    let mount = mount_overlay(layers);
    fchdir(&previous)?;
    let (mount, now) = (mount?, inodes(&open_layers(&directory, layers)?)?);
    // The agent does not wait for this mount, and may have replaced a directory meanwhile.
    match inodes(&before)? == now {
        true => Ok(Overlay { inodes: now, mount }),
        false => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Mounts the root in the working directory, with the same options as `rootfs`.
fn mount_overlay(layers: u32) -> io::Result<OwnedFd> {
    let system = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (option, value) in [
        ("source", "overlay"),
        ("lowerdir", &lower(layers)),
        ("upperdir", UPPER),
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
    fn an_overlay_is_matched_by_inodes() {
        let place = tempfile::tempdir().unwrap();
        let path =
            |name: &str| format!("{}/{name}", place.path().canonicalize().unwrap().display());
        let layer = || {
            fs::create_dir(path("layer")).unwrap();
            fs::write(path("layer/file"), "").unwrap();
        };
        layer();
        for root in ["a", "b", "c"] {
            for name in [UPPER, "work"] {
                fs::create_dir_all(path(&format!("{root}/{name}"))).unwrap();
            }
            symlink(path("layer"), path(&format!("{root}/0"))).unwrap();
        }
        let mounted = |root: &str| SpareOverlay {
            mounted: prepare(&path(root), 1).ok(),
            ..SpareOverlay::default()
        };
        let mut spare = mounted("a");
        if spare.mounted.is_none() {
            return shoal_testkit::skip("needs root and a file system that supports overlayfs");
        }
        assert!(spare.take(&path("b"), 1).is_none());
        fs::rename(path("a"), path("task")).unwrap();
        let mount = spare.take(&path("task"), 1).unwrap();
        rustix::fs::statat(&mount, "file", rustix::fs::AtFlags::empty()).unwrap();
        assert!(spare.take(&path("task"), 1).is_none(), "it is taken");
        // The upper directory was recreated for another task.
        let mut spare = mounted("b");
        fs::remove_dir(path("b/changes")).unwrap();
        fs::create_dir(path("b/changes")).unwrap();
        assert!(spare.mounted.is_some() && spare.take(&path("b"), 1).is_none());
        // Its image was removed, and pulled again.
        let mut spare = mounted("c");
        fs::remove_dir_all(path("layer")).unwrap();
        layer();
        assert!(spare.mounted.is_some() && spare.take(&path("c"), 1).is_none());
        assert!(spare.mounted.is_none(), "a stale overlay is dropped");
    }
}
