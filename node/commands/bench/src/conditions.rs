//! Records the conditions of a measurement: the machine, its load and the build.

use std::fmt;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// The conditions under which a figure was measured.
#[derive(Clone, Debug)]
pub struct Conditions {
    cores: usize,
    /// The measured clock rate of one core. Shared machines are often slower than their nominal
    /// rate.
    gigahertz: f64,
    kernel: String,
    load_before: String,
    load_after: String,
    /// The CPU time of all cores: first the total before the measurement, then the part during it.
    ticks: Ticks,
    setup: Vec<String>,
}

impl Conditions {
    /// Samples the machine before a measurement.
    pub fn before() -> Conditions {
        let uname = rustix::system::uname();
        let kernel = format!(
            "{} {}",
            uname.sysname().to_string_lossy(),
            uname.release().to_string_lossy()
        );
        Conditions {
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            gigahertz: gigahertz(),
            kernel,
            load_before: load(),
            load_after: String::new(),
            ticks: Ticks::since_boot(),
            setup: Vec::new(),
        }
    }

    /// Samples it again afterwards, and records the setup.
    #[must_use]
    pub fn after(mut self, setup: &[String]) -> Conditions {
        self.load_after = load();
        self.ticks = Ticks::since_boot().since(self.ticks);
        self.setup = setup.to_vec();
        self
    }

    /// The conditions as JSON.
    pub fn to_json(&self) -> Value {
        json!({
            "cores": self.cores,
            "core_gigahertz": (self.gigahertz * 100.0).round() / 100.0,
            "kernel": self.kernel,
            "load_before": self.load_before,
            "load_after": self.load_after,
            "steal_percent": self.ticks.steal_percent(),
            "version": env!("CARGO_PKG_VERSION"),
            "build": build(),
            "setup": self.setup,
        })
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "conditions: {} cores measured at {:.1} GHz, load {} before and {} after, {} % steal, {}, shoal {} ({})",
            self.cores,
            self.gigahertz,
            self.load_before,
            self.load_after,
            self.ticks.steal_percent(),
            self.kernel,
            env!("CARGO_PKG_VERSION"),
            build()
        )?;
        self.setup
            .iter()
            .try_for_each(|line| writeln!(f, "  {line}"))
    }
}

/// Time of all cores. Source: `proc_stat(5)`.
#[derive(Clone, Copy, Debug, Default)]
struct Ticks {
    all: u64,
    /// The time in which this virtual machine had work but its host ran others.
    steal: u64,
}

impl Ticks {
    fn since_boot() -> Ticks {
        Ticks::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    fn parse(stat: &str) -> Ticks {
        // The columns after the eighth are included in the first two.
        let numbers = stat.split_whitespace().skip(1).take(8);
        let numbers: Vec<u64> = numbers.map_while(|word| word.parse().ok()).collect();
        Ticks {
            all: numbers.iter().sum(),
            steal: numbers.get(7).copied().unwrap_or(0),
        }
    }

    fn since(self, before: Ticks) -> Ticks {
        Ticks {
            all: self.all.saturating_sub(before.all),
            steal: self.steal.saturating_sub(before.steal),
        }
    }

    fn steal_percent(self) -> u64 {
        (100 * self.steal).checked_div(self.all).unwrap_or(0)
    }
}

/// Measures the current clock rate of one core, as the best of a few short runs of dependent steps.
/// Each step is a multiplication and an XOR, which take four cycles on any current CPU. The
/// compiler would collapse a chain of additions.
fn gigahertz() -> f64 {
    const STEPS: u32 = 2_000_000;
    let turn = || {
        let started = Instant::now();
        let mut number = std::hint::black_box(1_u64);
        for _ in 0..STEPS {
            number = number.wrapping_mul(0x5851_f42d_4c95_7f2d) ^ (number >> 32);
        }
        std::hint::black_box(number);
        started.elapsed()
    };
    let best = (0..5).map(|_| turn()).min().unwrap_or_default();
    f64::from(STEPS) * 4.0 / best.as_nanos().max(1) as f64
}

/// The properties of this build that affect the figures.
fn build() -> &'static str {
    match cfg!(debug_assertions) {
        true => "assertions on",
        false => "optimised",
    }
}

/// The one-minute load average.
fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let first = text.split_whitespace().next();
    first.map_or_else(|| "unknown".to_owned(), str::to_owned)
}

/// Converts a duration to milliseconds.
pub fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_is_a_share_of_the_time_between_two_looks() {
        let before = Ticks::parse("cpu  100 0 100 700 0 0 0 100 50 0\ncpu0 1 2");
        let after = Ticks::parse("cpu  200 0 120 720 0 0 0 160 90 0\ncpu0 3 4");
        assert_eq!(after.since(before).steal_percent(), 30);
        assert_eq!(Ticks::parse("").steal_percent(), 0);
    }
}
