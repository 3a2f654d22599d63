//! The routes and documents of migrating drains and rebalancing, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_http::query::encode;

/// `GET` returns [`Migrations`].
pub const MIGRATIONS_PATH: &str = "/shoal/v1/migrations";
/// `POST` takes a [`RebalanceRequest`] and returns a [`RebalancePlan`].
pub const REBALANCE_PATH: &str = "/shoal/v1/rebalance";
/// The error of both `POST` routes at format level 1.
pub const NEEDS_UPGRADE: &str = "migrating instances needs format level 2";

/// `POST` takes a [`DrainRequest`] and returns a [`DrainStatus`].
pub fn migrate_path(agent: &str) -> String {
    format!("/shoal/v1/agents/{}/migrate", encode(agent))
}

/// Starts a migrating drain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DrainRequest {
    /// Seconds after which the remaining tasks stop.
    #[schemars(range(min = 0))]
    pub deadline: Option<f64>,
    /// Seconds within which the agent should be empty. It shortens the default deadline.
    #[schemars(range(min = 0))]
    pub timeout: Option<f64>,
    /// Refuse if an instance cannot migrate, and never take a service below its minimum.
    pub safe: bool,
    /// Mark the agent gone once it is empty.
    pub mark_gone: bool,
}

/// The progress of one drain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DrainStatus {
    /// The agent's id.
    pub agent: String,
    /// The agent's name.
    pub name: String,
    /// The stage.
    pub phase: Phase,
    /// The number of tasks that have not ended.
    pub tasks: usize,
    /// Seconds until the deadline, while the drain migrates.
    pub deadline_in: Option<f64>,
    /// Whether the drain is safe.
    pub safe: bool,
    /// The instances that still have to leave, or that were stopped without a replacement.
    pub instances: Vec<InstanceStatus>,
}

/// The stage of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DrainPhase")]
pub enum Phase {
    /// Service instances move to other agents. Other tasks keep running.
    Migrating,
    /// The remaining tasks are being stopped.
    Stopping,
    /// The agent is empty.
    Drained,
}

/// An instance on a draining agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DrainInstance")]
pub struct InstanceStatus {
    /// The path of its service.
    pub service: String,
    /// Its name.
    pub instance: String,
    /// What happens to it.
    pub state: InstanceState,
    /// What it waits for, or why it cannot migrate.
    pub message: String,
}

/// What happens to an instance on a draining agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DrainInstanceState")]
pub enum InstanceState {
    /// It will be replaced on another agent.
    Migrating,
    /// It cannot migrate as the cluster is now.
    Blocked,
    /// It belongs to a system service, and stops with the remaining tasks.
    System,
    /// It was stopped without a healthy replacement.
    Stopped,
}

impl InstanceState {
    /// Its name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Migrating => "migrating",
            Self::Blocked => "blocked",
            Self::System => "system",
            Self::Stopped => "stopped",
        }
    }
}

/// Spreads instances evenly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RebalanceRequest {
    /// The path of a service. Without it, all services are rebalanced.
    pub service: Option<String>,
    /// Return the plan and change nothing.
    pub dry_run: bool,
}

/// What a rebalance does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RebalancePlan {
    /// The new moves.
    pub moves: Vec<MoveStatus>,
    /// The services that cannot be rebalanced now.
    pub skipped: Vec<Skipped>,
}

/// One move of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MoveStatus {
    /// The path of the service.
    pub service: String,
    /// The name of the instance.
    pub instance: String,
    /// The name of its agent.
    pub from: String,
    /// The name of the target agent.
    pub to: String,
}

/// A service that a rebalance leaves alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SkippedService")]
pub struct Skipped {
    /// Its path.
    pub service: String,
    /// Why.
    pub reason: String,
}

/// All drains, and the moves in progress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Migrations {
    /// One for each draining or drained agent.
    pub drains: Vec<DrainStatus>,
    /// The unfinished moves of rebalances.
    pub moves: Vec<MoveStatus>,
}
