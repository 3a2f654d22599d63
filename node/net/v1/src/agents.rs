//! The routes and documents of agents: their list, their map, their volumes and the orders that change them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::drain::{DrainStatus, Phase};
use crate::overview::Allocation;

/// `GET` returns an [`AgentList`].
pub const PATH: &str = "/shoal/v1/agents";

/// A page of agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentList {
    /// Ordered by id, or with `sort=name` by name.
    pub agents: Vec<AgentSummary>,
    /// The number of matching agents.
    #[serde(default)]
    pub total: usize,
    /// With `gone=true`: all agents that were marked gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gone: Option<Vec<GoneAgent>>,
    /// With `volumes=true`: the persistent volumes of all agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Vec<AgentVolume>>,
}

/// One agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentSummary {
    /// Its id.
    pub id: String,
    /// The name of its node.
    pub name: String,
    /// The id of its node.
    pub node: String,
    /// `HOST:PORT` of its API.
    pub http: String,
    /// `connected`; `disconnected` while its lease is valid; or `unreachable` after that.
    pub status: String,
    /// `ready`, or why it accepts no new task: `cordoned`, `draining`, `drained`, `disk_full`, `shutting_down`,
    /// `disconnected` or `unreachable`.
    #[serde(default)]
    pub state: String,
    /// `alive`, `suspect`, `failed`, `leaving` or `left`. Null if it does not gossip with the master that answers, as
    /// in a remote site.
    pub gossip: Option<String>,
    /// Whether its disk is full.
    pub disk_full: bool,
    /// Whether its disk is read-only.
    pub disk_read_only: bool,
    /// The node id of the master that holds its session.
    pub master: Option<String>,
    /// The number of its newest session.
    pub epoch: u64,
    /// The release of Shoal that it runs.
    #[serde(default)]
    pub version: String,
    /// Its site.
    pub site: Option<String>,
    /// Its fault domain, as `region/zone`.
    pub domain: Option<String>,
    /// Its attributes. A name can occur more than once.
    #[serde(default)]
    pub attributes: Vec<AgentAttribute>,
    /// All its resources, as in `cpus:4;mem:8192`.
    pub resources: String,
    /// Those that are neither allocated nor offered.
    pub free: String,
    /// The revocable part of `resources`.
    pub lends: Option<String>,
    /// Its CPUs, without revocable ones.
    #[serde(default)]
    pub cpus: Allocation,
    /// Its memory in MiB, without revocable memory.
    #[serde(default)]
    pub memory: Allocation,
    /// Its disk space in MiB.
    #[serde(default)]
    pub disk: Allocation,
    /// The number of its tasks.
    pub tasks: usize,
    /// Whether it is cordoned, draining or drained.
    pub deactivated: bool,
    /// Null unless it is draining or drained.
    pub drain: Option<AgentDrain>,
}

/// An attribute of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AgentAttribute {
    /// Its name.
    pub name: String,
    /// Its value.
    pub value: String,
}

/// The drain of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentDrain {
    /// `draining` or `drained`.
    pub state: String,
    /// Its stage. Release 0.1 does not report it.
    pub phase: Option<Phase>,
    /// The maximum number of seconds between TERM and KILL.
    pub grace: Option<f64>,
    /// Whether the agent is marked gone once it is empty.
    pub mark_gone: bool,
    /// When it began.
    pub since: f64,
}

/// An agent that was marked gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GoneAgent {
    /// Its id.
    pub id: String,
    /// The name of its node.
    pub name: String,
    /// The id of its node.
    pub node: String,
    /// `HOST:PORT` of its API.
    pub http: String,
    /// When it was marked.
    pub since: f64,
}

/// A persistent volume on an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentVolume {
    /// Its id.
    pub volume: String,
    /// The agent's name.
    pub agent: String,
    /// The agent's id.
    pub agent_id: String,
    /// The agent's `status`, or `down` during maintenance.
    pub agent_status: String,
    /// The role that its disk is reserved for.
    pub role: Option<String>,
    /// The principal that created it.
    pub principal: Option<String>,
    /// Its path in a task's sandbox.
    pub path: String,
    /// Its size in MiB.
    pub size_mib: f64,
    /// Whether several tasks can use it at once.
    pub shared: bool,
    /// Its disk, as a `DiskInfo.Source` of Mesos. Null on the agent's own disk.
    pub disk: Option<Value>,
    /// The service that owns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

/// One agent, with its volumes and the progress of its drain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgentDetail {
    /// Its row in the list of agents.
    pub agent: AgentSummary,
    /// When it first registered.
    pub registered: f64,
    /// The name of the master that holds its session.
    pub master_name: Option<String>,
    /// Its persistent volumes.
    pub volumes: Vec<AgentVolume>,
    /// Null unless it is draining or drained.
    pub progress: Option<DrainStatus>,
}

/// All agents by site, in a compact form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AgentMap {
    /// The sites that have agents, by name. The agents without a site come first.
    pub sites: Vec<MapSite>,
}

/// The agents of one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MapSite {
    /// Null for the agents without a site.
    pub name: Option<String>,
    /// Whether fewer than half of its agents are connected. Absent if false.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dark: bool,
    /// Ordered by name.
    pub agents: Vec<MapAgent>,
}

/// One agent on the map. Fields with their usual value are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MapAgent {
    /// Its name.
    pub name: String,
    /// Its id, if another agent has the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Its `state` in the list of agents, unless that is `ready`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Its gossip state, unless that is `alive`. It is `remote` for an agent that gossips only within its site, and
    /// `unknown` for any other that the answering master does not list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gossip: Option<String>,
    /// The percentage of its CPUs that is allocated, rounded up.
    pub cpus: u8,
    /// The percentage of its memory that is allocated, rounded up.
    pub memory: u8,
    /// The number of its standbys that are ready for a takeover, unless that is 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub idle: u32,
    /// The number of its standbys that have taken over, unless that is 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub serving: u32,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Starts a drain that stops all tasks without migrating them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ImmediateDrain {
    /// The maximum number of seconds between TERM and KILL.
    #[schemars(range(min = 0))]
    pub grace: Option<f64>,
    /// Mark the agent gone once it is empty.
    pub mark_gone: bool,
}

/// The body of an order that has no options. It may be omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlainAgentOrder {}

/// The response to an order for an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OrderedAgent {
    /// The agent's id.
    pub agent: String,
    /// The number of its tasks that had not ended.
    pub tasks: usize,
}

/// `POST` ends the wait for agents that disconnected together, and returns an [`EndedWait`].
pub const END_WAIT_PATH: &str = "/shoal/v1/outage/end-wait";

/// The response to the end of the wait for agents that disconnected together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedWait {
    /// The names of the agents that Shoal was waiting for. Empty if there was no wait.
    pub agents: Vec<String>,
}
