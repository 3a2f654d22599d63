//! A history through restarts, power cuts, wrong clocks and a full disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use shoal_api::ServiceId;
use shoal_v1::usage_history::{AgentHistory, Series};
use tempfile::TempDir;

use crate::filesystems::Filesystem;
use crate::{Clock, History, Host, Process, Reading, Window, add_agent, limits};

/// A midnight.
const START: i64 = 20_000 * DAY;
const DAY: i64 = 86_400;
const MINUTES_A_DAY: u32 = 1440;

/// A machine whose counters grow steadily. Each service has one task, which keeps a quarter of a CPU busy.
struct Machine {
    directory: PathBuf,
    history: History,
    clock: Clock,
    services: Vec<ServiceId>,
    load: f64,
}

impl Machine {
    fn temporary() -> (TempDir, Machine) {
        let directory = tempfile::tempdir().unwrap();
        let machine = Machine::new(&directory.path().join("usage"), 2);
        (directory, machine)
    }

    fn new(directory: &Path, services: usize) -> Machine {
        let service = |at| ServiceId::new(&format!("/shop/service-{at}")).unwrap();
        let mut machine = Machine {
            directory: directory.to_owned(),
            history: History::new(directory.to_owned()),
            clock: Clock {
                boot: 1,
                uptime: Duration::ZERO,
                time: START,
            },
            services: (0..services).map(service).collect(),
            load: 1.0,
        };
        machine.pass(0);
        machine
    }

    fn reading(&self) -> Reading {
        let seconds = self.clock.uptime.as_secs();
        let filesystem = |mountpoint: &str| Filesystem {
            mountpoint: mountpoint.to_owned(),
            size_bytes: 100 << 30,
            available_bytes: 25 << 30,
            inodes: 1000,
            inodes_free: 900,
        };
        let host = Host {
            cpus: 4,
            cpu_seconds: [0.25, 0.25, 1.0, 0.5, 2.0].map(|it| it * seconds as f64),
            load: [self.load; 3],
            memory_bytes: [8 << 30, 6 << 30, 1 << 30, 1 << 29],
            stalled_seconds: [Some(seconds as f64 / 10.0), Some(0.0), None],
            filesystems: vec![filesystem("/"), filesystem("/srv")],
            disks: [("sda".to_owned(), [seconds * 100_000, seconds * 200_000, 0])].into(),
            interfaces: [("eth0".to_owned(), [seconds * 30_000, seconds * 40_000])].into(),
            sensors: [("cpu".to_owned(), 51.5)].into(),
        };
        let process = |service: &ServiceId| Process {
            service: service.clone(),
            cpu_seconds: seconds as f64 / 4.0,
            memory_bytes: 300 << 20,
        };
        let processes = Some((1..).zip(self.services.iter().map(process)).collect());
        Reading {
            clock: self.clock,
            host,
            processes,
        }
    }

    fn pass(&mut self, seconds: u32) {
        self.clock.uptime += Duration::from_secs(seconds.into());
        self.clock.time += i64::from(seconds);
        self.history.record(self.reading());
    }

    fn run(&mut self, minutes: u32) {
        (0..minutes).for_each(|_| self.pass(60));
    }

    /// Cuts the power, and boots with this time on the clock.
    fn reboot(&mut self, time: i64) {
        self.clock = Clock {
            boot: self.clock.boot + 1,
            uptime: Duration::ZERO,
            time,
        };
        self.history = History::new(self.directory.clone());
        self.pass(0);
    }

    fn window(&self, since: i64, points: u32) -> Window {
        Window::parse(
            Some(&format!("since={since}&points={points}")),
            self.clock.time,
        )
        .unwrap()
    }

    fn last_hour(&self) -> AgentHistory {
        self.history.of_agent("a1", self.window(3600, 60))
    }

    /// The recorded parts of the last day: from how many minutes ago, for how many minutes, and with which load.
    fn recorded(&self) -> Vec<(usize, usize, f64)> {
        let load = self
            .history
            .of_agent("a1", self.window(DAY, 1440))
            .host
            .load;
        let mut ago = load.len() - 1;
        let parts = load.chunk_by(|one, next| one == next).filter_map(|part| {
            let start = ago;
            ago = ago.saturating_sub(part.len());
            Some((start, part.len(), part[0]?))
        });
        parts.collect()
    }
}

fn values(series: &Series) -> Vec<f64> {
    series.iter().flatten().copied().collect()
}

