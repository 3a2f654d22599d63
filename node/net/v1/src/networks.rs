//! The routes and documents of `/shoal/v1/networks`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns a [`NetworkList`].
pub const PATH: &str = "/shoal/v1/networks";
/// `POST` takes and returns a [`NetworkRange`].
pub const RANGE_PATH: &str = "/shoal/v1/networks/range";

/// The private networks that the caller may see.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NetworkList {
    /// The cluster's address range.
    pub range: String,
    /// Ordered by network.
    pub members: Vec<NetworkMember>,
    /// The agents that take part. Empty for a token with a prefix.
    pub agents: Vec<NetworkAgent>,
}

/// A service or a job in one network.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NetworkMember {
    /// The network's full name. In a site it ends with `@SITE`.
    pub network: String,
    /// The service's id or the job's name.
    pub workload: String,
    /// Its short name and aliases.
    pub names: Vec<String>,
    /// The virtual address that those names resolve to.
    pub address: String,
    /// Its tasks that have an address.
    pub tasks: Vec<NetworkTask>,
}

/// A task in a network.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NetworkTask {
    /// The task id.
    pub task: String,
    /// Its address.
    pub address: String,
    /// Whether it runs and passes its checks.
    pub ready: bool,
}

/// An agent that takes part in private networks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NetworkAgent {
    /// Its name.
    pub agent: String,
    /// Its remote site.
    pub site: Option<String>,
    /// The addresses of its tasks.
    pub subnet: String,
    /// The UDP address of its tunnel, once it has registered one.
    pub endpoint: Option<String>,
    /// The problems that it reports.
    pub problems: Vec<String>,
}

/// A new address range.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NetworkRange {
    /// A private IPv4 network from /12 to /22. If it contains the current range, all addresses stay valid.
    pub range: String,
    /// Changes only the range of this remote site.
    #[serde(default)]
    pub site: Option<String>,
    /// Allows killing the tasks that have addresses in the old range.
    #[serde(default)]
    pub force: bool,
}
