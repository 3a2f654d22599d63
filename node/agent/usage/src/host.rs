//! Reads a host's counters from `/proc` and `/sys`, and exports them as metrics. Source: proc(5).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use shoal_host::telemetry::metrics::{Samples, catalogue};

use crate::filesystems::{self, Filesystem};
use crate::limits;

const MODES: [&str; 5] = ["user", "system", "iowait", "steal", "idle"];
const PERIODS: [&str; 3] = ["1m", "5m", "15m"];
/// The label of each kind, and its row in `/proc/meminfo`.
const MEMORY: [(&str, &str); 4] = [
    ("total", "MemTotal:"),
    ("available", "MemAvailable:"),
    ("swap_total", "SwapTotal:"),
    ("swap_free", "SwapFree:"),
];
const RESOURCES: [&str; 3] = ["cpu", "memory", "io"];
/// The unit of `/proc/diskstats`, whatever the disk's own sector size is.
const SECTOR_BYTES: u64 = 512;

/// The state of a host at one moment. What the kernel does not report is absent or 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Host {
    pub(crate) cpus: u32,
    /// By [`MODES`].
    pub(crate) cpu_seconds: [f64; 5],
    pub(crate) load: [f64; 3],
    /// By [`MEMORY`].
    pub(crate) memory_bytes: [u64; 4],
    /// By [`RESOURCES`].
    pub(crate) stalled_seconds: [Option<f64>; 3],
    pub(crate) filesystems: Vec<Filesystem>,
    /// Bytes read, bytes written and busy milliseconds.
    pub(crate) disks: BTreeMap<String, [u64; 3]>,
    /// Bytes received and transmitted.
    pub(crate) interfaces: BTreeMap<String, [u64; 2]>,
    /// Degrees Celsius.
    pub(crate) sensors: BTreeMap<String, f64>,
}

impl Host {
    /// Measures this host. It blocks, but never on a network file system.
    pub fn read() -> Host {
        Host::below(Path::new("/"))
    }

    fn below(root: &Path) -> Host {
        let proc = |name: &str| text(&root.join("proc").join(name));
        let (stat, memory, load) = (proc("stat"), proc("meminfo"), proc("loadavg"));
        let [user, nice, system, idle, iowait, irq, softirq, steal] = row(&stat, "cpu ");
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let mut load = load.split(' ').map(|it| it.parse().unwrap_or(0.0));
        let stalled = |resource| {
            let pressure = proc(&format!("pressure/{resource}"));
            let (_, micros) = pressure.lines().next()?.split_once("total=")?;
            Some(micros.parse::<u64>().ok()? as f64 / 1e6)
        };
        let cpus = stat.lines().filter(|it| it.starts_with("cpu")).skip(1);
        Host {
            cpus: cpus.count() as u32,
            cpu_seconds: [user + nice, system + irq + softirq, iowait, steal, idle]
                .map(|it| it as f64 / ticks),
            load: PERIODS.map(|_| load.next().unwrap_or(0.0)),
            memory_bytes: MEMORY.map(|(_, name)| row::<1>(&memory, name)[0] * 1024),
            stalled_seconds: RESOURCES.map(stalled),
            filesystems: filesystems::measure(&proc("self/mountinfo")),
            disks: disks(root, &proc("diskstats")),
            interfaces: interfaces(root, &proc("net/dev")),
            sensors: sensors(root),
        }
    }

