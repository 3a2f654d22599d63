//! Measures a task's disk usage against its quotas: its sandbox, its volumes, and deleted files that it keeps open.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CString;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags};
use shoal_api::{Amount, Resources, Value};

use super::layout::Sandboxes;
use crate::limits;
use crate::runtime::cgroups::usage;
use crate::runtime::running::Running;

/// Converts an amount in MiB to bytes.
pub fn bytes_of(disk: Amount) -> u64 {
    let thousandths = u128::try_from(disk.0).unwrap_or(0);
    u64::try_from(thousandths * (1 << 20) / 1000).unwrap_or(u64::MAX)
}

/// The first quota that a task exceeds, and the bytes used. Each volume has its own quota, and the sandbox has the
/// remaining `disk`. A task without `disk` is unlimited. Source: Mesos.
pub fn excess(
    sandboxes: &Sandboxes,
    one: &Running,
    deleted_open: &BTreeMap<u32, u64>,
) -> Option<(Amount, u64)> {
    let resources = one.holds.as_ref().unwrap_or(&one.task.spec.resources);
    let (own, volumes) = quotas(sandboxes, resources);
    let volumes = volumes.into_iter();
    let mut paths: Vec<_> = volumes
        .map(|(directory, quota)| (directory, quota, 0))
        .collect();
    if let Some(quota) = own {
        let sandbox = sandboxes.of_running(one);
        let deleted_open = one.pid.and_then(|pid| deleted_open.get(&pid));
        // The writable layer counts against the sandbox's quota.
        let changes = shoal_images::changes(&sandboxes.root, one.container);
        let changed = disk_usage(&changes, bytes_of(quota), 0);
        paths.push((sandbox, quota, deleted_open.copied().unwrap_or(0) + changed));
    }
    paths.into_iter().find_map(|(directory, quota, more)| {
        let used = disk_usage(&directory, bytes_of(quota), more);
        (used > bytes_of(quota)).then_some((quota, used))
    })
}

/// The quota of the sandbox, if any, and that of each volume.
pub fn quotas(
    sandboxes: &Sandboxes,
    resources: &Resources,
) -> (Option<Amount>, Vec<(PathBuf, Amount)>) {
    let (mut own, mut volumes) = (None, Vec::new());
    for disk in resources.named("disk") {
        let Value::Scalar(amount) = disk.value else {
            continue;
        };
        let volume = disk
            .terms
            .as_ref()
            .and_then(|terms| sandboxes.volume(terms));
        match volume {
            Some(volume) => volumes.push((volume, amount)),
            None => own = Some(Amount(own.map_or(0, |Amount(own)| own) + amount.0)),
        }
    }
    (own, volumes)
}

/// The bytes of deleted but open files on a directory's file system, by process group. Only closing them frees the
/// space.
pub fn deleted_open(groups: &BTreeSet<u32>, directory: &Path) -> BTreeMap<u32, u64> {
    let (mut found, mut seen) = (BTreeMap::new(), BTreeSet::new());
    // Files on tmpfs or on another disk do not count.
    let Ok(disk) = fs::metadata(directory).map(|directory| directory.dev()) else {
        return found;
    };
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let stat = fs::read_to_string(process.path().join("stat")).unwrap_or_default();
        let Some(group) = usage::group(&stat).filter(|group| groups.contains(group)) else {
            continue;
        };
        let open = fs::read_dir(process.path().join("fd"));
        for file in open.into_iter().flatten().flatten() {
            let Ok(file) = fs::metadata(file.path()) else {
                continue;
            };
            let is_here = file.is_file() && file.nlink() == 0 && file.dev() == disk;
            // Several processes may have inherited the descriptor.
            if is_here && seen.insert((group, file.ino())) {
                *found.entry(group).or_default() += file.blocks() * 512;
            }
        }
    }
    found
}

