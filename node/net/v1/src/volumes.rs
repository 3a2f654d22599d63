//! `/shoal/v1/volumes`: moves, snapshots, restores and archives of the volumes of services.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::site_volumes::{Loss, VolumeGeneration};
use shoal_client::sync::Listing;
use shoal_document::warning::Warning;

/// The prefix of the routes.
pub const PATH: &str = "/shoal/v1/volumes";

/// Selects the volumes of a service, or a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeSelector {
    /// A service or a named volume.
    pub name: String,
    /// The instance index.
    pub index: Option<u32>,
}

/// Starts a move. Repeating the request returns the move that is in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveVolumes {
    /// A service or a named volume.
    pub name: String,
    /// The instance index. Required if several instances have volumes.
    pub index: Option<u32>,
    /// The name or id of the target agent.
    pub to: String,
    /// Accept an agent that the service's constraints exclude.
    #[serde(default)]
    pub ignore_constraints: bool,
}

/// Starts a restore from a snapshot or an off-site backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreVolumes {
    /// A service or a named volume.
    pub name: String,
    /// The instance index. Required if several instances have volumes.
    pub index: Option<u32>,
    /// The id of the snapshot. Default: the newest.
    pub snapshot: Option<String>,
    /// The name or id of the target agent. Default: one that has room.
    pub to: Option<String>,
    /// Accept an agent that the service's constraints exclude.
    #[serde(default)]
    pub ignore_constraints: bool,
    /// Confirms that the volumes' machine is off. Required unless its agent is marked as gone.
    #[serde(default)]
    pub machine_is_off: bool,
    /// Accept that volumes which were added after the snapshot start empty.
    #[serde(default)]
    pub allow_empty: bool,
    /// Only report what would be restored.
    #[serde(default)]
    pub dry_run: bool,
    /// The id of a restore point, a time such as `2027-01-04T12:00`, or an age such as `24h`. A time or an age selects
    /// the newest point that is not later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Consider only off-site backups, and skip this many of the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_backups: Option<usize>,
    /// Consider only off-site backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backups_only: bool,
    /// If the volumes' agent is connected, replace their data there. The current data goes to the trash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Restore one volume into a new named volume with this full name, and leave the original as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub into: Option<String>,
    /// With `into`, the path of the volume, if the instance has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

/// What a restore does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeRestore {
    /// The snapshot, or the off-site backup in the same form. Later writes are lost.
    pub snapshot: VolumeSnapshot,
    /// The agent that has the volumes, unless it is marked as gone. Its machine must be off.
    pub must_be_off: Option<String>,
    /// The restore in progress. Absent in a dry run, and with `into`.
    pub transfer: Option<VolumeTransfer>,
    /// What is restored.
    #[serde(default)]
    pub point: Option<RestorePoint>,
    /// The agent that receives the data.
    #[serde(default)]
    pub agent: String,
    /// Whether it replaces the current data on the volumes' own agent.
    #[serde(default)]
    pub in_place: bool,
    /// The services that it stops and starts again.
    #[serde(default)]
    pub services: Vec<String>,
    /// What can go wrong afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

impl VolumeRestore {
    /// A restore onto an agent that stops no service.
    pub fn of_point(point: RestorePoint, snapshot: VolumeSnapshot, agent: String) -> VolumeRestore {
        VolumeRestore {
            snapshot,
            must_be_off: None,
            transfer: None,
            point: Some(point),
            agent,
            in_place: false,
            services: Vec::new(),
            findings: Vec::new(),
        }
    }
}

/// A snapshot or an off-site backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestorePoint {
    /// Twelve hexadecimal digits. That of a backup begins its id in restic.
    pub id: String,
    /// `snapshot` or `backup`.
    pub kind: String,
    /// The volumes, which were captured at one instant.
    pub volumes: Vec<SnapshotVolume>,
    /// The name of the agent that stores a snapshot, or `off-site`.
    pub place: String,
    /// False if that agent is not connected.
    pub available: bool,
    /// When it was taken, in seconds since 1970.
    pub taken: u64,
    /// Its age by the master's clock.
    pub age_seconds: u64,
    /// The size of the data.
    pub size_bytes: u64,
}

/// Snapshots and off-site backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestorePointList {
    /// Oldest first.
    pub restore_points: Vec<RestorePoint>,
    /// Why off-site backups are missing from the list.
    pub incomplete: Option<String>,
}

/// The files of one volume at a restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeContents {
    /// What was read.
    pub point: RestorePoint,
    /// Sorted by path.
    pub files: Vec<VolumeFile>,
    /// Whether there are more files than one response lists.
    pub truncated: bool,
}

/// A file at a restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeFile {
    /// Relative to the volume.
    pub path: String,
    /// `file`, `directory`, `symlink`, `hardlink` or `fifo`.
    pub kind: String,
    /// Including holes.
    pub size_bytes: u64,
    /// In seconds since 1970.
    pub modified: u64,
}

/// Restores off-site backups into scratch space, verifies them and removes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RehearseRestore {
    /// A service or a named volume. Default: all volumes whose data the caller may read.
    pub name: Option<String>,
    /// As in a restore. Default: the newest backup.
    pub at: Option<String>,
}

