//! The summary of a cluster. Its size does not depend on the size of the cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::status::{Nodes, Problem};

/// Problems, counts, capacity and recent changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterSummary {
    /// The most urgent problems, errors first.
    pub problems: Vec<Problem>,
    /// The number of all problems.
    pub problem_count: usize,
    /// The number of their root causes. Masters up to release 0.4 send none.
    #[serde(default)]
    pub cause_count: usize,
    /// Null for a token with a prefix.
    pub nodes: Option<Nodes>,
    /// The number of services in each state.
    pub services: BTreeMap<String, usize>,
    /// The number of jobs in each state.
    pub jobs: BTreeMap<String, usize>,
    /// The resources of the connected agents. Null for a token with a prefix.
    pub capacity: Option<Capacity>,
    /// The newest deployments, newest first.
    pub changes: Vec<RecentChange>,
}

/// The resources of the connected agents, and the share of their tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Capacity {
    /// CPUs.
    pub cpus: Allocation,
    /// Memory in MiB.
    pub memory: Allocation,
    /// Disk space in MiB.
    pub disk: Allocation,
    /// The number of tasks that have not ended.
    pub tasks: usize,
}

/// The amount of one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Allocation {
    /// What tasks hold.
    pub allocated: f64,
    /// What exists.
    pub total: f64,
}

/// A recent deployment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RecentChange {
    /// The deployment id.
    pub deployment: String,
    /// When it began.
    pub time: f64,
    /// `running`, `paused`, `canary`, `rolling_back`, `rolled_back`, `failed` or `succeeded`.
    pub state: String,
    /// What it does to its first service: `start`, `scale`, `restart` or `stop`.
    pub action: String,
    /// That service.
    pub service: String,
    /// The number of further services that it changes.
    pub others: usize,
}
