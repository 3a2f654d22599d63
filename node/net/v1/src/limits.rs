//! The limits of this crate.

use std::time::Duration;

/// The time limit of a fault. Longer: it is refused. Ours.
pub const FAULT_DURATION: Duration = Duration::from_secs(3600);
/// The latency of a `delay` fault. Longer: it is refused. Ours.
pub const FAULT_LATENCY: Duration = Duration::from_secs(10);
/// The threads of a `cpu` fault in one task. More: it is refused. Ours.
pub const FAULT_WORKERS: u32 = 256;
