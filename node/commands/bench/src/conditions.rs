//! Under which conditions a figure was measured: the machine, its load, the build.

use std::fmt;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// What a figure holds for.
#[derive(Clone, Debug)]
pub struct Conditions {
    cores: usize,
    /// What one core really does, in steps of its clock: shared machines are often slower than they say.
    gigahertz: f64,
    kernel: String,
    load_before: String,
    load_after: String,
    /// The time of all cores until the measurement; then that of the measurement.
    ticks: Ticks,
    setup: Vec<String>,
}

impl Conditions {
    /// Looks at the machine before a measurement.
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

    /// Looks again after it, and says what was measured on what.
    #[must_use]
    pub fn after(mut self, setup: &[String]) -> Conditions {
        self.load_after = load();
        self.ticks = Ticks::since_boot().since(self.ticks);
        self.setup = setup.to_vec();
        self
    }

    /// As a document.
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
    /// In which the host of a virtual machine ran others, though this one had work.
    steal: u64,
}

impl Ticks {
    fn since_boot() -> Ticks {
        Ticks::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    fn parse(stat: &str) -> Ticks {
        // What follows the eighth number is part of the first two.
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

/// The clock at which one core works at the moment: the best of a few short turns of steps that wait for each
/// other, each a multiplication and an exclusive or, which take four of its cycles on any processor of today; of
/// sums the compiler would make fewer steps.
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

/// How this program was built, as far as it matters to figures.
fn build() -> &'static str {
    match cfg!(debug_assertions) {
        true => "assertions on",
        false => "optimised",
    }
}

/// The load over the last minute: how many processes wanted a core.
fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let first = text.split_whitespace().next();
    first.map_or_else(|| "unknown".to_owned(), str::to_owned)
}

/// In milliseconds.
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
