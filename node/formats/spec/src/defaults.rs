//! The defaults of the native format. Translation applies them, and export omits them.

use crate::model::{Cpus, Duration, Size};

pub(crate) const CPUS: Cpus = Cpus(0.1);
pub(crate) const MEMORY: Size = Size(128.0);
/// Chronos' default, because a job cannot ask for no disk.
pub(crate) const JOB_DISK: Size = Size(256.0);

pub(crate) const LANE_SLOTS: u32 = 1;
pub(crate) const LANE_TIMEOUT: Duration = Duration(600_000);

pub(crate) const CHECK_INTERVAL: Duration = Duration(5_000);
pub(crate) const HEALTH_GRACE: Duration = Duration(60_000);
pub(crate) const HEALTH_FAILURES: u32 = 3;

/// A schedule of zero runs.
pub(crate) const MANUAL_SCHEDULE: &str = "R0//P1D";
/// The variable and the value by which an app asks for no network.
pub(crate) const NO_NETWORK: (&str, &str) = ("CONTAINER_ISOLATION", "network/none");

/// Pods and readiness checks need a timeout that is shorter than the interval.
pub(crate) fn check_timeout(interval: Duration) -> Duration {
    Duration((interval.0.saturating_mul(4) / 5).min(20_000))
}

pub(crate) fn check_delay(interval: Duration) -> Duration {
    interval.min(Duration(1_000))
}

/// The variable that holds the number of a port.
pub(crate) fn port_variable(name: &str) -> String {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("PORT_{}", name.to_ascii_uppercase())
}

/// The name of the volume at a path: `/var/lib/db` gives `var-lib-db`.
pub(crate) fn volume_name(path: &str) -> String {
    let words = path.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}
