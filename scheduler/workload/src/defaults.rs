//! The defaults of the native format. Compiling applies them, and export omits them.

use crate::model::{Cpus, Duration, Size};

/// `cpus`.
pub const CPUS: Cpus = Cpus(0.1);
/// `memory`.
pub const MEMORY: Size = Size(128.0);
/// The `disk` of a job, as in Chronos.
pub const JOB_DISK: Size = Size(256.0);

/// The `mode` of a file in a volume.
pub const FILE_MODE: u32 = 0o644;
/// The `slots` of a lane.
pub const LANE_SLOTS: u32 = 1;
/// The `timeout` of a lane.
pub const LANE_TIMEOUT: Duration = Duration(600_000);

/// The `interval` of a check.
pub const CHECK_INTERVAL: Duration = Duration(5_000);
/// The newest snapshots that stay without `snapshots.keep`.
pub const SNAPSHOTS_KEPT: u32 = 3;
/// `health.grace`.
pub const HEALTH_GRACE: Duration = Duration(60_000);
/// `health.failures`.
pub const HEALTH_FAILURES: u32 = 3;

/// `update.watch`, if failures are counted.
pub const UPDATE_WATCH: std::time::Duration = std::time::Duration::from_secs(5);
/// `update.watch` with `max_error_rate`.
pub const ERROR_RATE_WATCH: std::time::Duration = std::time::Duration::from_secs(30);
/// The `role` of a service with persistent volumes, because resources cannot be reserved for `*`.
pub const VOLUME_ROLE: &str = "marathon";
/// The label of a service that never has a second instance.
pub const SINGLE_INSTANCE: &str = "MARATHON_SINGLE_INSTANCE_APP";
/// A schedule of zero runs.
pub const MANUAL_SCHEDULE: &str = "R0//P1D";
/// The variable and the value by which an app asks for no network.
pub const NO_NETWORK: (&str, &str) = ("CONTAINER_ISOLATION", "network/none");

/// Pods and readiness checks need a timeout that is shorter than the interval.
pub fn check_timeout(interval: Duration) -> Duration {
    Duration((interval.0.saturating_mul(4) / 5).min(20_000))
}

/// The `delay` of a check.
pub fn check_delay(interval: Duration) -> Duration {
    interval.min(Duration(1_000))
}

/// The variable that holds the number of a port.
pub fn port_variable(name: &str) -> String {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("PORT_{}", name.to_ascii_uppercase())
}

/// The name of the volume at a path: `/var/lib/db` gives `var-lib-db`.
pub fn volume_name(path: &str) -> String {
    let words = path.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}
