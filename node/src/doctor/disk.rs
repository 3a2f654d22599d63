//! Checks the data disk: free space, file system type and sync latency.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{Mode, OFlags, StatVfsMountFlags};
use shoal_disk::is_full;
use shoal_host::mounts::{self, FileSystem};

use super::{Finding, note, ok, wrong};
use crate::limits::{DOCTOR_ROOM_BYTES, DOCTOR_SYNC_BAD, DOCTOR_SYNC_SLOW};

/// The number of timed syncs.
const ROUNDS: usize = 16;
/// The data that is written before each sync.
const PIECE: [u8; 4096] = [0; 4096];
/// The remedy for a full disk.
const FULL: &str = "free disk space: a node on a full disk takes no new work";
/// The percentage of free space or free inodes below which a disk counts as full.
const SHARE: u64 = 5;

/// Checks the disk that holds the directory, or that will hold it.
pub fn look(folder: &Path, findings: &mut Vec<Finding>) {
    let there = folder.ancestors().find(|folder| folder.is_dir());
    let there = there.unwrap_or(Path::new("/"));
    findings.push(kind(there));
    findings.extend(room(there));
    findings.push(sync(there));
}

fn room(folder: &Path) -> Vec<Finding> {
    let about = match rustix::fs::statvfs(folder) {
        Ok(about) => about,
        Err(error) => return vec![wrong("disk space", error.to_string(), "")],
    };
    if about.f_flag.contains(StatVfsMountFlags::RDONLY) {
        return vec![wrong(
            "disk space",
            format!("the file system of {} is read-only", folder.display()),
            "mount it read-write, or choose a different --data",
        )];
    }
    let free = about.f_bavail.saturating_mul(about.f_frsize);
    let total = about.f_blocks.saturating_mul(about.f_frsize);
    let mib = |bytes: u64| bytes >> 20;
    let left = format!("{} of {} MiB are free", mib(free), mib(total));
    let scarce = free < DOCTOR_ROOM_BYTES || free / SHARE < total / 100;
    let mut found = vec![match scarce {
        true => wrong("disk space", left, FULL),
        false => ok("disk space", left),
    }];
    if about.f_files > 0 && about.f_favail / SHARE < about.f_files / 100 {
        found.push(wrong(
            "disk files",
            format!("{} of {} inodes are free", about.f_favail, about.f_files),
            "remove files: the disk is running out of inodes",
        ));
    }
    found
}

/// Checks the file system type in the mount table.
fn kind(folder: &Path) -> Finding {
    let folder = fs::canonicalize(folder).unwrap_or_else(|_| folder.to_owned());
    let Some((place, FileSystem { kind, is_network })) = mount_of(mounts::current(), &folder)
    else {
        return note("disk kind", "unknown file system type", "");
    };
    let what = format!("{kind} at {place}");
    match kind.as_str() {
        "tmpfs" | "ramfs" => wrong(
            "disk kind",
            format!("{what} is lost when the machine restarts"),
            "choose a --data directory on a persistent disk",
        ),
        _ if is_network => note(
            "disk kind",
            format!("{what} is a network file system"),
            "put a master's log on a local disk: every commit waits for it",
        ),
        "overlay" => note(
            "disk kind",
            format!("{what} is a container's writable layer, which is lost with the container"),
            "mount a volume for the data",
        ),
        _ => ok("disk kind", what),
    }
}

/// The mount that contains a directory: the deepest mount point above it, and of equal ones the
/// latest.
fn mount_of(mounts: BTreeMap<String, FileSystem>, folder: &Path) -> Option<(String, FileSystem)> {
    mounts
        .into_iter()
        .rfind(|(place, _)| folder.starts_with(place))
}

fn sync(folder: &Path) -> Finding {
    let mut times = match time_syncs(folder) {
        Ok(times) => times,
        Err(error) => return unmeasured(folder, &error),
    };
    times.sort();
    let (middle, worst) = (times[ROUNDS / 2], times[ROUNDS - 1]);
    let millis = |time: Duration| time.as_secs_f64() * 1000.0;
    let what = format!(
        "median {:.2} ms, maximum {:.2} ms, in {ROUNDS} syncs",
        millis(middle),
        millis(worst)
    );
    if middle >= DOCTOR_SYNC_BAD {
        wrong(
            "disk sync",
            what,
            "a master needs a faster disk: every commit waits for a sync",
        )
    } else if middle >= DOCTOR_SYNC_SLOW {
        note(
            "disk sync",
            what,
            "slow for a master: every commit waits for a sync",
        )
    } else {
        ok("disk sync", what)
    }
}

/// The finding when the test file for the sync latency cannot be written.
fn unmeasured(folder: &Path, error: &io::Error) -> Finding {
    let why = format!("not measured in {}: {error}", folder.display());
    if is_full(error) {
        // A quota can be exhausted on a disk with free space.
        return wrong("disk sync", why, FULL);
    }
    let refused = error.kind() == io::ErrorKind::PermissionDenied;
    let remedy = match refused && !rustix::process::geteuid().is_root() {
        true => "run `shoal doctor` as the node's user",
        false => "",
    };
    note("disk sync", why, remedy)
}

/// Times writes and syncs of an unnamed temporary file, which disappears on return.
fn time_syncs(folder: &Path) -> io::Result<Vec<Duration>> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(folder, flags, Mode::RUSR | Mode::WUSR)?);
    let mut times = Vec::with_capacity(ROUNDS);
    for round in 0..ROUNDS as u64 {
        file.write_all_at(&PIECE, round * PIECE.len() as u64)?;
        let started = Instant::now();
        file.sync_data()?;
        times.push(started.elapsed());
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::doctor::Status;

    #[test]
    fn the_deepest_mount_counts() {
        let table = "1 0 254:0 / / rw - ext4 /dev/vda rw\n\
                     2 1 0:5 / /var/lib rw,relatime shared:1 - xfs /dev/vdb rw\n\
                     3 1 0:6 / /var/lib\\040x rw - tmpfs tmpfs rw\n";
        let kind = |folder: &str| {
            mount_of(mounts::parse(table), Path::new(folder))
                .unwrap()
                .1
                .kind
        };
        assert_eq!(kind("/var/lib/shoal"), "xfs");
        assert_eq!(kind("/var/lib x/shoal"), "tmpfs");
        assert_eq!(kind("/var"), "ext4");
    }

    #[test]
    fn who_cannot_write_is_told_what_to_do() {
        let told = |error: Errno| unmeasured(Path::new("/x"), &error.into());
        for full in [Errno::NOSPC, Errno::DQUOT] {
            let finding = told(full);
            assert_eq!(finding.status, Status::Wrong, "{finding:?}");
            assert!(finding.remedy.contains("free disk space"), "{finding:?}");
        }
        assert_eq!(told(Errno::OPNOTSUPP).remedy, "");
        let root = rustix::process::geteuid().is_root();
        assert_eq!(told(Errno::PERM).remedy.is_empty(), root);
    }

    #[test]
    fn timing_leaves_nothing_behind() {
        let folder = tempfile::tempdir().unwrap();
        // Some file systems do not support unnamed files. That is no test failure.
        if let Ok(times) = time_syncs(folder.path()) {
            assert_eq!(times.len(), ROUNDS);
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        let mut findings = Vec::new();
        look(&folder.path().join("not/there"), &mut findings);
        assert!(findings.len() >= 3);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
