//! Detects which disks support cgroup I/O weights, and which files set them.
//!
//! CFQ is not supported: Linux removed it in 5.0, and an agent needs 5.3.

use std::fs;
use std::path::Path;

use super::Hierarchy;

/// Where the kernel lists disks.
pub const DISKS: &str = "/sys/block";

/// A mechanism that shares a disk by weight. Source: the kernel's documentation of BFQ and of the
/// `io` controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// The BFQ I/O scheduler.
    Bfq,
    /// The `io.cost` controller; cgroup v2 only.
    Cost,
}

impl Sharing {
    /// All variants.
    pub const ALL: [Sharing; 2] = [Sharing::Bfq, Sharing::Cost];

    /// The mechanisms that at least one disk of this machine uses.
    ///
    /// # Errors
    /// No disk supports weights.
    pub fn in_use(mounted: &[Hierarchy]) -> Result<Vec<Sharing>, String> {
        let mut ways = Sharing::ALL.to_vec();
        ways.retain(|way| !way.disks(mounted, Path::new(DISKS)).is_empty());
        match ways.is_empty() {
            true => Err(format!(
                "no disk on this machine supports I/O weights: none uses the bfq scheduler \
                 ({DISKS}/DISK/queue/scheduler), and none is enabled in io.cost.qos of the root \
                 cgroup"
            )),
            false => Ok(ways),
        }
    }

    /// The sorted names of the disks in `folder` that use this mechanism.
    pub fn disks(self, mounted: &[Hierarchy], folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let shared = entries.filter(|disk| {
            let read = |file: &str| fs::read_to_string(disk.path().join(file)).unwrap_or_default();
            match self {
                Sharing::Bfq => read("queue/scheduler").contains("[bfq]"),
                Sharing::Cost => has_costs(mounted, read("dev").trim()),
            }
        });
        let names = shared.filter_map(|disk| disk.file_name().into_string().ok());
        let mut names: Vec<String> = names.collect();
        names.sort_unstable();
        names
    }

    /// The name of a cgroup's weight file, and the maximum weight. The minimum is 1, and the
    /// default 100.
    pub fn weight(self, unified: bool) -> (&'static str, u64) {
        match (self, unified) {
            (Sharing::Bfq, false) => ("blkio.bfq.weight", 1000),
            (Sharing::Bfq, true) => ("io.bfq.weight", 1000),
            (Sharing::Cost, _) => ("io.weight", 10_000),
        }
    }
}

/// Why the kernel reports no I/O statistics per cgroup, if it does not. Since Linux 6.10, cgroup v1
/// reports them only for disks that use BFQ or have limits.
pub fn uncounted(mounted: &[Hierarchy]) -> Option<&'static str> {
    let old = mounted.iter().find(|mount| mount.has("blkio"))?;
    let release = rustix::system::uname();
    let told = fs::read_to_string(old.place.join("blkio.throttle.io_service_bytes_recursive"));
    let has_scheduler = !Sharing::Bfq.disks(mounted, Path::new(DISKS)).is_empty();
    let counts = has_scheduler
        || counts_always(&release.release().to_string_lossy())
        || names_disk(&told.unwrap_or_default());
    (!counts).then_some(
        "with cgroups v1, this kernel reports I/O only for disks that use the bfq scheduler \
         (/sys/block/DISK/queue/scheduler), and no disk does",
    )
}

/// Whether this kernel release reports I/O statistics for all disks.
fn counts_always(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    let mut number = || numbers.next().and_then(|text| text.parse::<u32>().ok());
    (number(), number()) < (Some(6), Some(10))
}

/// Whether a statistics file has a line for a disk, such as `8:0 Read 4096`.
fn names_disk(told: &str) -> bool {
    told.lines().any(|line| line.contains(':'))
}

/// Whether the root cgroup enables `io.cost` for the disk with this device number.
fn has_costs(mounted: &[Hierarchy], number: &str) -> bool {
    let mut mounts = mounted.iter().filter(|mount| mount.unified);
    mounts.any(|mount| {
        let disks = fs::read_to_string(mount.place.join("io.cost.qos")).unwrap_or_default();
        disks.lines().any(|line| {
            let mut words = line.split(' ');
            words.next() == Some(number) && words.any(|word| word == "enable=1")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::hierarchies;
    use super::*;

    #[test]
    fn since_linux_6_10_little_is_counted() {
        for (release, counts) in [
            ("5.10.0-28-amd64", true),
            ("6.9.12", true),
            ("6.10", false),
            ("6.18.44-x", false),
            ("7.0.1", false),
        ] {
            assert_eq!(counts_always(release), counts, "{release}");
        }
        assert!(names_disk("8:0 Read 4096\nTotal 4096\n") && !names_disk("Total 0\n"));
        // cgroup v2 always reports I/O.
        assert_eq!(
            uncounted(&hierarchies("1 1 0:1 / /g rw - cgroup2 x rw")),
            None
        );
    }

    #[test]
    fn disks_are_told_by_what_shares_them() {
        let folder = tempfile::tempdir().unwrap();
        for (disk, number, scheduler) in [
            ("sda", "8:0", "mq-deadline [bfq] none"),
            ("sdb", "8:16", "[mq-deadline] bfq none"),
            ("sdc", "8:32", "[none] bfq"),
        ] {
            let disk = folder.path().join(disk);
            fs::create_dir_all(disk.join("queue")).unwrap();
            fs::write(disk.join("dev"), format!("{number}\n")).unwrap();
            fs::write(disk.join("queue/scheduler"), format!("{scheduler}\n")).unwrap();
        }
        let groups = tempfile::tempdir().unwrap();
        let costs = "8:16 enable=1 ctrl=auto rpct=95.00\n8:32 enable=0 ctrl=auto rpct=0.00\n";
        fs::write(groups.path().join("io.cost.qos"), costs).unwrap();
        let mounted = |kind: &str| {
            let place = groups.path().display();
            hierarchies(&format!("1 1 0:1 / {place} rw - {kind} x rw,blkio"))
        };
        let (old, new) = (mounted("cgroup"), mounted("cgroup2"));
        assert_eq!(Sharing::Bfq.disks(&old, folder.path()), ["sda"]);
        assert_eq!(Sharing::Cost.disks(&new, folder.path()), ["sdb"]);
        assert!(Sharing::Cost.disks(&old, folder.path()).is_empty());
        assert!(Sharing::Bfq.disks(&old, Path::new("/nowhere")).is_empty());
    }
}