/// A move or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeTransfer {
    /// Unique in the cluster.
    pub id: u64,
    /// The service or named volume.
    pub name: String,
    /// The instance index.
    pub index: Option<u32>,
    /// The name of the source agent.
    pub from: String,
    /// The name of the target agent.
    pub to: String,
    /// The id of the snapshot, if this is a restore.
    pub snapshot: Option<String>,
    /// The id of the off-site backup, if that snapshot is a temporary copy of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// `copying`, `stopping`, `finishing`, `done`, `failed` or `cancelled`.
    pub phase: String,
    /// The bytes that the current pass has compared or sent.
    pub copied_bytes: u64,
    /// The size of the data, once it is known.
    pub total_bytes: u64,
    /// The latest failure. A transfer that has not ended retries.
    pub error: Option<String>,
    /// When it started, in seconds since 1970.
    pub started: u64,
    /// When it ended, in seconds since 1970.
    pub ended: Option<u64>,
    /// The time from the request to stop the service to the end of the transfer.
    pub stopped_ms: Option<u64>,
    /// In the response that starts a move, what the move will break.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// The transfers that are in progress or have ended recently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeTransferList {
    /// Oldest first.
    pub transfers: Vec<VolumeTransfer>,
}

/// A crash-consistent copy of volumes on another agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    /// Unique in the cluster.
    pub id: String,
    /// The volumes, which were captured at one instant.
    pub volumes: Vec<SnapshotVolume>,
    /// The name of the agent that stores it.
    pub agent: String,
    /// Whether that agent is connected.
    pub available: bool,
    /// When it was taken, in seconds since 1970.
    pub taken: u64,
    /// Its age by the master's clock.
    pub age_seconds: u64,
    /// The size of the data.
    pub size_bytes: u64,
    /// How long the tasks that use the volumes were frozen.
    pub frozen_ms: u64,
}

/// How well the volumes of one instance are protected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeProtection {
    /// The service or named volume.
    pub name: String,
    /// The instance index.
    pub index: Option<u32>,
    /// The newest snapshot on another agent that masters know. A dark site may have newer ones.
    pub last_copy: Option<VolumeSnapshot>,
    /// Present if a failover, or a restore within a site, has made the current copy.
    pub lost: Option<LostWrites>,
    /// The losses that no operator has acknowledged, oldest first. Beyond eight, the oldest are merged.
    #[serde(default)]
    pub unacknowledged: Vec<LostWrites>,
}

/// The writes that a failover or a restore within a site has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostWrites {
    /// The id of the snapshot.
    pub snapshot: String,
    /// When it was taken, in seconds since 1970.
    pub from: u64,
    /// When the previous agent was last heard, in seconds since 1970.
    pub until: u64,
}

/// The losses that a request has acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcknowledgedLosses {
    /// Oldest first.
    pub acknowledged: Vec<LostWrites>,
}

impl LostWrites {
    /// The unacknowledged losses of volumes. Those that failed over together have the same.
    pub fn unacknowledged<'a>(
        all: impl IntoIterator<Item = &'a VolumeGeneration>,
    ) -> Vec<LostWrites> {
        let mut merged = VolumeGeneration::default();
        (all.into_iter()).for_each(|it| merged.keep_losses(&it.unacknowledged));
        merged
            .unacknowledged
            .into_iter()
            .map(LostWrites::from)
            .collect()
    }
}

impl From<Loss> for LostWrites {
    fn from(
        Loss {
            snapshot,
            from,
            until,
        }: Loss,
    ) -> LostWrites {
        LostWrites {
            snapshot,
            from,
            until,
        }
    }
}

/// One volume in a snapshot or an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotVolume {
    /// The service or named volume.
    pub name: String,
    /// The instance index.
    pub index: Option<u32>,
    /// The volume's path in the sandbox, or `.` for a named volume.
    pub path: String,
}

/// Snapshots of volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshotList {
    /// Oldest first.
    pub snapshots: Vec<VolumeSnapshot>,
}

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeImport {
    /// The name of the volume's agent.
    pub agent: String,
    /// The trash entry that holds the volume's previous contents, unless it was empty.
    pub replaced: Option<String>,
}

/// Compares a local directory with the named volume that was filled from it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CompareFiles {
    /// The named volume.
    pub name: String,
    /// The entries of the directory.
    pub files: Listing,
    /// At and below these paths, the directory wins a conflict, and its deletions apply. An empty path is the root.
    pub overwrite: Vec<String>,
    /// Whether to record `files` as the next generation, unless there is a conflict.
    pub record: bool,
    /// Whether the volume is new, so that its comparisons begin here. It need not exist yet.
    pub start: bool,
}

/// The differences between a local directory and its volume.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FileComparison {
    /// Why nothing was compared.
    pub skipped: Option<String>,
    /// The paths to send, each with its fingerprint in the volume.
    pub send: Listing,
    /// The paths that have changed on both sides.
    pub conflicts: Vec<String>,
    /// The files that have left the directory, and stay in the volume.
    pub kept: Vec<String>,
    /// The generation for `PUT volumes/files`. Absent if the volume is up to date.
    pub generation: Option<u64>,
}

/// The result of writing local edits.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FilesWritten {
    /// The generation that the volume has now.
    pub generation: u64,
}
