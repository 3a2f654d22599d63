//! Reads the memory figures of the host and of cgroups of either version. All amounts are bytes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{XattrFlags, getxattr, setxattr};

use crate::limits;
use crate::sys::procfs;

/// The reservation under cgroups v1.
const SOFT_LIMIT: &str = "memory.soft_limit_in_bytes";
/// An extended attribute with a copy of [`SOFT_LIMIT`].
const RESERVATION: &str = "trusted.shoal.memory_reservation";
/// Cgroups v1 shows "unlimited" as the largest page count that fits a `long`, on 32-bit kernels too.
const UNLIMITED: u64 = (1 << 43) - 4096;

/// What a task has reserved, and what it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    pub reservation: u64,
    pub limit: Option<u64>,
}

impl Budget {
    /// Returns `None` unless this is a memory cgroup. If the reservation is unknown, the limit is
    /// used instead.
    pub fn of(cgroup: &Path) -> Option<Budget> {
        if !cgroup.join("memory.stat").exists() {
            return None;
        }
        let recorded = || {
            let mut bytes = [0; 20];
            let length = getxattr(cgroup, RESERVATION, &mut bytes[..]).ok()?;
            str::from_utf8(&bytes[..length]).ok()?.parse::<u64>().ok()
        };
        let reservation = amount(cgroup, ["memory.low", SOFT_LIMIT]).or_else(recorded);
        let limit = limit(cgroup);
        Some(Budget {
            reservation: reservation.or(limit).unwrap_or(0),
            limit,
        })
    }

    /// Whether the task can exceed its reservation.
    pub fn is_burstable(self) -> bool {
        self.limit.is_none_or(|limit| limit > self.reservation)
    }
}

/// The memory that all tasks share: that of the machine, or of a limited cgroup around them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// The amount of which `oom_score_adj` counts thousandths.
    pub total: u64,
    pub available: u64,
}

impl Host {
    /// The host of the task with this cgroup.
    pub fn around(cgroup: &Path) -> Option<Host> {
        let text = procfs::read_small(Path::new("/proc/meminfo"))?;
        let bytes = |name| field(&text, name).map(|kibibytes| kibibytes * 1024);
        let mut host = Host {
            total: bytes("MemTotal:")? + bytes("SwapTotal:")?,
            available: bytes("MemAvailable:")?,
        };
        for outer in cgroup.ancestors().skip(1) {
            if let Some(limit) = limit(outer) {
                host.total = host.total.min(limit);
                host.available = host.available.min(limit.saturating_sub(used(outer)));
            }
        }
        Some(host)
    }

    /// A percentage of the total.
    pub fn percent(self, percent: u64) -> u64 {
        self.total / 100 * percent
    }

    /// Whether memory is exhausted and processes mostly wait for it. `pressure` is a PSI file, which may be absent.
    pub fn is_thrashing(self, pressure: &Path) -> bool {
        let stalled = || {
            let text = procfs::read_small(pressure)?;
            let (_, average) = text.split_once("full avg10=")?;
            average.split_once('.')?.0.parse::<u64>().ok()
        };
        self.available < self.percent(limits::MEMORY_EXHAUSTED_PERCENT)
            && stalled().is_some_and(|percent| percent >= limits::MEMORY_STALL_PERCENT)
    }
}

/// The host's memory relative to `floor`, the threshold for evicting tasks. Below it, the kernel pages out the code of
/// running programs, including the keeper's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Headroom {
    pub floor: u64,
    /// The available memory and free swap above the floor.
    pub left: u64,
}

impl Headroom {
    /// Parses `/proc/meminfo`.
    pub fn parse(text: &str) -> Option<Headroom> {
        let bytes = |name| field(text, name).map(|kibibytes| kibibytes * 1024);
        let floor = limits::MEMORY_FLOOR_BYTES
            .min(bytes("MemTotal:")? / 100 * limits::MEMORY_EXHAUSTED_PERCENT);
        let left = (bytes("MemAvailable:")? + bytes("SwapFree:")?).saturating_sub(floor);
        Some(Headroom { floor, left })
    }

    /// The delay until the next memory check: the time in which the fastest expected leak would use up `left`, clamped
    /// between `MEMORY_CHECK_MIN` and `MEMORY_CHECK`.
    pub fn lasts(self) -> Duration {
        Duration::from_millis(self.left / limits::LEAK_BYTES_PER_MILLISECOND)
            .clamp(limits::MEMORY_CHECK_MIN, limits::MEMORY_CHECK)
    }
}