fn shell(directory: &Path, script: &str) -> String {
    let mut command = Command::new("sh");
    let output = command
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Whether this test can mount file systems now.
fn can_mount() -> bool {
    if !rustix::process::geteuid().is_root() {
        shoal_testkit::skip("needs root");
        return false;
    }
    shoal_testkit::require_tool("mkfs.ext4") && shoal_testkit::in_own_mount_namespace()
}

#[test]
fn a_step_has_the_means_of_counters_and_the_peaks_of_levels() {
    let (_directory, mut machine) = Machine::temporary();
    machine.run(12);
    machine.load = 7.5;
    machine.pass(20);
    machine.load = 1.0;
    machine.pass(40);
    let found = machine.history.of_agent("a1", machine.window(1200, 2));
    assert_eq!(found.times, [START - 600, START, START + 600]);
    let host = &found.host;
    assert_eq!(host.load, [None, Some(1.0), Some(7.5)]);
    let expected = [
        (&host.cpus, 0.5),
        (&host.memory_bytes, 2_147_483_648.0),
        (&host.swap_bytes, 536_870_912.0),
        (&host.cpu_pressure, 0.1),
        (&host.read_bytes_per_second, 100_000.0),
        (&host.written_bytes_per_second, 200_000.0),
        (&host.received_bytes_per_second, 30_000.0),
        (&host.transmitted_bytes_per_second, 40_000.0),
        (&host.celsius, 51.5),
        (&found.filesystems[1].used, 0.75),
        (&found.filesystems[1].inodes_used, 0.1),
    ];
    for (series, value) in expected {
        assert_eq!(*series, [None, Some(value), Some(value)]);
    }
    assert_eq!(host.io_pressure, [None; 3]);
    assert_eq!(
        (found.services[0].cpus, found.services[0].memory_bytes),
        (0.25, 300 << 20)
    );
}

#[test]
fn the_history_of_a_service_sums_its_agents() {
    let ((_one, mut first), (_other, mut second)) = (Machine::temporary(), Machine::temporary());
    first.run(2);
    first.services.clear();
    first.run(1);
    // Its clock does not matter.
    second.clock.time -= DAY;
    second.run(3);
    let (window, id) = (first.window(240, 4), "/shop/service-1");
    let mut sum = window.empty(id);
    add_agent(&mut sum, "a2", &second.history.of_service("a2", id, window));
    add_agent(&mut sum, "a1", &first.history.of_service("a1", id, window));
    add_agent(
        &mut sum,
        "a3",
        &first.history.of_service("a3", "/other", window),
    );
    assert_eq!(sum.agents, ["a1", "a2"]);
    assert_eq!(sum.cpus, [None, Some(0.5), Some(0.5), Some(0.25), None]);
    assert_eq!(values(&sum.tasks), [2.0, 2.0, 1.0]);
}

#[test]
fn a_restart_loses_nothing_and_counts_no_cpu_time_twice() {
    let (_directory, mut machine) = Machine::temporary();
    machine.run(13);
    machine.history.flush();
    machine.history = History::new(machine.directory.clone());
    machine.pass(0);
    machine.run(2);
    assert_eq!(machine.recorded(), [(15, 15, 1.0)]);
    assert_eq!(machine.last_hour().services[0].cpus, 0.25);
}

#[test]
fn damage_loses_only_the_batch_that_it_touches() {
    let (_directory, mut machine) = Machine::temporary();
    let file = machine.directory.join("00000000.usage");
    let ends = [(); 3].map(|()| {
        machine.run(10);
        History::bytes_in(&machine.directory) as usize
    });
    let whole = fs::read(&file).unwrap();
    let mut after = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        machine.clock.boot = 1;
        machine.reboot(START + 2400);
        machine.run(10);
        machine.recorded()
    };
    for cut in (ends[1]..ends[1] + 14).chain([ends[2] - 100, ends[2] - 1]) {
        assert_eq!(after(&whole[..cut]), [(50, 20, 1.0), (10, 10, 1.0)]);
        let zeros = [&whole[..cut], &[0; 4096]].concat();
        assert_eq!(after(&zeros), [(50, 20, 1.0), (10, 10, 1.0)]);
    }
    for at in (ends[0]..ends[0] + 14).chain([ends[1] - 1]) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        assert_eq!(
            after(&flipped),
            [(50, 10, 1.0), (30, 10, 1.0), (10, 10, 1.0)]
        );
    }
}

#[test]
fn a_clock_that_jumps_neither_removes_nor_reorders_samples() {
    for jump in [-400 * DAY, -600, 3600, 4000 * DAY] {
        let (_directory, mut machine) = Machine::temporary();
        machine.run(25);
        (machine.clock.time, machine.load) = (machine.clock.time + jump, 2.0);
        machine.run(25);
        assert_eq!(machine.recorded(), [(50, 25, 1.0), (25, 25, 2.0)]);
        machine.clock.time -= jump;
        machine.run(10);
        machine.reboot(START + 4200);
        assert_eq!(machine.recorded(), [(70, 25, 1.0), (45, 35, 2.0)]);
    }
}

