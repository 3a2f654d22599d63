//! One measurement of a host and its services, with cumulative counters.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use shoal_api::ServiceId;
use shoal_host::{clock, entropy};

use crate::host::Host;
use crate::limits;

/// The clocks of a machine at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clock {
    /// Differs between two boots.
    pub boot: u64,
    /// The monotonic time since the boot.
    pub uptime: Duration,
    /// The calendar, in seconds since 1970. It can jump.
    pub time: i64,
}

impl Clock {
    /// Reads this machine's clocks.
    pub fn now() -> Clock {
        static BOOT: LazyLock<u64> = LazyLock::new(|| {
            let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
            let digits = String::from_iter(id.chars().filter(char::is_ascii_hexdigit).take(16));
            u64::from_str_radix(&digits, 16).unwrap_or_else(|_| entropy::bits() as u64)
        });
        Clock {
            boot: *BOOT,
            uptime: clock::now().since(shoal_api::Instant::from_nanos(0)),
            time: clock::calendar().as_seconds() as i64,
        }
    }

    /// The time until the current sample ends.
    pub fn until_next_sample(&self) -> Duration {
        let phase = self.uptime.as_nanos() % limits::SAMPLE.as_nanos();
        limits::SAMPLE - Duration::from_nanos(phase as u64)
    }

    /// The calendar time of the boot.
    pub(crate) fn epoch(&self) -> i64 {
        self.time - self.uptime.as_secs() as i64
    }
}

/// The number of the sample that covers an uptime.
pub(crate) fn minute_of(uptime: Duration) -> u32 {
    (uptime.as_secs() / limits::SAMPLE.as_secs()) as u32
}

/// The usage of one task of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct Process {
    /// Its service.
    pub service: ServiceId,
    /// The CPU time since it started.
    pub cpu_seconds: f64,
    /// Its memory, without the page cache.
    pub memory_bytes: u64,
}

/// A host and its services at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// When it was taken.
    pub clock: Clock,
    /// The host.
    pub host: Host,
    /// The tasks of services, by their first process. `None` if the agent does not know which tasks run.
    pub processes: Option<BTreeMap<u32, Process>>,
}