/// The allocated bytes below a directory, plus `more`. Hard links count once. It stops above `most`, which bounds
/// the scan of a task that fills the disk.
fn disk_usage(directory: &Path, most: u64, more: u64) -> u64 {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let Ok(top) = rustix::fs::openat(CWD, directory, flags, Mode::empty()) else {
        return more;
    };
    let mut walker = Walker {
        most,
        sum: more,
        seen: BTreeSet::new(),
        flags,
    };
    walker.add_directory(&top, 0);
    walker.sum
}

struct Walker {
    most: u64,
    sum: u64,
    /// The device and inode of files with several links.
    seen: BTreeSet<(u64, u64)>,
    flags: OFlags,
}

impl Walker {
    /// Skips entries that were deleted meanwhile or cannot be read.
    fn add_directory(&mut self, directory: &OwnedFd, depth: usize) {
        let Ok(entries) = Dir::read_from(directory) else {
            return;
        };
        let mut below: Vec<CString> = Vec::new();
        for entry in entries.flatten() {
            let name = entry.file_name();
            if self.sum > self.most {
                return;
            }
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            let Ok(stat) = rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let is_directory = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
            if !is_directory && stat.st_nlink > 1 && !self.seen.insert((stat.st_dev, stat.st_ino)) {
                continue;
            }
            let blocks = u64::try_from(stat.st_blocks).unwrap_or(0);
            self.sum = self.sum.saturating_add(blocks * 512);
            if is_directory {
                below.push(name.to_owned());
            }
        }
        if depth == limits::SCAN_DEPTH && !below.is_empty() {
            // Deeper nesting could hide data, so it counts as exceeding the quota.
            self.sum = self.sum.max(self.most.saturating_add(1));
            return;
        }
        for name in below {
            if let Ok(next) = rustix::fs::openat(directory, &name, self.flags, Mode::empty()) {
                self.add_directory(&next, depth + 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("below")).unwrap();
        fs::write(path("below/file"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(path("below/file"), path("again")).unwrap();
        std::os::unix::fs::symlink("/", path("out")).unwrap();
        let bytes = disk_usage(directory.path(), u64::MAX, 0);
        assert!((1 << 20..(1 << 20) + 64 * 1024).contains(&bytes), "{bytes}");
        assert!(disk_usage(directory.path(), 1000, 0) > 1000);
        assert_eq!(disk_usage(&path("nothing"), 0, 7), 7);
    }

    #[test]
    fn excessive_nesting_exceeds_the_quota() {
        let directory = tempfile::tempdir().unwrap();
        let flags = OFlags::RDONLY | OFlags::DIRECTORY;
        let mut at = rustix::fs::open(directory.path(), flags, Mode::empty()).unwrap();
        for _ in 0..limits::SCAN_DEPTH + 2 {
            rustix::fs::mkdirat(&at, "x", Mode::RWXU).unwrap();
            at = rustix::fs::openat(&at, "x", flags, Mode::empty()).unwrap();
        }
        assert_eq!(disk_usage(directory.path(), 1 << 40, 0), (1 << 40) + 1);
    }

    #[test]
    fn a_deleted_file_counts_once_until_it_is_closed() {
        let own = fs::read_to_string("/proc/self/stat").unwrap();
        let group = usage::group(&own).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let measure = |group| deleted_open(&BTreeSet::from([group]), directory.path());
        let mut file = tempfile::tempfile_in(directory.path()).unwrap();
        let mut again = file.try_clone().unwrap();
        let flags = rustix::fs::MemfdFlags::CLOEXEC;
        let mut memory = fs::File::from(rustix::fs::memfd_create("none", flags).unwrap());
        for file in [&mut file, &mut again, &mut memory] {
            std::io::Write::write_all(file, &vec![1; 1 << 23]).unwrap();
        }
        let bytes = measure(group)[&group];
        // Concurrent tests may hold small deleted files too.
        assert!(
            ((1 << 24)..(1 << 24) + (1 << 22)).contains(&bytes),
            "{bytes}"
        );
        assert!(measure(u32::MAX).is_empty());
    }
}
