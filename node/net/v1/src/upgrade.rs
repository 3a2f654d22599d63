//! The routes and documents of `/shoal/v1/upgrade`, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_api::FormatLevel;
use shoal_document::warning::Warning;

/// `GET` returns an [`UpgradeStatus`].
pub const STATUS_PATH: &str = "/shoal/v1/upgrade";
/// `POST` raises the format level and returns the new [`UpgradeStatus`].
pub const FINALIZE_PATH: &str = "/shoal/v1/upgrade/finalize";

/// The progress of an upgrade, as one master sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStatus {
    /// The format level of the cluster.
    #[schemars(with = "u32")]
    pub level: FormatLevel,
    /// The newest level that the answering master supports. Finalizing raises the cluster to it.
    #[schemars(with = "u32")]
    pub target_level: FormatLevel,
    /// Voters, learners and live masters outside the quorum, by name.
    pub masters: Vec<NodeVersion>,
    /// Registered agents, by name.
    pub agents: Vec<NodeVersion>,
    /// One sentence for each master that prevents finalizing.
    pub blockers: Vec<String>,
    /// The latest `shoal upgrade apply`.
    #[serde(default)]
    pub rollout: Option<crate::upgrade_rollout::UpgradeRollout>,
    /// One sentence for each side effect that finalizing will have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same as `warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// The software on one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    /// The node's name, or its Raft id if the name is unknown.
    pub name: String,
    /// `voter`, `learner`, `outside` (a master that is not in the quorum) or `agent`.
    pub role: String,
    /// Its gossip status, or `unknown`.
    pub status: String,
    /// Its package version, if known.
    pub version: Option<String>,
    /// The newest level that it supports, up to the target level.
    #[schemars(with = "Option<u32>")]
    pub supported_level: Option<FormatLevel>,
}

impl UpgradeStatus {
    /// Whether the cluster is at the target level.
    pub fn is_finalized(&self) -> bool {
        self.level >= self.target_level
    }

    /// Why finalizing is refused, if it is.
    pub fn refusal(&self) -> Option<String> {
        let blockers = self.blockers.join("; ");
        (!blockers.is_empty()).then(|| format!("cannot finalize the upgrade: {blockers}"))
    }

    /// What the operator should do next; `None` if the upgrade is complete.
    pub fn next_step(&self) -> Option<&'static str> {
        let any_old = |nodes: &[NodeVersion]| {
            let mut levels = nodes.iter().filter_map(|node| node.supported_level);
            levels.any(|level| level < self.target_level)
        };
        let rollout = self.rollout.as_ref().map(|it| it.state.as_str());
        if rollout == Some("halted") {
            Some("run `shoal upgrade apply` with a working binary, or `shoal upgrade cancel`")
        } else if rollout == Some("running") {
            Some("run `shoal upgrade wait`")
        } else if !self.blockers.is_empty() {
            Some("upgrade or start each blocking master, or remove it with `shoal quorum remove`")
        } else if !self.is_finalized() {
            Some("run `shoal upgrade finalize`; after that no master can return to the old version")
        } else if any_old(&self.masters) {
            Some("upgrade the remaining masters; they cannot join the quorum until then")
        } else if rollout == Some("catching_up") {
            Some("nothing; the deferred nodes catch up automatically")
        } else if any_old(&self.agents) {
            Some("upgrade the remaining agents; they keep working until then")
        } else {
            None
        }
    }
}
