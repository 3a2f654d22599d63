//! The requests and responses below `/shoal/v1/offsite`. Times are in seconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The route.
pub const PATH: &str = "/shoal/v1/offsite";

/// Sets the target of off-site backups.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewOffsiteTarget {
    /// `s3:https://HOST/BUCKET[/PREFIX]`, or a directory that all masters share.
    pub location: String,
    /// The region of the bucket. The default is `us-east-1`.
    #[serde(default)]
    pub region: String,
    /// The id of the S3 access key.
    #[serde(default)]
    pub access_key: String,
    /// Its secret.
    #[serde(default)]
    pub secret_key: String,
    /// The interval. Null keeps the current one, at first an hour.
    pub every_seconds: Option<u64>,
    /// The backups to keep of each item. Null keeps the current number, at first 48.
    pub keep: Option<u32>,
}

impl std::fmt::Debug for NewOffsiteTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.location)
    }
}

/// The state of off-site backups.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OffsiteStatus {
    /// The target, or null if none is set.
    pub location: Option<String>,
    /// Whether the cluster neither writes nor prunes.
    pub paused: bool,
    /// The interval.
    pub every_seconds: u64,
    /// The backups that are kept of each item.
    pub keep: u32,
    /// The ledger, the loaded images and each group of volumes.
    pub items: Vec<OffsiteItem>,
    /// Why the last pruning failed, or null.
    pub prune_error: Option<String>,
    /// When the last verification ended, or null.
    pub verified: Option<u64>,
    /// What it found.
    pub damage: Vec<String>,
    /// The services, jobs and lanes with writable host or NFS mounts, which the backups omit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted_mounts: Vec<String>,
}

/// The backup or the restore of one item.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OffsiteItem {
    /// `ledger`, `images`, or the name of a volume or of its service.
    pub name: String,
    /// The repository in the target.
    pub repository: String,
    /// The time of its data, or null.
    pub taken: Option<u64>,
    /// Whether it has no backup from the last two intervals.
    pub stale: bool,
    /// Why the latest attempt failed, or null.
    pub error: Option<String>,
}

/// Restores the images that no agent has, and the volumes whose agents are gone.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsiteRestore {
    /// Restore only the volumes of this service, or this named volume.
    pub name: Option<String>,
    /// Skip this many of the newest backups, and those whose descriptions are damaged.
    pub skip: Option<usize>,
}

/// The result of a restore.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OffsiteRestored {
    /// Each image and group of volumes that needed a restore.
    pub items: Vec<OffsiteItem>,
}
