//! Reads the resource statistics of a task's cgroups.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{cmp, fs};

use shoal_api::usage::Used;
use shoal_host::cgroups::{self, Hierarchy};
use shoal_keeper::protocol::Account;
use shoal_mesos::agent::{Grouped, Transfers};

use crate::settings::isolation::CGROUP_PARENT;

/// The files that [`used`] reads, under cgroups v1 and v2.
pub const ACCOUNTED: [&str; 15] = [
    "cpuacct.stat",
    "cpu.stat",
    "cpu.max",
    "cpu.cfs_quota_us",
    "cpu.cfs_period_us",
    "memory.max_usage_in_bytes",
    "memory.peak",
    "io.stat",
    "blkio.throttle.io_service_bytes_recursive",
    "blkio.throttle.io_serviced_recursive",
    "blkio.bfq.io_service_bytes_recursive",
    "blkio.bfq.io_serviced_recursive",
    "cpu.pressure",
    "memory.pressure",
    "io.pressure",
];

/// Reads statistics from the mounted hierarchies.
#[derive(Debug)]
pub struct StatsReader {
    mounted: Vec<Hierarchy>,
}

/// The statistics of one task.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reading {
    /// User and system CPU time, including that of exited processes.
    pub seconds: Option<(f64, f64)>,
    /// Anonymous memory.
    pub resident_bytes: Option<u64>,
    pub grouped: Grouped,
    /// I/O by block device.
    pub transfers: Vec<Transfers>,
}

impl StatsReader {
    pub fn new() -> StatsReader {
        StatsReader {
            mounted: cgroups::mounted(),
        }
    }

    /// Reads the cgroups of a task's first process. `None` if the task has none of its own.
    pub fn read(&self, pid: u32) -> Option<Reading> {
        self.read_groups(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?)
    }

    fn read_groups(&self, groups: &str) -> Option<Reading> {
        let paths = ["cpuacct", "cpu", "memory", "blkio"];
        let paths = paths.map(|controller| self.cgroup(controller, groups));
        if paths.iter().all(Option::is_none) {
            return None;
        }
        let [time, cpu, memory, disks] = paths;
        let mut reading = Reading::default();
        if let Some(cgroup) = time {
            reading.seconds = seconds(&cgroup);
        }
        if let Some(cgroup) = cpu {
            quota(&cgroup, &mut reading.grouped);
            reading.grouped.cpu_stalled_seconds = stalled(&cgroup, "cpu.pressure");
        }
        if let Some(cgroup) = memory {
            reading.grouped.memory_stalled_seconds = stalled(&cgroup, "memory.pressure");
            reading.grouped.io_stalled_seconds = stalled(&cgroup, "io.pressure");
            reading.resident_bytes = memory_of(&cgroup, &mut reading.grouped);
        }
        if let Some(cgroup) = disks {
            reading.transfers = transfers(&cgroup);
        }
        Some(reading)
    }

    /// The task's own cgroup for a controller.
    fn cgroup(&self, controller: &str, groups: &str) -> Option<PathBuf> {
        let old = self.mounted.iter().find(|mount| mount.has(controller));
        let mount = old.or_else(|| self.mounted.iter().find(|mount| mount.unified))?;
        let cgroup = mount.folder_of(groups);
        let is_own =
            cgroups::is_in(CGROUP_PARENT, &cgroup) || cgroups::is_of_container(mount, &cgroup);
        is_own.then_some(cgroup)
    }
}

/// The final usage of a task. Its cgroups include processes that `rusage` misses, but count time in ticks.
pub fn used(account: &Account) -> Used {
    let time = |seconds: f64| Duration::try_from_secs_f64(seconds).unwrap_or_default();
    let (user, system) = seconds(account).unwrap_or_default();
    let (own, grouped) = (
        (account.spent.user, account.spent.system),
        (time(user), time(system)),
    );
    let (user, system) =
        cmp::max_by_key(own, grouped, |(user, system)| user.saturating_add(*system));
    let peak = ["memory.max_usage_in_bytes", "memory.peak"].iter();
    let mut peak = peak.filter_map(|name| account.text(name)?.trim().parse().ok());
    let disks = transfers(account);
    let moved = |way: usize| disks.iter().map(|disk| disk.bytes[way]).sum::<u64>();
    let mut grouped = Grouped::default();
    quota(account, &mut grouped);
    Used {
        user,
        system,
        peak_bytes: peak.next().unwrap_or(account.spent.peak_bytes),
        read_bytes: moved(0).max(account.spent.read_bytes),
        written_bytes: moved(1).max(account.spent.written_bytes),
        throttled: grouped.throttled_seconds.map(time),
        cpu_stalled: stalled(account, "cpu.pressure").map(time),
        memory_stalled: stalled(account, "memory.pressure").map(time),
        io_stalled: stalled(account, "io.pressure").map(time),
    }
}