#[test]
fn a_boot_whose_clock_was_never_right_lies_between_its_neighbours() {
    for (wrong, ago) in [(0, 100), (START + 900 * DAY, 60)] {
        let (_directory, mut machine) = Machine::temporary();
        machine.run(20);
        machine.reboot(wrong);
        machine.load = 2.0;
        machine.run(30);
        machine.reboot(START + 5400);
        machine.load = 3.0;
        machine.run(10);
        machine.reboot(START + 7200);
        assert_eq!(
            machine.recorded(),
            [(120, 20, 1.0), (ago, 30, 2.0), (30, 10, 3.0)]
        );
    }
}

#[test]
fn a_week_is_kept_through_reboots_and_older_files_are_removed() {
    let (_directory, mut machine) = Machine::temporary();
    for _ in 0..19 {
        machine.run(MINUTES_A_DAY / 2);
        machine.reboot(machine.clock.time);
    }
    let week = machine.history.of_agent("a1", machine.window(7 * DAY, 168));
    assert_eq!(values(&week.host.cpus), [0.5; 168]);
    assert_eq!(
        fs::read_dir(&machine.directory).unwrap().count(),
        limits::FILES
    );
    assert!(History::bytes_in(&machine.directory) < 1_500_000);
}

#[test]
fn the_services_are_bounded_and_a_day_of_the_most_fits_into_a_file() {
    let (_directory, mut machine) = Machine::temporary();
    let long = |at| ServiceId::new(&format!("/{at:0>199}")).unwrap();
    machine.services = (0..limits::SERVICES + 50).map(long).collect();
    machine.run(10);
    assert!(History::bytes_in(&machine.directory) * 144 < limits::FILE_BYTES as u64);
    assert_eq!(machine.last_hour().services.len(), limits::SERVICES);
}

#[test]
fn unwritten_samples_are_bounded_and_the_newest_stay() {
    let (_directory, mut machine) = Machine::temporary();
    fs::write(&machine.directory, "not a directory").unwrap();
    let long = |at| ServiceId::new(&format!("/{at:0>199}")).unwrap();
    machine.services = (0..limits::SERVICES).map(long).collect();
    machine.run(300);
    fs::remove_file(&machine.directory).unwrap();
    machine.history.flush();
    assert!(History::bytes_in(&machine.directory) <= limits::UNWRITTEN_BYTES as u64);
    let [(ago, minutes, _)] = machine.recorded()[..] else {
        panic!("the samples have a gap");
    };
    assert!(ago == minutes && (200..300).contains(&minutes), "{minutes}");
}

#[test]
fn samples_wait_in_memory_until_a_full_disk_has_room() {
    if !can_mount() {
        return;
    }
    let root = tempfile::tempdir().unwrap();
    shell(
        root.path(),
        "mkdir disk; mount -t tmpfs -o size=256k tmpfs disk",
    );
    let mut machine = Machine::new(&root.path().join("disk/usage"), 2);
    machine.run(10);
    shell(root.path(), "! cat /dev/zero > disk/filler");
    machine.run(600);
    assert!(History::bytes_in(&machine.directory) <= 4096);
    assert_eq!(machine.recorded(), [(610, 610, 1.0)]);
    shell(root.path(), "rm disk/filler");
    machine.run(10);
    machine.reboot(machine.clock.time);
    assert_eq!(machine.recorded(), [(620, 620, 1.0)]);
    shell(root.path(), "umount disk");
}

#[test]
fn a_day_writes_less_than_ten_megabytes_to_the_device() {
    if !can_mount() {
        return;
    }
    let root = tempfile::tempdir().unwrap();
    let format = "mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 image";
    shell(
        root.path(),
        &format!("truncate -s 64M image; {format}; mkdir disk; mount -o loop image disk"),
    );
    let disk = fs::File::open(root.path().join("disk")).unwrap();
    let device = rustix::fs::fstat(&disk).unwrap().st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let written = || {
        // In real time, the kernel writes metadata back between two batches.
        rustix::fs::syncfs(&disk).unwrap();
        let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).unwrap();
        stat.split_whitespace()
            .nth(6)
            .unwrap()
            .parse::<u64>()
            .unwrap()
            * 512
    };
    let mut machine = Machine::new(&root.path().join("disk/usage"), 20);
    let before = written();
    let mut bytes = 0;
    for _ in 0..MINUTES_A_DAY {
        // Requests take further readings.
        (0..3).for_each(|_| machine.pass(20));
        bytes = written() - before;
    }
    let stored = History::bytes_in(&machine.directory);
    assert!(
        0 < stored && stored < bytes && bytes < 10_000_000,
        "{stored} stored, {bytes} written"
    );
    drop(disk);
    shell(root.path(), "umount disk");
}
