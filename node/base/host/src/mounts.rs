//! The mounted file systems, and which of them other hosts can share.

use std::collections::BTreeMap;

/// The types of network and cluster file systems. Source: proc(5) and their mount helpers.
const NETWORK_TYPES: [&str; 19] = [
    "9p",
    "beegfs",
    "ceph",
    "cifs",
    "fuse.ceph-fuse",
    "fuse.gcsfuse",
    "fuse.glusterfs",
    "fuse.juicefs",
    "fuse.rclone",
    "fuse.s3fs",
    "fuse.sshfs",
    "gfs2",
    "glusterfs",
    "gpfs",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
];

/// The file system that is visible at a mount point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// Its type, such as `ext4`.
    pub kind: String,
    /// Whether its data is on other hosts.
    pub is_network: bool,
}

/// The file systems in this process's mount namespace, by mount point.
pub fn current() -> BTreeMap<String, FileSystem> {
    parse(&std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
}

/// Reads a `mountinfo` file. A later mount hides an earlier one at the same point.
pub fn parse(table: &str) -> BTreeMap<String, FileSystem> {
    let mounts = table.lines().filter_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        let point = left.split(' ').nth(4)?.replace("\\040", " ");
        let mut right = right.split(' ');
        let (kind, source) = (right.next()?, right.next()?);
        // `autofs` counts as a network mount, except systemd's, which is often a local disk.
        let is_network =
            NETWORK_TYPES.contains(&kind) || (kind == "autofs" && source != "systemd-1");
        let kind = kind.to_owned();
        Some((point, FileSystem { kind, is_network }))
    });
    let mut all = BTreeMap::new();
    all.extend(mounts);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_mount_at_a_point_decides_whether_it_is_shared() {
        let all = parse(
            "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
             2 1 0:2 / /my\\040nas rw - autofs systemd-1 rw\n\
             3 2 0:3 / /my\\040nas rw shared:1 - nfs4 nas:/a rw\n\
             4 1 0:4 / /net rw - autofs /etc/auto.net rw\n\
             5 1 0:5 / /usb rw - autofs systemd-1 rw\n",
        );
        let shared = all.iter().filter(|it| it.1.is_network).map(|it| it.0);
        assert!(shared.eq(["/my nas", "/net"]) && all.len() == 4);
    }
}