/// User and system CPU time.
fn seconds(cgroup: &impl Files) -> Option<(f64, f64)> {
    if let Some(stat) = Table::read(cgroup, "cpuacct.stat") {
        let seconds = |name| {
            stat.get(name)
                .map(|ticks| ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
        };
        return Some((seconds("user")?, seconds("system")?));
    }
    let stat = Table::read(cgroup, "cpu.stat")?;
    let seconds = |name| stat.get(name).map(|micros| micros as f64 / 1e6);
    Some((seconds("user_usec")?, seconds("system_usec")?))
}

/// Adds the throttling statistics, if the cgroup has a CFS quota.
fn quota(cgroup: &impl Files, grouped: &mut Grouped) {
    let number = |name: &str| cgroup.text(name)?.trim().parse::<f64>().ok();
    let limit = match cgroup.text("cpu.max") {
        Some(text) => text.split_once(' ').and_then(|(quota, period)| {
            let (quota, period): (f64, f64) = (quota.parse().ok()?, period.trim().parse().ok()?);
            Some(quota / period)
        }),
        None => number("cpu.cfs_quota_us")
            .filter(|quota| *quota > 0.0)
            .zip(number("cpu.cfs_period_us"))
            .map(|(quota, period)| quota / period),
    };
    let Some(stat) = Table::read(cgroup, "cpu.stat").filter(|_| limit.is_some()) else {
        return;
    };
    let short = |name| stat.get(name).and_then(|number| u32::try_from(number).ok());
    let nanos = stat.get("throttled_time");
    let nanos = nanos.or_else(|| stat.get("throttled_usec").map(|micros| micros * 1000));
    grouped.cpus_limit = limit;
    grouped.periods = short("nr_periods");
    grouped.throttled = short("nr_throttled");
    grouped.throttled_seconds = nanos.map(|nanos| nanos as f64 / 1e9);
}

/// Adds the memory statistics, and returns the anonymous memory.
fn memory_of(cgroup: &impl Files, grouped: &mut Grouped) -> Option<u64> {
    let number = |name: &str| cgroup.text(name)?.trim().parse::<u64>().ok();
    let stat = Table::read(cgroup, "memory.stat")?;
    if let Some(total) = number("memory.usage_in_bytes") {
        grouped.total_bytes = Some(total);
        grouped.total_and_swap_bytes = number("memory.memsw.usage_in_bytes");
        grouped.cache_bytes = stat.get("total_cache");
        grouped.mapped_bytes = stat.get("total_mapped_file");
        grouped.swap_bytes = stat.get("total_swap");
        grouped.unevictable_bytes = stat.get("total_unevictable");
        return stat.get("total_rss");
    }
    let (total, swap) = (number("memory.current"), number("memory.swap.current"));
    grouped.total_bytes = total;
    grouped.total_and_swap_bytes = total.zip(swap).map(|(total, swap)| total + swap);
    grouped.cache_bytes = stat.get("file");
    grouped.mapped_bytes = stat.get("file_mapped");
    grouped.swap_bytes = swap;
    grouped.unevictable_bytes = stat.get("unevictable");
    stat.get("anon")
}

/// The I/O statistics of each block device.
fn transfers(cgroup: &impl Files) -> Vec<Transfers> {
    let mut found = Disks::new();
    let Some(stat) = cgroup.text("io.stat") else {
        // `bfq` covers only its own devices. `throttle` covers all, but since Linux 6.10 only those with limits.
        for owner in ["throttle", "bfq"] {
            let lines = |what: &str| cgroup.text(&format!("blkio.{owner}.{what}_recursive"));
            let (bytes, requests) = (lines("io_service_bytes"), lines("io_serviced"));
            count(&mut found, bytes, |disk| &mut disk.bytes);
            count(&mut found, requests, |disk| &mut disk.requests);
        }
        return found.into_values().collect();
    };
    for line in stat.lines() {
        let (disk, fields) = line.split_once(' ').unwrap_or((line, ""));
        let Some(disk) = device_entry(&mut found, disk) else {
            continue;
        };
        let number = |name: &str| {
            let mut fields = fields.split(' ');
            let field = fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            field.and_then(|count| count.parse().ok()).unwrap_or(0)
        };
        disk.bytes = ["rbytes", "wbytes", "dbytes"].map(number);
        disk.requests = ["rios", "wios", "dios"].map(number);
    }
    found.into_values().collect()
}

/// By major and minor number.
type Disks = BTreeMap<(u64, u64), Transfers>;

/// Parses a v1 file with lines such as `8:0 Read 4096`.
fn count(found: &mut Disks, file: Option<String>, of: fn(&mut Transfers) -> &mut [u64; 3]) {
    for line in file.unwrap_or_default().lines() {
        let mut words = line.split(' ');
        let disk = words.next().and_then(|disk| device_entry(found, disk));
        let at = match words.next() {
            Some("Read") => 0,
            Some("Write") => 1,
            Some("Discard") => 2,
            Some(_) | None => continue,
        };
        let count = words.next().and_then(|count| count.parse().ok());
        if let Some((disk, count)) = disk.zip(count) {
            of(disk)[at] = count;
        }
    }
}

/// The entry for a device number such as `8:0`.
fn device_entry<'a>(found: &'a mut Disks, disk: &str) -> Option<&'a mut Transfers> {
    let (major, minor) = disk.split_once(':')?;
    let disk = (major.parse().ok()?, minor.parse().ok()?);
    let none = Transfers {
        disk,
        ..Transfers::default()
    };
    Some(found.entry(disk).or_insert(none))
}

