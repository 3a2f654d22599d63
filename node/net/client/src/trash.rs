//! The routes and documents of `/shoal/v1/trash`, shared by agents, masters and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::Terms;

/// `GET` returns a [`Listing`]. The parameters `service` and `agent` filter it.
pub const PATH: &str = "/shoal/v1/trash";
/// `GET` with the parameter `service` returns a [`Preview`].
pub const PREVIEW_PATH: &str = "/shoal/v1/trash/preview";

/// The contents of one volume in an agent's trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TrashEntry")]
pub struct Entry {
    /// Unique in the cluster.
    pub id: String,
    /// The service or pod that owned the volume.
    pub service: String,
    /// The index of its instance, if one was assigned.
    pub index: Option<u32>,
    /// The volume's container path, or its name in a pod.
    pub path: String,
    /// The role that the volume was reserved for.
    pub role: String,
    /// The users that the service's tasks ran as. An unset user is the empty string.
    pub users: Vec<String>,
    /// Why the data is in the trash.
    pub reason: Reason,
    /// The name of the agent. The master fills it in.
    pub agent: String,
    /// The id of the agent. The master fills it in.
    pub agent_id: String,
    /// Disk usage.
    pub size_bytes: u64,
    /// When it entered the trash, in seconds since 1970.
    pub deleted: u64,
    /// When the agent purges it, in seconds since 1970. 4294967295 means never.
    pub expires: u64,
    /// True if a restore or a failover superseded this copy. It may have writes that the current copy lacks, and never
    /// expires. The master fills it in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged: Option<bool>,
}

impl Entry {
    /// The expiry of an entry that only a user purges. Released command lines can print it as a date.
    pub const NEVER: u64 = 4_294_967_295;

    /// The id of the entry that the removal of a volume creates, so that a remedy can name it beforehand.
    pub fn id_of(volume: &Terms) -> Option<String> {
        let volume = volume.volume()?;
        let bytes = volume.id.bytes().chain(volume.created.to_le_bytes());
        // FNV-1a, folded to 48 bits.
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
        Some(format!("{:012x}", (hash >> 48) ^ (hash & 0xffff_ffff_ffff)))
    }

    /// Converts an agent's entry to that of the API. Released command lines reject a reason that they do not know.
    pub fn publish(&mut self) {
        if self.reason == Reason::Diverged {
            (self.reason, self.diverged) = (Reason::Replaced, Some(true));
        }
    }
}

/// Why data is in the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "TrashReason")]
pub enum Reason {
    /// Its service was removed.
    #[default]
    Removed,
    /// A restore replaced it.
    Replaced,
    /// A restore or a failover superseded it. Only nodes see this; see [`Entry::publish`].
    #[schemars(skip)]
    Diverged,
}

/// The trash of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TrashList")]
pub struct Listing {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// The names of agents that did not answer. Their entries are missing.
    pub unreachable: Vec<String>,
}

/// The body of `POST /shoal/v1/trash/{entry}/restore`. Each field defaults to that of the entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RestoreTarget")]
pub struct Target {
    /// The service or pod.
    pub service: Option<String>,
    /// The index of a stopped instance.
    pub index: Option<u32>,
    /// The container path of the volume, or its name in a pod.
    pub path: Option<String>,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RestoredEntry")]
pub struct Restored {
    /// The id of the entry.
    pub entry: String,
    /// The service that has the data now.
    pub service: String,
    /// The index of its instance.
    pub index: Option<u32>,
    /// The container path of the volume.
    pub path: String,
    /// The name of the volume's agent.
    pub agent: String,
    /// Whether the data was copied from another agent, where the entry remains. Otherwise it left the trash.
    pub copied: bool,
    /// The new entry that holds the volume's previous contents, unless it was empty.
    pub replaced: Option<String>,
}

/// An agent's answer to a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Installed {
    /// See [`Restored::replaced`].
    pub replaced: Option<String>,
}

/// What removing a service together with its sized volumes would do to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RemovalPreview")]
pub struct Preview {
    /// One element per volume of each instance.
    pub volumes: Vec<PreviewVolume>,
}

/// One volume of a service that would be removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewVolume {
    /// The index of its instance.
    pub index: Option<u32>,
    /// Its container path.
    pub path: String,
    /// The name of its agent.
    pub agent: String,
    /// What would happen to its data.
    pub fate: Fate,
}

/// What happens to a volume's data when its service is removed.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "VolumeFate")]
pub enum Fate {
    /// It moves to the agent's trash.
    Trash,
    /// The agent is disconnected. The data moves to its trash when it returns.
    TrashOnReturn,
    /// The agent runs release 0.1. The data stays in place, and moves to the trash after the agent's upgrade.
    TrashOnUpgrade,
    /// The cluster is at format level 1, so the data is deleted permanently.
    Deleted,
}
