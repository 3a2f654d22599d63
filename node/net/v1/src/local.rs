//! `/shoal/v1/site/…`: local control at the agents of a site.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::volumes::{SnapshotVolume, VolumeSnapshot};

/// An accepted action on a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalAction {
    /// The full id of the service.
    pub service: String,
    /// Its site.
    pub site: String,
    /// Whether the site's agents that are up have carried out the latest action.
    pub complete: bool,
}

/// The first attempt of a run that was started locally.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalRun {
    /// The id of its task.
    pub task: String,
    /// The name of its agent.
    pub agent: String,
    /// `running`, `succeeded`, `failed` or `killed`.
    pub state: String,
    /// Its exit code, or 128 plus the signal that ended it.
    pub exit_code: Option<u8>,
    /// Why it ended.
    pub message: String,
}

/// The volumes and snapshots on the agents of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalVolumes {
    /// One for each volume and service that mounts it.
    pub mounts: Vec<LocalMount>,
    /// Oldest first.
    pub snapshots: Vec<LocalSnapshot>,
    /// The agents that did not answer.
    pub unreachable: Vec<String>,
}

/// A volume of a service's instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalMount {
    /// Identifies the volume in snapshots.
    pub label: String,
    /// The volume.
    pub volume: SnapshotVolume,
    /// The service.
    pub service: String,
    /// The name of its agent.
    pub agent: String,
}

/// A snapshot on an agent of the site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalSnapshot {
    /// The labels of its volumes.
    pub labels: Vec<String>,
    /// The snapshot.
    pub snapshot: VolumeSnapshot,
    /// Sorts the snapshots of the same volumes from the oldest to the newest, whatever the clocks say.
    #[serde(default)]
    pub order: Vec<u64>,
    /// For each label, a number that distinguishes the volume from earlier ones of its name. Empty if unknown.
    #[serde(default)]
    pub origins: Vec<u64>,
}

/// Returns volumes to a snapshot, on the agent that has them or on one with a standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreLocally {
    /// A service or a named volume.
    pub name: String,
    /// The instance index. Required if several instances have volumes.
    pub index: Option<u32>,
    /// The id of the snapshot. Default: the newest, if all agents answer.
    pub snapshot: Option<String>,
    /// Only report what would be restored.
    #[serde(default)]
    pub dry_run: bool,
    /// The agent to restore on. Default: the volumes' agent if it is up, and otherwise one with a standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Confirms that the volumes' agent, which does not answer, is switched off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub machine_is_off: bool,
}

/// What a local restore does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalRestore {
    /// The snapshot.
    pub snapshot: VolumeSnapshot,
    /// The name of the volumes' agent.
    pub agent: String,
    /// The services whose instances on that agent stop for the switch.
    pub services: Vec<String>,
    /// The trash entries that hold the previous contents. Empty in a dry run.
    pub replaced: Vec<String>,
}
