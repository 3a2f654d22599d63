//! What a task has used by its end, as part of its last update.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::network::Attached;

/// What all processes of a task have used together. Ours.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Used {
    /// Of a processor, in programs.
    pub user: Duration,
    /// The same, in the kernel.
    pub system: Duration,
    /// The most memory that it had at one time.
    pub peak_bytes: u64,
    /// From disks; what the kernel had at hand does not count.
    pub read_bytes: u64,
    /// To disks.
    pub written_bytes: u64,
    /// For how long it was kept from a processor by its quota, if it had one.
    pub throttled: Option<Duration>,
    /// For how long some of its processes had to wait for a processor, where the kernel counts that.
    pub cpu_stalled: Option<Duration>,
    /// The same, for memory.
    pub memory_stalled: Option<Duration>,
    /// The same, for a disk.
    pub io_stalled: Option<Duration>,
}

/// What an agent that measures its tasks says with the end of one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Measured {
    /// What the part of the agent that runs the command knows; none if the agent itself tells of the end.
    pub executor: Option<Attached>,
    /// What the task has used.
    pub used: Used,
}
