//! The routes and documents of `shoal upgrade apply`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT` stores a binary on the answering master, and returns an [`UploadedBinary`].
pub const UPLOAD_PATH: &str = "/shoal/v1/upgrade/binary";
/// `POST` takes an [`UpgradeRequest`].
pub const APPLY_PATH: &str = "/shoal/v1/upgrade/apply";
/// `POST` cancels the upgrade.
pub const CANCEL_PATH: &str = "/shoal/v1/upgrade/cancel";

/// The result of an upload.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UploadedBinary {
    /// Its SHA-256, in hexadecimal.
    pub digest: String,
}

/// An uploaded binary and its signature.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SignedBinary {
    /// The result of the upload. A dry run ignores it.
    pub digest: String,
    /// The contents of its `.minisig` file.
    pub signature: String,
}

/// Starts an upgrade, which replaces the previous one.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UpgradeRequest {
    /// One for each architecture, all of one version.
    pub binaries: Vec<SignedBinary>,
    /// The sites, or agents outside sites, that go first. By default, any one does.
    pub canaries: Vec<String>,
    /// The most sites, and agents outside sites, in a wave.
    pub wave: u32,
    /// Whether nodes with a master are left out.
    pub agents_only: bool,
    /// Whether newer versions are replaced.
    pub allow_downgrade: bool,
    /// How long a new binary must stay healthy.
    pub healthy_for_seconds: u32,
    /// When a node returns to its previous binary at the latest.
    pub health_timeout_seconds: u32,
    /// Only make the checks that need no upload.
    pub dry_run: bool,
}

impl Default for UpgradeRequest {
    fn default() -> UpgradeRequest {
        UpgradeRequest {
            binaries: Vec::new(),
            canaries: Vec::new(),
            wave: 10,
            agents_only: false,
            allow_downgrade: false,
            healthy_for_seconds: 10,
            health_timeout_seconds: 120,
            dry_run: false,
        }
    }
}

/// The result of an [`UpgradeRequest`].
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedUpgrade {
    /// The version in the signatures.
    pub version: String,
}

/// The progress of the latest `shoal upgrade apply`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeRollout {
    /// The version that it installs.
    pub version: String,
    /// `running`, `catching_up` (only deferred agents remain), `complete`, `halted` or `cancelled`.
    pub state: String,
    /// Why it was halted or cancelled.
    pub reason: Option<String>,
    /// Masters, then agents.
    pub nodes: Vec<NodeUpgrade>,
}

/// The progress of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUpgrade {
    /// Its name.
    pub name: String,
    /// Its site.
    pub site: Option<String>,
    /// `waiting`, `deferred`, `downloading`, `upgrading`, `overdue`, `upgraded`, `failed`, `refused` or `skipped`.
    pub state: String,
    /// The reason for the state.
    pub detail: Option<String>,
    /// The version of its confirmed binary, if it has reported.
    pub version: Option<String>,
    /// The SHA-256 of that binary.
    pub digest: Option<String>,
    /// The binary that commands on the node must use, if its package is too old to run that one by itself.
    #[serde(default)]
    pub command_path: Option<String>,
}

impl NodeUpgrade {
    /// The `command_path` of a node that has not reported its data directory yet.
    pub const UNREPORTED_PATH: &str = "DATA/upgrade/shoal";
}
