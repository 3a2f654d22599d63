//! Detects this machine's resources, for agents whose configuration does not list them.

use std::io;
use std::num::NonZero;
use std::path::Path;

use shoal_api::host_ports::DYNAMIC as PORTS;
use shoal_api::{Amount, Range, Resource, Resources, Value};

/// The resources of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The number of CPUs that this process may use.
    pub cpus: u32,
    /// Main memory, in MB.
    pub mem: u64,
    /// Size of the disk where tasks would write, in MB. The free space changes with every task, so it is
    /// not used.
    pub disk: u64,
}

impl Machine {
    /// Detects the resources. `data` is a path on the disk to measure.
    ///
    /// # Errors
    /// The memory size or the disk size cannot be read.
    pub fn detect(data: &Path) -> io::Result<Machine> {
        let cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
        let existing = data
            .ancestors()
            .find(|folder| folder.exists())
            .unwrap_or(Path::new("/"));
        let disk = rustix::fs::statvfs(existing)?;
        Ok(Machine {
            cpus: u32::try_from(cpus).unwrap_or(u32::MAX),
            mem: memory(&std::fs::read_to_string("/proc/meminfo")?)?,
            disk: disk.f_blocks.saturating_mul(disk.f_frsize) >> 20,
        })
    }

    /// Like [`Machine::share`], but the first agent also gets the machine's `host_ports`.
    pub fn offer(self, at: u32, agents: u32) -> Resources {
        let mut all = self.share(at, agents);
        if at == 0 {
            let added = all.add(&shoal_api::host_ports::standard());
            added.expect("a share has no host ports");
        }
        all
    }

    /// The share of agent number `at` when `agents` agents split the machine. Some memory and disk
    /// is reserved for the system. Source of the reserved amounts: Mesos.
    pub fn share(self, at: u32, agents: u32) -> Resources {
        assert!(at < agents, "share {at} of {agents} agents");
        let kept = |total: u64, reserve: u64| match total > 2 * reserve {
            true => total - reserve,
            false => total / 2,
        };
        let part = |total: u64| i64::try_from(total / u64::from(agents)).unwrap_or(i64::MAX / 2000);
        let ports = (PORTS.end - PORTS.begin + 1) / u64::from(agents);
        let begin = PORTS.begin + u64::from(at) * ports;
        let end = if at + 1 == agents {
            PORTS.end
        } else {
            begin + ports - 1
        };
        let list = [
            (
                "cpus",
                Value::Scalar(Amount(part(u64::from(self.cpus) * 1000))),
            ),
            (
                "mem",
                Value::Scalar(Amount(part(kept(self.mem, 1024)) * 1000)),
            ),
            (
                "disk",
                Value::Scalar(Amount(part(kept(self.disk, 5 * 1024)) * 1000)),
            ),
            ("ports", Value::Ranges(vec![Range { begin, end }])),
        ];
        let list = list.into_iter();
        let list = list.map(|(name, value)| Resource::plain(name, value));
        Resources::from_list(list).expect("shares of a machine are valid resources")
    }
}

/// `MemTotal` in MB.
fn memory(meminfo: &str) -> io::Result<u64> {
    let kilobytes: Option<u64> = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse().ok());
    kilobytes
        .map(|kb| kb / 1024)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "/proc/meminfo has no MemTotal"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_do_not_overlap_and_fit() {
        let machine = Machine {
            cpus: 2,
            mem: 8192,
            disk: 100_000,
        };
        assert_eq!(
            machine.share(0, 1).to_string(),
            "cpus:2; disk:94880; mem:7168; ports:[31000-32000]"
        );
        let mut all = Resources::new();
        for at in 0..3 {
            all.add(&machine.share(at, 3)).expect("no overlap");
        }
        assert!(machine.share(0, 1).contains(&all));
    }

    #[test]
    fn the_kernel_is_understood() {
        assert_eq!(memory("MemFree: 1 kB\nMemTotal:  2048 kB\n").unwrap(), 2);
        assert!(memory("").is_err());
        assert!(Machine::detect(Path::new("/nowhere/at/all")).unwrap().mem > 0);
    }
}
