//! Creates mounts, attaches them with restrictions such as read-only, and unshares the namespaces that mounts need.
//!
//! `mount_setattr` (Linux 5.12) restricts the whole tree in one call. An older kernel can change only an attached
//! mount, and one at a time, so there the tree is attached first and each mount in it is remounted. That happens in a
//! task's own mount namespace before its program starts, and allocates nothing.

#![expect(unsafe_code, reason = "mount_setattr and unshare have no safe wrapper")]

use std::ffi::{CStr, CString};
use std::io::Write as _;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::ptr;

use libc::c_long;
use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, fstat, fstatvfs, readlinkat_raw};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MountPropagationFlags, MoveMountFlags,
    OpenTreeFlags, mount_remount, move_mount,
};
use rustix::thread::{UnshareFlags, unshare_unsafe};
use shoal_file_tree::resolve::{PATH_BYTES, walk};

use crate::sys::errno;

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

/// `MOUNT_ATTR_RDONLY`. Source of these constants: `linux/mount.h`.
pub(crate) const READ_ONLY: u64 = 1;

pub(crate) const NOSUID: u64 = 2;

pub(crate) const NODEV: u64 = 4;

/// Adds attributes to a mount and to all mounts below it. Needs Linux 5.12.
pub(crate) fn mount_setattr(tree: &OwnedFd, attributes: u64) -> Result<(), Errno> {
    // `struct mount_attr`: `attr_set`, `attr_clr`, `propagation` and `userns_fd`.
    let change: [u64; 4] = [attributes, 0, 0, 0];
    let below = c_long::from(libc::AT_EMPTY_PATH | libc::AT_RECURSIVE);
    let number = c_long::from(tree.as_raw_fd());
    let (change, nothing) = (ptr::from_ref(&change) as c_long, c"".as_ptr() as c_long);
    // SAFETY: the kernel only reads the empty string and the struct of this size, which outlive the call.
    let done = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            number,
            nothing,
            below,
            change,
            size_of::<[u64; 4]>(),
        )
    };
    match done {
        -1 => Err(errno()),
        _ => Ok(()),
    }
}

/// Moves the calling thread to a new mount namespace.
pub(crate) fn unshare_mounts() -> Result<(), Errno> {
    // SAFETY: only unsharing the descriptor table is unsafe.
    unsafe { unshare_unsafe(UnshareFlags::NEWNS) }
}

/// Moves the calling thread to a new cgroup namespace, whose root is its current cgroup.
///
/// # Errors
/// It lacks the capability `SYS_ADMIN`.
pub fn unshare_cgroups() -> Result<(), Errno> {
    // SAFETY: only unsharing the descriptor table is unsafe.
    unsafe { unshare_unsafe(UnshareFlags::NEWCGROUP) }
}

/// Creates a detached mount of a virtual file system.
pub(crate) fn new_mount(
    kind: &CStr,
    options: &[(CString, CString)],
    flags: MountAttrFlags,
) -> Result<OwnedFd, Errno> {
    let system = rustix::mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (name, value) in options {
        rustix::mount::fsconfig_set_string(&system, name.as_c_str(), value.as_c_str())?;
    }
    rustix::mount::fsconfig_create(&system)?;
    rustix::mount::fsmount(&system, FsMountFlags::FSMOUNT_CLOEXEC, flags)
}

/// The flags with which `open_tree` copies a descriptor's tree, as for a recursive bind mount.
pub(crate) const CLONE: OpenTreeFlags = OpenTreeFlags::OPEN_TREE_CLONE
    .union(OpenTreeFlags::OPEN_TREE_CLOEXEC)
    .union(OpenTreeFlags::AT_EMPTY_PATH)
    .union(OpenTreeFlags::AT_RECURSIVE);

/// Sets slave propagation on all mounts: the host's unmounts reach this namespace, and no mount propagates back.
pub(crate) fn make_slave() -> Result<(), Errno> {
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    rustix::mount::mount_change(c"/", flags)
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