    /// Adds its metrics to a scrape.
    pub fn export(&self, samples: &mut Samples) {
        samples.add(&catalogue::HOST_CPUS, &[], self.cpus.into());
        for (mode, seconds) in MODES.iter().zip(self.cpu_seconds) {
            samples.add(&catalogue::HOST_CPU, &[mode], seconds);
        }
        for (period, load) in PERIODS.iter().zip(self.load) {
            samples.add(&catalogue::HOST_LOAD, &[period], load);
        }
        for ((kind, _), bytes) in MEMORY.iter().zip(self.memory_bytes) {
            samples.add(&catalogue::HOST_MEMORY, &[kind], bytes as f64);
        }
        for (resource, seconds) in RESOURCES.iter().zip(self.stalled_seconds) {
            if let Some(seconds) = seconds {
                samples.add(&catalogue::HOST_STALLED, &[resource], seconds);
            }
        }
        for it in &self.filesystems {
            let mut add = |metric, value: u64| samples.add(metric, &[&it.mountpoint], value as f64);
            add(&catalogue::HOST_FILESYSTEM_SIZE, it.size_bytes);
            add(&catalogue::HOST_FILESYSTEM_AVAILABLE, it.available_bytes);
            if it.inodes > 0 {
                add(&catalogue::HOST_FILESYSTEM_INODES, it.inodes);
                add(&catalogue::HOST_FILESYSTEM_INODES_FREE, it.inodes_free);
            }
        }
        for (disk, [read, written, busy_ms]) in &self.disks {
            samples.add(&catalogue::HOST_DISK_BYTES, &[disk, "read"], *read as f64);
            samples.add(
                &catalogue::HOST_DISK_BYTES,
                &[disk, "write"],
                *written as f64,
            );
            samples.add(&catalogue::HOST_DISK_BUSY, &[disk], *busy_ms as f64 / 1e3);
        }
        for (name, bytes) in &self.interfaces {
            for (direction, bytes) in ["receive", "transmit"].iter().zip(bytes) {
                samples.add(
                    &catalogue::HOST_NETWORK_BYTES,
                    &[name, direction],
                    *bytes as f64,
                );
            }
        }
        for (sensor, celsius) in &self.sensors {
            samples.add(&catalogue::HOST_TEMPERATURE, &[sensor], *celsius);
        }
    }
}

/// Empty if the file is missing. Mount points and interfaces can have names that are not UTF-8.
fn text(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn numbers<const N: usize>(text: &str) -> [u64; N] {
    let mut words = text.split_ascii_whitespace();
    std::array::from_fn(|_| words.next().and_then(|it| it.parse().ok()).unwrap_or(0))
}

/// The numbers in the line that begins with `name`.
fn row<const N: usize>(text: &str, name: &str) -> [u64; N] {
    let rest = text.lines().find_map(|it| it.strip_prefix(name));
    numbers(rest.unwrap_or_default())
}

/// Partitions, loop devices, RAID and the device mapper have no `device`, and would count requests twice.
fn disks(root: &Path, table: &str) -> BTreeMap<String, [u64; 3]> {
    let physical = table.lines().filter_map(|line| {
        let name = line.split_ascii_whitespace().nth(2)?;
        let [.., read, _, _, _, written, _, _, busy_ms] = numbers::<13>(line);
        let device = format!("sys/block/{}/device", name.replace('/', "!"));
        let counters = [read * SECTOR_BYTES, written * SECTOR_BYTES, busy_ms];
        (root.join(device).exists()).then(|| (name.to_owned(), counters))
    });
    physical.take(limits::DEVICES).collect()
}

/// The physical interfaces. A host without any, such as a container, has those of its default routes.
fn interfaces(root: &Path, table: &str) -> BTreeMap<String, [u64; 2]> {
    let select = |is_wanted: &dyn Fn(&str) -> bool| {
        let rows = table.lines().filter_map(|it| it.trim().split_once(':'));
        let rows = rows
            .filter(|(name, _)| is_wanted(name))
            .map(|(name, rest)| {
                let [received, .., transmitted] = numbers::<9>(rest);
                (name.to_owned(), [received, transmitted])
            });
        BTreeMap::from_iter(rows.take(limits::DEVICES))
    };
    let physical = select(&|name| root.join(format!("sys/class/net/{name}/device")).exists());
    if !physical.is_empty() {
        return physical;
    }
    let routes = text(&root.join("proc/net/route"));
    let defaults = routes.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        words.next().filter(|_| words.next() == Some("00000000"))
    });
    let defaults = Vec::from_iter(defaults);
    select(&|name| defaults.contains(&name))
}

/// The entries of a directory whose names have this prefix and suffix, in order.
fn entries(directory: &Path, (prefix, suffix): (&str, &str)) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    let is_wanted = |name: &str| name.starts_with(prefix) && name.ends_with(suffix);
    let wanted = all.filter(|it| it.file_name().to_str().is_some_and(is_wanted));
    let mut paths = Vec::from_iter(wanted.map(|it| it.path()));
    paths.sort();
    paths.truncate(limits::DEVICES);
    paths
}

