//! Attaches a tree of mounts with restrictions such as read-only.
//!
//! `mount_setattr` (Linux 5.12) restricts the whole tree in one call. An older kernel can change only an attached
//! mount, and one at a time, so there the tree is attached first and each mount in it is remounted. That happens in a
//! task's own mount namespace before its program starts, and allocates nothing.

use std::io::Write as _;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};

use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, fstat, fstatvfs, readlinkat_raw};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MoveMountFlags, mount_remount, move_mount};

use crate::runtime::privileges::mount_setattr;
use crate::sys::resolve::{PATH_BYTES, walk};

/// Read-only, nosuid, nodev and noexec have the same bits in `statvfs`, `mount` and `mount_setattr`.
const COMMON_FLAGS: u64 = 0xf;
/// `ST_NOSYMFOLLOW`.
const NO_SYMLINKS: u64 = 0x2000;
/// The position of the mount point in a line of `mountinfo`. Source: proc(5).
const MOUNT_POINT: usize = 4;

/// Attaches a detached tree at `target`.
pub(crate) fn attach(tree: &OwnedFd, target: &OwnedFd) -> Result<(), Errno> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(tree, c"", target, c"", flags)
}

/// Attaches a detached tree at `target`, and adds `attributes` to every mount in it.
pub(crate) fn attach_restricted(
    tree: &OwnedFd,
    target: &OwnedFd,
    attributes: u64,
) -> Result<(), Errno> {
    match mount_setattr(tree, attributes) {
        Ok(()) => attach(tree, target),
        // Older container runtimes answer an unknown system call with EPERM.
        Err(Errno::NOSYS | Errno::PERM) => {
            attach(tree, target)?;
            remount(tree, attributes)?;
            match FileType::from_raw_mode(fstat(tree)?.st_mode) {
                FileType::Directory => remount_below(tree, attributes),
                _ => Ok(()),
            }
        }
        Err(error) => Err(error),
    }
}

/// Adds attributes to one attached mount. A remount clears the flags that it does not repeat.
pub(crate) fn remount(mount: &OwnedFd, attributes: u64) -> Result<(), Errno> {
    let present = fstatvfs(mount)?.f_flag.bits();
    let common = ((present | attributes) & COMMON_FLAGS) as u32;
    let mut flags = MountFlags::BIND | MountFlags::from_bits_retain(common);
    flags.set(MountFlags::NOSYMFOLLOW, present & NO_SYMLINKS != 0);
    mount_remount(link_of(mount, &mut [0; 32]), flags, c"")
}

fn remount_below(tree: &OwnedFd, attributes: u64) -> Result<(), Errno> {
    let mut top = [0; PATH_BYTES];
    let length = readlinkat_raw(CWD, link_of(tree, &mut [0; 32]), &mut top[..])?;
    let top = top[..length].strip_suffix(b"/").unwrap_or(&top[..length]);
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    let table = rustix::fs::open(c"/proc/self/mountinfo", flags, Mode::empty())?;
    each_mount_point(&table, |point| {
        let Some(below) = point
            .strip_prefix(top)
            .and_then(|rest| rest.strip_prefix(b"/"))
        else {
            return Ok(());
        };
        let (flags, resolve) = (OFlags::PATH | OFlags::CLOEXEC, ResolveFlags::NO_SYMLINKS);
        let mount = walk(tree.as_fd(), below, flags, Mode::empty(), resolve);
        match mount.and_then(|mount| remount(&mount, attributes)) {
            // Another mount covers this one, so its path leads elsewhere or nowhere.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::INVAL) => Ok(()),
            done => done,
        }
    })
}

/// Calls `visit` with each mount point of a `mountinfo` file, without its octal escapes.
fn each_mount_point(
    table: &OwnedFd,
    mut visit: impl FnMut(&[u8]) -> Result<(), Errno>,
) -> Result<(), Errno> {
    let (mut chunk, mut point) = ([0; PATH_BYTES], [0; PATH_BYTES]);
    let (mut field, mut length, mut digits_left) = (0, 0, 0);
    loop {
        let read = rustix::io::read(table, &mut chunk[..])?;
        if read == 0 {
            return Ok(());
        }
        for &byte in &chunk[..read] {
            match byte {
                b'\n' => {
                    visit(&point[..length])?;
                    (field, length) = (0, 0);
                }
                b' ' => field += 1,
                _ if field != MOUNT_POINT => {}
                _ if digits_left > 0 => {
                    point[length - 1] = (point[length - 1] << 3) | (byte & 7);
                    digits_left -= 1;
                }
                _ => {
                    let slot = point.get_mut(length).ok_or(Errno::NAMETOOLONG)?;
                    (*slot, digits_left) = if byte == b'\\' { (0, 3) } else { (byte, 0) };
                    length += 1;
                }
            }
        }
    }
}

/// The path of a descriptor in `/proc`.
fn link_of<'a>(descriptor: &OwnedFd, buffer: &'a mut [u8; 32]) -> &'a [u8] {
    let mut free = &mut buffer[..];
    let _always_fits = write!(free, "/proc/self/fd/{}", descriptor.as_raw_fd());
    let unused = free.len();
    &buffer[..buffer.len() - unused]
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn mount_points_are_read_across_chunks_and_unescaped() {
        let table = tempfile::NamedTempFile::new().unwrap();
        let options = "x".repeat(PATH_BYTES - 60);
        let lines = format!(
            "1 0 8:1 / / rw - overlay none {options}\n\
             2 1 8:1 /a\\040b /srv/two\\040words/back\\134slash ro shared:1 - ext4 /dev/a rw\n"
        );
        fs::write(&table, lines).unwrap();
        let mut points = Vec::new();
        let read = each_mount_point(&File::open(&table).unwrap().into(), |point| {
            points.push(String::from_utf8_lossy(point).into_owned());
            Ok(())
        });
        assert_eq!(read, Ok(()));
        assert_eq!(points, ["/", "/srv/two words/back\\slash"]);
    }
}
