//! The usage history that agents keep of their hosts and services.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One value for each step. It is null where nothing was recorded.
pub type Series = Vec<Option<f64>>;

/// The response of `GET /shoal/v1/agents/{agent}/usage-history`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentHistory {
    /// The agent's name.
    pub agent: String,
    /// The length of a step.
    pub step_seconds: u32,
    /// The start of each step. The last step contains the present.
    pub times: Vec<i64>,
    /// The whole machine, including what Shoal did not start.
    pub host: HostHistory,
    /// Its writable local file systems.
    pub filesystems: Vec<FilesystemHistory>,
    /// The services that ran on it in this period and that the caller may see, the most memory first.
    pub services: Vec<ServiceTotals>,
}

/// The usage of a machine. Each list has one value for each step, or null if nothing was recorded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HostHistory {
    /// Its number of CPUs.
    pub total_cpus: u32,
    /// Its memory.
    pub total_memory_bytes: u64,
    /// The mean number of busy CPUs.
    pub cpus: Series,
    /// The highest one-minute load average.
    pub load: Series,
    /// The most memory in use. Caches that the kernel can reclaim do not count.
    pub memory_bytes: Series,
    /// The most swap space in use.
    pub swap_bytes: Series,
    /// The share of time in which a process waited for a CPU, from 0 to 1.
    pub cpu_pressure: Series,
    /// The same for memory.
    pub memory_pressure: Series,
    /// The same for I/O.
    pub io_pressure: Series,
    /// The mean rate of reads from its physical disks.
    pub read_bytes_per_second: Series,
    /// The mean rate of writes to them.
    pub written_bytes_per_second: Series,
    /// The mean rate that its physical network interfaces received.
    pub received_bytes_per_second: Series,
    /// The mean rate that they transmitted.
    pub transmitted_bytes_per_second: Series,
    /// The highest temperature of any sensor.
    pub celsius: Series,
}

/// How full a file system was in each step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FilesystemHistory {
    /// Where it is mounted.
    pub mountpoint: String,
    /// Its latest size, without the blocks that are reserved for root.
    pub size_bytes: u64,
    /// The highest share of its space in use, from 0 to 1.
    pub used: Series,
    /// The same for its inodes. Null if their number is not fixed.
    pub inodes_used: Series,
}

/// The usage of a service on one agent, over a whole period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceTotals {
    /// Its id.
    pub service: String,
    /// The mean number of busy CPUs.
    pub cpus: f64,
    /// The most memory in use, without the page cache.
    pub memory_bytes: u64,
}

/// The response of `GET /shoal/v1/services/{service}/usage-history`: the sums over the service's agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceHistory {
    /// Its id.
    pub service: String,
    /// The length of a step.
    pub step_seconds: u32,
    /// The start of each step. The last step contains the present.
    pub times: Vec<i64>,
    /// The mean number of busy CPUs in each step, or null if no agent has recorded the step.
    pub cpus: Series,
    /// The sum of each agent's most memory in use, without the page cache.
    pub memory_bytes: Series,
    /// The sum of each agent's highest number of running tasks.
    pub tasks: Series,
    /// The names of the agents that have recorded the service in this period.
    pub agents: Vec<String>,
    /// The agents that may have run it, and whose part is missing from the sums.
    pub missing: Vec<MissingHistory>,
}

/// An agent whose history was not read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct MissingHistory {
    /// Its name.
    pub agent: String,
    /// Why.
    pub reason: HistoryGap,
}

/// Why an agent's history was not read.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum HistoryGap {
    /// The agent is not connected, or did not respond.
    Unreachable,
    /// Its release keeps no history.
    TooOld,
    /// The service has more agents than one request reads.
    Skipped,
}
