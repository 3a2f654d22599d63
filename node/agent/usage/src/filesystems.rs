//! The writable local file systems of a host, and how full they are.
//!
//! `statvfs` blocks while a network or FUSE server is silent, so only mounts whose whole path is local are examined.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::limits;

/// The types of file systems on local disks.
const ON_DISK: [&str; 15] = [
    "bcachefs", "btrfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "jffs2", "jfs", "nilfs2",
    "ntfs3", "ubifs", "vfat", "xfs", "zfs",
];
/// Other types that a path can cross without waiting for a server.
const IN_KERNEL: [&str; 5] = ["devtmpfs", "overlay", "ramfs", "squashfs", "tmpfs"];

/// One file system. Blocks that are reserved for root count neither as size nor as available. Source: df(1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filesystem {
    pub mountpoint: String,
    pub size_bytes: u64,
    pub available_bytes: u64,
    /// 0 if it allocates inodes on demand.
    pub inodes: u64,
    pub inodes_free: u64,
}

/// Examines the file systems in a `mountinfo` table.
pub(crate) fn measure(table: &str) -> Vec<Filesystem> {
    let measured = select(table).into_iter().filter_map(|mountpoint| {
        let stat = rustix::fs::statvfs(&mountpoint).ok()?;
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Some(Filesystem {
            mountpoint,
            size_bytes: bytes(used.saturating_add(stat.f_bavail)),
            available_bytes: bytes(stat.f_bavail),
            inodes: stat.f_files,
            inodes_free: stat.f_ffree,
        })
    });
    measured.filter(|it| it.size_bytes > 0).collect()
}

struct Mount<'a> {
    device: &'a str,
    kind: &'a str,
    /// By the options of the superblock: a service manager can make a mount read-only for the agent alone.
    is_writable: bool,
    /// Whether it shows only a directory of its file system, as the volume of a container does.
    is_bind: bool,
}

/// One mount point of each file system.
fn select(table: &str) -> Vec<String> {
    let mut visible = BTreeMap::new();
    visible.extend(table.lines().filter_map(parse));
    let is_reachable = |point: &str| {
        let above = Path::new(point).ancestors().filter_map(Path::to_str);
        let mut above = above
            .filter(|it| *it != "/")
            .filter_map(|it| visible.get(it));
        above.all(|it: &Mount| ON_DISK.contains(&it.kind) || IN_KERNEL.contains(&it.kind))
    };
    let mut wanted = Vec::from_iter(visible.iter().filter(|(point, mount)| {
        let is_disk = ON_DISK.contains(&mount.kind) || (mount.kind, &***point) == ("overlay", "/");
        is_disk
            && mount.is_writable
            && point.len() <= limits::MOUNTPOINT_BYTES
            && is_reachable(point)
    }));
    wanted.sort_by_key(|(point, mount)| (*point != "/" && mount.is_bind, point.len()));
    let mut devices = BTreeSet::new();
    wanted.retain(|(_, mount)| devices.insert(mount.device));
    let points = wanted.into_iter().take(limits::FILESYSTEMS);
    points.map(|(point, _)| point.clone()).collect()
}

/// Source: proc_pid_mountinfo(5).
fn parse(line: &str) -> Option<(String, Mount<'_>)> {
    let (left, right) = line.split_once(" - ")?;
    let (mut left, mut right) = (left.split(' ').skip(2), right.split(' '));
    let (device, root, point) = (left.next()?, left.next()?, left.next()?);
    let mount = Mount {
        device,
        kind: right.next()?,
        is_writable: right.nth(1)?.split(',').next() == Some("rw"),
        is_bind: root != "/",
    };
    Some((point.replace("\\040", " "), mount))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_local_disk_is_selected_once_and_no_path_crosses_a_server() {
        let table = "\
1 0 8:1 /@ / ro - btrfs /dev/sda1 rw
2 1 8:1 /@home /home rw - btrfs /dev/sda1 rw
3 1 8:2 /db /v rw - ext4 /dev/sda2 rw
4 1 0:3 / /my\\040data rw - autofs systemd-1 rw
5 4 8:2 / /my\\040data rw shared:1 - ext4 /dev/sda2 rw,discard
6 1 0:4 / /nas rw - nfs4 nas:/a rw
7 6 8:3 / /nas/disk rw - xfs /dev/sda3 rw
8 1 8:4 / /hidden rw - xfs /dev/sda4 rw
9 8 0:5 / /hidden rw - fuse.sshfs host: rw
10 1 0:6 / /var/lib/shoal/root rw - overlay overlay rw
11 1 0:7 / /run rw - tmpfs tmpfs rw
12 11 8:5 / /run/usb rw - vfat /dev/sdb1 rw
13 1 8:6 / /image ro - ext4 /dev/loop0 ro
not a mount";
        assert_eq!(select(table), ["/", "/my data", "/run/usb"]);
    }

    #[test]
    fn the_number_of_file_systems_is_bounded() {
        let line = |at| format!("1 0 0:{at} / /pool/{at} rw - zfs pool rw\n");
        let table = String::from_iter((0..100).map(line));
        assert_eq!(select(&table).len(), limits::FILESYSTEMS);
    }
}