/// The PSI `some` total in seconds. It needs cgroups v2 and a kernel with PSI.
fn stalled(cgroup: &impl Files, name: &str) -> Option<f64> {
    let text = cgroup.text(name)?;
    let some = text.lines().find_map(|line| line.strip_prefix("some "))?;
    let total = some
        .split(' ')
        .find_map(|field| field.strip_prefix("total="))?;
    Some(total.parse::<f64>().ok()? / 1e6)
}

/// A source of cgroup files: the directory, or the copies that the keeper took at the task's exit.
trait Files {
    fn text(&self, name: &str) -> Option<String>;
}

impl Files for PathBuf {
    fn text(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.join(name)).ok()
    }
}

impl Files for Account {
    fn text(&self, name: &str) -> Option<String> {
        debug_assert!(ACCOUNTED.contains(&name), "{name} is not in ACCOUNTED");
        let found = self.files.iter().find(|(file, _)| file == name);
        found.map(|(_, text)| text.clone())
    }
}

/// A flat keyed cgroup file.
struct Table(String);

impl Table {
    fn read(cgroup: &impl Files, name: &str) -> Option<Table> {
        cgroup.text(name).map(Table)
    }

    fn get(&self, name: &str) -> Option<u64> {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
        self.0.lines().find_map(value)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use shoal_keeper::protocol::Spent;

    use super::*;

    /// A reader for a fake hierarchy in a temporary directory.
    fn reader(root: &Path, kind: &str, words: &str) -> StatsReader {
        let table = format!("1 1 0:1 / {} rw - {kind} x rw,{words}", root.display());
        StatsReader {
            mounted: cgroups::hierarchies(&table),
        }
    }

    fn group(root: &Path, files: &[(&str, &str)]) {
        let cgroup = root.join("shoal/1");
        fs::create_dir_all(&cgroup).unwrap();
        for (name, text) in files {
            fs::write(cgroup.join(name), text).unwrap();
        }
    }

    fn disk(disk: (u64, u64), bytes: [u64; 3], requests: [u64; 3]) -> Transfers {
        Transfers {
            disk,
            bytes,
            requests,
        }
    }

    #[test]
    fn final_usage_combines_rusage_and_cgroups() {
        let spent = Spent {
            user: Duration::from_millis(3),
            peak_bytes: 7,
            read_bytes: 9000,
            ..Spent::default()
        };
        let mut account = Account {
            spent,
            files: Vec::new(),
        };
        let alone = Used {
            user: spent.user,
            peak_bytes: 7,
            read_bytes: 9000,
            ..Used::default()
        };
        assert_eq!(used(&account), alone);
        let files = [
            ("cpu.max", "50000 100000\n"),
            (
                "cpu.stat",
                "user_usec 2000000\nsystem_usec 0\nthrottled_usec 500000\n",
            ),
            ("memory.peak", "4096\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=512\n8:16 wbytes=512\n"),
            ("io.pressure", "some avg10=0.00 total=1500000\n"),
        ];
        account.files = files.map(|(name, text)| (name.into(), text.into())).into();
        let grouped = Used {
            user: Duration::from_secs(2),
            peak_bytes: 4096,
            written_bytes: 1024,
            throttled: Some(Duration::from_millis(500)),
            io_stalled: Some(Duration::from_millis(1500)),
            ..alone
        };
        assert_eq!(used(&account), grouped);
    }

    #[test]
    fn version_1_is_read() {
        let root = tempfile::tempdir().unwrap();
        let files = [
            ("cpuacct.stat", "user 150\nsystem 50\n"),
            ("cpu.cfs_quota_us", "50000\n"),
            ("cpu.cfs_period_us", "100000\n"),
            (
                "cpu.stat",
                "nr_periods 9\nnr_throttled 3\nthrottled_time 500000000\n",
            ),
            ("memory.usage_in_bytes", "4096\n"),
            (
                "memory.stat",
                "cache 1\nrss 1\ntotal_cache 7\ntotal_rss 8\ntotal_rss_huge 9\n",
            ),
            (
                "blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 1\n8:16 Read 9\n8:16 Total 9\nTotal 10\n",
            ),
            (
                "blkio.bfq.io_service_bytes_recursive",
                "8:0 Read 4096\n8:0 Write 512\n8:0 Total 4608\nTotal 4608\n",
            ),
            (
                "blkio.bfq.io_serviced_recursive",
                "8:0 Read 2\n8:0 Write 1\nTotal 3\n",
            ),
        ];
        group(root.path(), &files);
        let reader = reader(root.path(), "cgroup", "cpu,cpuacct,memory,blkio");
        let reading = reader
            .read_groups("3:cpu,cpuacct,memory,blkio:/shoal/1\n")
            .unwrap();
        assert_eq!(reading.seconds, Some((1.5, 0.5)));
        assert_eq!(reading.resident_bytes, Some(8));
        let grouped = Grouped {
            cpus_limit: Some(0.5),
            periods: Some(9),
            throttled: Some(3),
            throttled_seconds: Some(0.5),
            total_bytes: Some(4096),
            cache_bytes: Some(7),
            ..Grouped::default()
        };
        assert_eq!(reading.grouped, grouped);
        let disks = [
            disk((8, 0), [4096, 512, 0], [2, 1, 0]),
            disk((8, 16), [9, 0, 0], [0; 3]),
        ];
        assert_eq!(reading.transfers, disks);
        // The agent's own cgroup is not a task's.
        assert_eq!(reader.read_groups("3:cpu,cpuacct,memory,blkio:/\n"), None);
    }

    #[test]
    fn version_2_is_read() {
        let root = tempfile::tempdir().unwrap();
        let files = [
            ("cpu.max", "max 100000\n"),
            (
                "cpu.stat",
                "usage_usec 9\nuser_usec 2000000\nsystem_usec 500000\nnr_periods 0\n",
            ),
            ("memory.current", "4096\n"),
            ("memory.swap.current", "1\n"),
            ("memory.stat", "anon 8\nfile 7\nfile_mapped 6\n"),
            (
                "io.stat",
                "254:0 rbytes=4096 wbytes=512 rios=2 wios=1 dbytes=7 dios=3\n",
            ),
            (
                "memory.pressure",
                "some avg10=0.00 avg60=0.00 avg300=0.00 total=1500000\n\
                 full avg10=0.00 avg60=0.00 avg300=0.00 total=7\n",
            ),
        ];
        group(root.path(), &files);
        let reader = reader(root.path(), "cgroup2", "x");
        let reading = reader.read_groups("0::/shoal/1\n").unwrap();
        assert_eq!(reading.seconds, Some((2.0, 0.5)));
        assert_eq!(reading.resident_bytes, Some(8));
        let grouped = Grouped {
            total_bytes: Some(4096),
            total_and_swap_bytes: Some(4097),
            cache_bytes: Some(7),
            mapped_bytes: Some(6),
            memory_stalled_seconds: Some(1.5),
            swap_bytes: Some(1),
            ..Grouped::default()
        };
        assert_eq!(reading.grouped, grouped);
        let disks = [disk((254, 0), [4096, 512, 7], [2, 1, 3])];
        assert_eq!(reading.transfers, disks);
    }
}
