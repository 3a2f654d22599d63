//! The routes and documents of `/shoal/v1/named-volumes`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns a [`NamedVolumeList`]. `POST` to `NAME/remove` below it returns the removed [`NamedVolume`].
pub const PATH: &str = "/shoal/v1/named-volumes";

/// The named volumes that the caller may see.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NamedVolumeList {
    /// Ordered by name.
    pub named_volumes: Vec<NamedVolume>,
    /// The sized volumes of stopped services, ordered by service. `NAME/remove` also takes the id of such a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_volumes: Vec<KeptVolume>,
}

/// A sized volume of a stopped service. The next service with that id uses it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeptVolume {
    /// The id of the service.
    pub service: String,
    /// The index of its instance.
    pub index: Option<u32>,
    /// Its path in the sandbox.
    pub path: String,
    /// The name of its agent, or the id of an agent that is gone.
    pub agent: String,
    /// The id of its agent.
    pub agent_id: String,
    /// The status of its agent, or `down` or `gone`.
    pub agent_status: String,
}

/// A directory on one agent, which services and jobs share.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NamedVolume {
    /// Its full name, such as `/shop/pgdata`.
    pub name: String,
    /// The name of its agent, or the id of an agent that is gone.
    pub agent: String,
    /// The id of its agent.
    pub agent_id: String,
    /// The status of its agent, or `down` or `gone`.
    pub agent_status: String,
    /// The services and jobs that mount it.
    pub used_by: Vec<String>,
}
