//! The unit that buffers store: some lines of one log file, or one scrape of the metrics.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use shoal_host::{clock, entropy};

use crate::limits;

/// Label values by name.
pub type Labels = BTreeMap<String, String>;

/// Lines that share their labels and their time.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Record {
    #[prost(message, required, tag = "1")]
    pub time: Time,
    #[prost(btree_map = "string, string", tag = "2")]
    pub labels: Labels,
    /// Log lines, or samples in Prometheus' text format.
    #[prost(string, repeated, tag = "3")]
    pub lines: Vec<String>,
}

impl Record {
    /// The value of a label, or an empty string.
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    /// The name of the service, job, lane or other task that wrote the lines.
    pub fn workload(&self) -> &str {
        let names = ["service", "job", "lane", "name"].map(|it| self.label(it));
        names.into_iter().find(|it| !it.is_empty()).unwrap_or("")
    }
}

/// A reading of both clocks, in nanoseconds.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Time {
    #[prost(int64, tag = "1")]
    pub wall: i64,
    #[prost(int64, tag = "2")]
    pub since_boot: i64,
    #[prost(fixed32, tag = "3")]
    pub boot: u32,
}

impl Time {
    pub fn now() -> Time {
        Time {
            wall: clock::calendar().as_nanos(),
            since_boot: clock::now().as_nanos().cast_signed(),
            boot: boot(),
        }
    }

    /// Applies the steps that the wall clock has made since. A machine that boots during a cut often learns the time
    /// only when its uplink returns.
    pub fn correct(&mut self, now: Time) {
        let derived = now.wall.saturating_sub(now.since_boot - self.since_boot);
        let step = u128::from(derived.abs_diff(self.wall));
        if self.boot == now.boot && step > limits::CLOCK_STEP.as_nanos() {
            self.wall = derived;
        }
    }
}

/// A hash of the kernel's boot id. Without one, each process counts as a new boot.
pub fn boot() -> u32 {
    static BOOT: OnceLock<u32> = OnceLock::new();
    *BOOT.get_or_init(|| match std::fs::read("/proc/sys/kernel/random/boot_id") {
        Ok(id) => crc32fast::hash(&id),
        Err(_) => entropy::bits() as u32,
    })
}