/// Most thermal zones are also hardware monitors, so zones count only on a host without a monitor.
fn sensors(root: &Path) -> BTreeMap<String, f64> {
    let sources = [
        ("sys/class/hwmon", "hwmon", "name", ("temp", "_input")),
        ("sys/class/thermal", "thermal_zone", "type", ("temp", "")),
    ];
    let mut found = BTreeMap::new();
    for (class, prefix, name_file, inputs) in sources {
        for chip in entries(&root.join(class), (prefix, "")) {
            let name = text(&chip.join(name_file)).trim().to_owned();
            // Reading a hard disk's temperature can keep it from spinning down.
            if name == "drivetemp" {
                continue;
            }
            let inputs = entries(&chip, inputs).into_iter();
            let millis = inputs.filter_map(|it| text(&it).trim().parse::<i32>().ok());
            if let Some(celsius) = millis.max().map(|it| f64::from(it) / 1e3) {
                let highest = found.entry(name).or_insert(celsius);
                *highest = celsius.max(*highest);
            }
        }
        if !found.is_empty() {
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(files: &[(&str, &str)]) -> Host {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        Host::below(root.path())
    }

    const INTERFACES: (&str, &str) = (
        "proc/net/dev",
        "Inter-| Receive\n    lo: 1 0 0 0 0 0 0 0 1 0\n  eth0:5 0 0 0 0 0 0 0 7 0\nveth1: 2 0 0 0 0 0 0 0 3 0\n",
    );

    #[test]
    fn counters_come_from_physical_devices() {
        let found = host(&[
            (
                "proc/stat",
                "cpu  100 100 200 900 300 50 50 400 7 7\ncpu0 1\ncpu1 1\nctxt 5\n",
            ),
            ("proc/loadavg", "0.50 1.25 2.00 1/100 7\n"),
            (
                "proc/meminfo",
                "MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 3 kB\n",
            ),
            (
                "proc/pressure/io",
                "some avg10=0.00 total=1500000\nfull avg10=0.00 total=1\n",
            ),
            (
                "proc/diskstats",
                " 8 0 sda 1 0 2 0 1 0 4 0 0 30 9\n 8 1 sda1 1 0 2 0 1 0 4 0 0 30 9\n 7 0 loop0 1\n",
            ),
            ("sys/block/sda/device", ""),
            ("sys/block/loop0/size", ""),
            INTERFACES,
            ("sys/class/net/eth0/device", ""),
            ("sys/class/hwmon/hwmon0/name", "coretemp\n"),
            ("sys/class/hwmon/hwmon0/temp1_input", "41000\n"),
            ("sys/class/hwmon/hwmon0/temp2_input", "55500\n"),
            ("sys/class/hwmon/hwmon0/temp2_crit", "100000\n"),
            ("sys/class/hwmon/hwmon1/name", "coretemp\n"),
            ("sys/class/hwmon/hwmon1/temp1_input", "50000\n"),
            ("sys/class/hwmon/hwmon2/name", "drivetemp\n"),
            ("sys/class/hwmon/hwmon2/temp1_input", "30000\n"),
            ("sys/class/thermal/thermal_zone0/temp", "55500\n"),
        ]);
        let expected = Host {
            cpus: 2,
            cpu_seconds: [2.0, 3.0, 3.0, 4.0, 9.0],
            load: [0.5, 1.25, 2.0],
            memory_bytes: [8192, 3072, 0, 0],
            stalled_seconds: [None, None, Some(1.5)],
            filesystems: Vec::new(),
            disks: [("sda".to_owned(), [1024, 2048, 30])].into(),
            interfaces: [("eth0".to_owned(), [5, 7])].into(),
            sensors: [("coretemp".to_owned(), 55.5)].into(),
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn default_routes_and_thermal_zones_are_the_fallbacks() {
        let found = host(&[
            INTERFACES,
            (
                "proc/net/route",
                "Iface\tDestination\nveth1\t00000000\neth0\t0000A8C0\n",
            ),
            ("sys/class/thermal/thermal_zone0/type", "cpu-thermal\n"),
            ("sys/class/thermal/thermal_zone0/temp", "-2500\n"),
        ]);
        assert_eq!(found.interfaces, [("veth1".to_owned(), [2, 3])].into());
        assert_eq!(found.sensors, [("cpu-thermal".to_owned(), -2.5)].into());
        assert_eq!(host(&[]), Host::default());
    }
}
