//! The configuration of a master.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Bugs, ClusterId, FaultDomain, Generation, HostPort, Name, NodeId, RaftId};

/// The identity and the settings of this master.
#[derive(Clone, Debug)]
pub struct Config {
    /// Generated with the data directory.
    pub node: NodeId,
    /// Incremented and synced before each start.
    pub generation: Generation,
    /// Generated with the data directory.
    pub raft: RaftId,
    pub name: Name,
    /// Known from the bootstrap, or learned from the cluster that is joined.
    pub cluster: ClusterId,
    /// The advertised address of the API.
    pub http: HostPort,
    /// The advertised address of the peer port.
    pub peer: HostPort,
    /// For display only.
    pub pid: u32,
    /// The configured region and zone.
    pub domain: Option<FaultDomain>,
    /// Seeds every RNG of the state machine.
    pub seed: u64,
    pub tuning: Tuning,
    /// Injected bugs that the simulator must detect. Empty in a real node.
    pub bugs: Bugs,
}

/// Timeouts and sizes that an operator can change.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// The age at which an unanswered offer is rescinded. Default: never. Source: Mesos `--offer_timeout`.
    pub offer_timeout: Option<Duration>,
    /// How long an agent without a session keeps its lease if gossip reports it as failed. Default 6 s. A lower value
    /// replaces tasks sooner, but tolerates only shorter outages.
    pub lease_failed: Duration,
    /// The same if gossip reports it as alive. Default 75 s. Source: Mesos, 5 pings of 15 s.
    pub lease_alive: Duration,
    /// Limits how fast agents with an expired lease are marked unreachable. Default: no limit. Source: Mesos
    /// `--agent_removal_rate_limit`.
    pub removal_rate: Option<RemovalRate>,
    /// The fewest disconnected agents that count as a mass outage. Default 5. Tests lower it.
    pub outage_agents: usize,
    /// How long an agent may take to redial when its session's master died. Default 5 s.
    pub redial: Duration,
    /// How long a request is retried before it times out. Default 10 s.
    pub request_timeout: Duration,
    /// Entries between two snapshots. Default 20 000.
    pub snapshot_entries: u64,
    /// Bytes of log between two snapshots. Default 64 MiB.
    pub snapshot_bytes: u64,
    /// Neither threshold applies until the log is this many times the size of the last snapshot. Default 2. A higher
    /// value slows restarts, and 0 rewrites a large ledger too often. Source: Ongaro, *Consensus*, section 5.1.3.
    pub snapshot_expansion: u64,
    /// How often a held stream gets a heartbeat. Default 15 s. Source: Mesos.
    pub heartbeat: Duration,
    /// How long a master without a leader keeps its framework streams open. Default 30 s.
    pub orphaned_streams: Duration,
    /// How long a master must be dead before a caught-up spare replaces it. Default 10 min.
    pub replace_dead: Duration,
    /// The step of Raft's clock. A follower campaigns after 16 to 32 steps without its leader. Default 50 ms.
    pub raft_tick: Duration,
    /// Names of resources that do not count for the shares of roles and frameworks. Default: none. Source:
    /// Mesos `--fair_sharing_excluded_resource_names`.
    pub unshared: Vec<Arc<str>>,
    /// The size limit of the coordination store, in bytes. Default 512 MiB.
    pub kv_quota: u64,
    /// Writes per second that this master accepts for that store. Default 50,000.
    pub kv_write_rate: u32,
    /// Tasks of services in one slice, at least 1. It also scales a step of planning. Default 4,096. Tests lower it.
    pub slice_tasks: usize,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            offer_timeout: None,
            lease_failed: Duration::from_secs(6),
            lease_alive: Duration::from_secs(75),
            removal_rate: None,
            outage_agents: crate::limits::OUTAGE_AGENTS,
            redial: Duration::from_secs(5),
            request_timeout: Duration::from_secs(10),
            snapshot_entries: 20_000,
            snapshot_bytes: 64 << 20,
            snapshot_expansion: 2,
            heartbeat: Duration::from_secs(15),
            orphaned_streams: Duration::from_secs(30),
            replace_dead: Duration::from_secs(600),
            raft_tick: Duration::from_millis(50),
            unshared: Vec::new(),
            kv_quota: 512 << 20,
            kv_write_rate: 50_000,
            slice_tasks: shoal_builtin::limits::PLACEMENTS_PER_PLAN,
        }
    }
}

/// A number of agents per period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalRate {
    /// At least 1.
    pub agents: u32,
    /// Not zero.
    pub per: Duration,
}

impl RemovalRate {
    /// The time between two removals.
    pub fn interval(self) -> Duration {
        self.per / self.agents.max(1)
    }
}

/// A master as the ledger knows it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MasterInfo {
    pub raft: RaftId,
    pub node: NodeId,
    /// Incremented at each start of the node.
    pub generation: Generation,
    pub name: Name,
    /// The advertised address of the API.
    pub http: HostPort,
    /// The advertised address of the peer port.
    pub peer: HostPort,
    /// For display only.
    pub pid: u32,
    /// The package version, such as `0.3.0`.
    pub version: Arc<str>,
}
