//! The total resource usage in a task's terminal update.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::workload::network::Attached;

/// The usage of all of a task's processes. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Used {
    /// CPU time in user mode.
    pub user: Duration,
    /// CPU time in kernel mode.
    pub system: Duration,
    /// Peak memory usage.
    pub peak_bytes: u64,
    /// Disk reads, without page cache hits.
    pub read_bytes: u64,
    /// Disk writes.
    pub written_bytes: u64,
    /// The time throttled by its CPU quota, if it had one.
    pub throttled: Option<Duration>,
    /// CPU pressure stall time (PSI `some`), if the kernel reports it.
    pub cpu_stalled: Option<Duration>,
    /// Memory pressure stall time.
    pub memory_stalled: Option<Duration>,
    /// IO pressure stall time.
    pub io_stalled: Option<Duration>,
}

/// The details in the terminal update of a task whose usage was measured.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Measured {
    /// The command executor's details. `None` if the agent generated the update.
    pub executor: Option<Attached>,
    pub used: Used,
}
