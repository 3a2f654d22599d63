//! The dry run of a change, the consequences in its response, and the loss of machines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::warning::Warning;

/// The query parameter that lets a change give a volume a second writer.
pub const ALLOW_SECOND_WRITER: &str = "allow_second_writer";
/// The query parameter that consents to one harm, as `CODE:OBJECT`. It can be repeated.
pub const ACCEPT: &str = "accept";

/// The `POST` routes whose responses have `findings`, and that have a dry run at [`dry_run_path`].
pub const REVIEWED: [&str; 27] = [
    "agents/{agent}/drain",
    "agents/{agent}/gone",
    "agents/{agent}/migrate",
    "apply",
    "apply-sets/{set}/prune",
    "apply-sites",
    "cluster/enrollments/{fingerprint}/approve",
    "cluster/nodes/{node}/evict",
    "groups/{group}/stop",
    "ingress/disable",
    "ingress/enable",
    "named-volumes/{volume}/remove",
    "outage/end-wait",
    "projects/{project}/apply",
    "projects/{project}/restart",
    "projects/{project}/resume",
    "projects/{project}/rollback",
    "projects/{project}/stop",
    "projects/{project}/suspend",
    "reboots/start",
    "secrets/{secret}/delete",
    "services/{service}/restart",
    "services/{service}/rollback",
    "services/{service}/scale",
    "services/{service}/stop",
    "site-rollouts/{name}/remove",
    "site-rollouts/{name}/rollback",
];

/// `GET` with `/SELECTOR` returns a [`Loss`].
pub const LOSS_PATH: &str = "/shoal/v1/loss";

/// The path that returns a [`DryRun`] of a request to `path`. A master without dry runs answers 404 there, whereas it
/// would ignore a query parameter and make the change.
pub fn dry_run_path(path: &str) -> String {
    path.replacen("/shoal/v1/", "/shoal/v1/dry-run/", 1)
}

/// What a change would cause. Nothing has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DryRun {
    /// Its consequences, the worst first.
    pub findings: Vec<Warning>,
}

/// The result of a change, with its consequences.
#[derive(Clone, Debug, Serialize)]
pub struct Reviewed<T> {
    /// The result.
    #[serde(flatten)]
    pub result: T,
    /// What its dry run reports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// What would happen if some machines lost their power.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Loss {
    /// Their names.
    pub machines: Vec<String>,
    /// The services that would be affected, those that stop first.
    pub services: Vec<LostService>,
    /// The data on those machines.
    pub data: Vec<LostData>,
    /// The masters, and each site that would lose an agent.
    pub majorities: Vec<Majority>,
    /// The same as consequences, with the connections and routes that would break.
    pub findings: Vec<Warning>,
}

/// What would happen to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostService {
    /// Its id.
    pub service: String,
    /// Its state afterwards.
    pub outcome: Outcome,
    /// The number of its instances now.
    pub before: u32,
    /// The number of its instances once all replacements have started.
    pub after: u32,
    /// Why instances are not replaced, or what their replacements lack.
    pub detail: String,
}

/// The state of a service after the loss of machines.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LossOutcome")]
pub enum Outcome {
    /// No instance runs.
    Stops,
    /// Fewer instances run.
    Shrinks,
    /// It starts on another agent from a snapshot.
    FailsOver,
    /// Every lost instance is replaced on another agent.
    Moves,
}

impl Outcome {
    /// The word for people.
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Stops => "stops",
            Outcome::Shrinks => "shrinks",
            Outcome::FailsOver => "fails over",
            Outcome::Moves => "moves",
        }
    }
}

/// A volume or a host directory on a lost machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostData {
    /// What it is, such as `volume /shop/data`.
    pub name: String,
    /// The name of its agent.
    pub agent: String,
    /// Its newest copy elsewhere. Null if it has none.
    pub copy: Option<DataCopy>,
}

/// A snapshot or an off-site backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataCopy {
    /// The agent that has the snapshot. Null for an off-site backup.
    pub agent: Option<String>,
    /// The age of its data.
    pub age_seconds: u64,
}

/// The voters of the masters, or the agents of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Majority {
    /// The name of the site. Null for the masters.
    pub site: Option<String>,
    /// How many would be up.
    pub remaining: u32,
    /// How many there are.
    pub total: u32,
    /// Whether more than half would be up.
    pub holds: bool,
}