/// Stores the reservation among `values` on a v1 cgroup, because some kernels accept a soft limit and discard it.
pub fn record_reservation(cgroup: &Path, values: &[(String, String)]) {
    if let Some((_, bytes)) = values.iter().find(|(file, _)| file == SOFT_LIMIT) {
        let _unprivileged = setxattr(cgroup, RESERVATION, bytes.as_bytes(), XattrFlags::empty());
    }
}

/// The hard limit of a cgroup.
pub(crate) fn limit(cgroup: &Path) -> Option<u64> {
    amount(cgroup, ["memory.max", "memory.limit_in_bytes"])
}

/// The peak usage of a cgroup. Cgroups v2 has it since Linux 5.19.
pub(crate) fn peak(cgroup: &Path) -> Option<u64> {
    amount(cgroup, ["memory.peak", "memory.max_usage_in_bytes"])
}

/// The anonymous and shared memory of a cgroup. The page cache does not count, because the kernel can reclaim it.
pub(crate) fn used(cgroup: &Path) -> u64 {
    let text = fs::read_to_string(cgroup.join("memory.stat")).unwrap_or_default();
    let either = |v1, v2| field(&text, v1).or_else(|| field(&text, v2)).unwrap_or(0);
    either("total_rss ", "anon ") + either("total_shmem ", "shmem ")
}

/// The resident size of a process.
pub(crate) fn resident(pid: u32) -> Option<u64> {
    let text = procfs::read_small(Path::new(&format!("/proc/{pid}/statm")))?;
    let pages: u64 = text.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

/// The number on the line that starts with `prefix`.
pub(crate) fn field(text: &str, prefix: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(prefix))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn amount(cgroup: &Path, files: [&str; 2]) -> Option<u64> {
    let text = files
        .iter()
        .find_map(|file| procfs::read_small(&cgroup.join(file)))?;
    text.trim().parse().ok().filter(|bytes| *bytes < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_cgroup_of_either_version_is_the_host() {
        for (file, stat) in [
            ("memory.max", "anon 500\nfile 300\nshmem 100\nanon_thp 7\n"),
            (
                "memory.limit_in_bytes",
                "shmem 1\ntotal_rss 500\ntotal_shmem 100\n",
            ),
        ] {
            let outer = tempfile::tempdir().unwrap();
            fs::write(outer.path().join(file), "1000\n").unwrap();
            fs::write(outer.path().join("memory.stat"), stat).unwrap();
            let host = Host::around(&outer.path().join("shoal/task")).unwrap();
            assert_eq!((host.total, host.available), (1000, 400));
        }
    }

    #[test]
    fn the_reservation_survives_a_kernel_without_soft_limits() {
        let directory = tempfile::tempdir().unwrap();
        let cgroup = directory.path();
        if setxattr(cgroup, RESERVATION, b"0", XattrFlags::empty()).is_err() {
            return shoal_testkit::skip("needs root and extended attributes");
        }
        fs::write(cgroup.join("memory.stat"), "").unwrap();
        fs::write(cgroup.join(SOFT_LIMIT), "9223372036854771712\n").unwrap();
        record_reservation(cgroup, &[(SOFT_LIMIT.to_owned(), "4096".to_owned())]);
        assert_eq!(Budget::of(cgroup).unwrap().reservation, 4096);
    }

    #[test]
    fn checks_become_frequent_near_the_floor_and_swap_counts() {
        for (available, swap, left, wait) in
            [(99, 0, 0, 100), (350, 0, 250, 1000), (0, 4100, 4000, 5000)]
        {
            let text = format!(
                "MemTotal: 8000000 kB\nMemAvailable: {} kB\nSwapFree: {} kB\n",
                available * 1024,
                swap * 1024
            );
            let room = Headroom::parse(&text).unwrap();
            assert_eq!((room.left >> 20, room.lasts().as_millis()), (left, wait));
        }
    }

    #[test]
    fn thrashing_needs_both_exhaustion_and_stalls() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (available, full, expected) in [(10, 70, true), (10, 3, false), (500, 70, false)] {
            fs::write(&file, format!("some avg10=90.00\nfull avg10={full}.25\n")).unwrap();
            let host = Host {
                total: 1000,
                available,
            };
            assert_eq!(host.is_thrashing(file.path()), expected);
        }
    }
}
