//! The list of services, the actions on one service, and definitions as TOML.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;
use shoal_spec::apply::{Apply, Outcome};
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::AppliedSites;

use crate::placement::Forecast;
use crate::status::ServiceSummary;

/// `GET` returns a [`ServiceList`]. `POST` to `/ID/VERB` returns a [`ServiceChanged`].
pub const PATH: &str = "/shoal/v1/services";

/// The values of [`ServiceSummary::state`].
pub const STATES: [&str; 7] = [
    "healthy",
    "deploying",
    "degraded",
    "down",
    "suspended",
    "dark",
    "completed",
];

/// A page of the services that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceList {
    /// Ordered by id.
    pub services: Vec<ServiceEntry>,
    /// The number of matching services on all pages.
    pub total: usize,
}

/// The health of a service, and what it runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceEntry {
    /// Its health and rollout.
    #[serde(flatten)]
    pub summary: ServiceSummary,
    /// What sets its number of instances: `fixed`, `autoscaled`, or `system` for one on each agent.
    pub scaling: String,
    /// When its current version was written.
    pub changed: f64,
    /// The site whose agents run it.
    pub site: Option<String>,
    /// The image of its main container.
    pub image: Option<String>,
    /// The beginning of the command of its main container.
    pub command: Option<String>,
    /// The names of its sidecars.
    pub sidecars: Vec<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The CPUs of one instance.
    pub cpus: f64,
    /// The memory of one instance, in MiB.
    pub memory: f64,
    /// Its instance counts, last failure and dependencies. Absent before release 0.4.0.
    pub details: Option<ServiceDetails>,
}

/// The instance counts, the last failure and the dependencies of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceDetails {
    /// The number of instances in its current definition.
    pub instances: u32,
    /// Instances of any version that have started and are reachable.
    pub running: u32,
    /// Instances that pass their health checks. Null if it has no health check.
    pub passing: Option<u32>,
    /// Whether a deployment in progress changes it.
    pub deploying: bool,
    /// Why an instance last failed.
    pub last_failure: Option<String>,
    /// The absolute paths of the services, groups and jobs that it depends on.
    pub depends_on: Vec<String>,
}

/// A request to change the number of instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScaleService {
    /// The new number. 0 suspends the service.
    pub instances: u32,
    /// Whether to cancel a deployment in progress.
    #[serde(default)]
    pub force: bool,
}

/// A request to remove a service or a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StopService {
    /// Whether to cancel a deployment in progress.
    pub force: bool,
    /// Whether the sized volumes move to the trash. Otherwise the next service with the same id uses them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub volumes: bool,
}

/// A request to restart a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlterService {
    /// Whether to cancel a deployment in progress.
    pub force: bool,
}

/// A request to restore an earlier definition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RollBackService {
    /// The number of the version. By default, the last different release that was healthy, at the current scale.
    pub version: Option<u64>,
    /// Whether to cancel even a deployment that has work left for other services.
    pub force: bool,
}

/// The result of an action on a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceChanged {
    /// The id of the deployment that makes the change. If nothing changed, it is an earlier one.
    pub deployment: String,
    /// The timestamp of the version that this deployment created.
    pub version: String,
    /// Whether the service already had the definition that a rollback would restore.
    pub unchanged: bool,
}

/// Deployed definitions as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SpecText {
    /// The file, as `shoal get` prints it.
    pub toml: String,
    /// What the file does not express.
    pub warnings: Vec<String>,
    /// The name of the definition with `sites` that the file contains, if it has one.
    pub multi_site: Option<String>,
}

/// A file to check and plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TomlPlanRequest {
    /// A native file in TOML, or a Compose file. Its variables need defaults, and its templates need `content`.
    pub toml: String,
}

/// What applying a file would do. If it has errors, all other lists are empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TomlPlan {
    /// Its first errors, ordered by position.
    pub errors: Vec<SpecError>,
    /// One element for each definition, in the order of the file.
    pub changes: Vec<PlannedChange>,
    /// What would not fit. Definitions with `sites` and lanes are not tried.
    pub forecast: Forecast,
    /// The name of a Compose project. One request to `projects/{project}/apply` then takes the two lists below.
    pub project: Option<String>,
    /// The body to send to `apply`, unless all definitions have `sites`.
    pub requests: Vec<Apply>,
    /// The definitions to send to `apply-sites`.
    pub multi_site: Vec<MultiSite>,
}

/// What applying a file would do, and its warnings.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TomlPlan")]
pub struct FilePlan {
    /// The errors or the changes.
    #[serde(flatten)]
    pub plan: TomlPlan,
    /// The keys of a Compose file that Shoal ignores or treats differently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<SpecError>,
}

/// An error in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SpecError {
    /// Its line, from 1.
    pub line: usize,
    /// Its column, from 1.
    pub column: usize,
    /// The key, the problem and the fix.
    pub message: String,
}

/// What would happen to one service, job or lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedChange {
    /// `service`, `job` or `lane`.
    pub kind: String,
    /// The id of the service, or the name of the job or lane.
    pub name: String,
    /// Whether it would be created, updated or left unchanged.
    pub outcome: Outcome,
    /// Its deployed definition as normalized TOML; empty if it has none.
    pub before: String,
    /// Its new definition in the same form.
    pub after: String,
    /// The top-level keys that differ. Empty for a definition with `sites`.
    pub keys: Vec<String>,
    /// For a service without `sites`, what happens to its instances.
    pub instances: Option<PlannedInstances>,
    /// For a definition with `sites`, what happens to each site.
    pub sites: Option<AppliedSites>,
}

/// What a change would do to the instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedInstances {
    /// Their number now.
    pub before: u32,
    /// Their number afterwards. Null for a system service, which has one on each matching agent.
    pub after: Option<u32>,
    /// How many would be replaced by a rolling update.
    pub replaced: u32,
}

/// What applying definitions would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// Whether they would fit.
    #[serde(flatten)]
    pub forecast: Forecast,
    /// One element for each definition in `apply`.
    #[serde(default)]
    pub changes: Vec<PlannedChange>,
    /// The warnings that applying them would print.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same as `warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}
