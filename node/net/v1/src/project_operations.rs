//! The requests that apply, restart, suspend, resume, roll back or stop a whole project, and the operation that results.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_client::secrets::SecretValue;
use shoal_spec::apply::Apply;
pub use shoal_spec::operations::{Action, Kind, State, Verb};
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::AppliedSites;

use crate::warning::Warning;

/// `POST` to `/PROJECT/VERB` returns a [`StartedOperation`].
pub const PATH: &str = "/shoal/v1/projects";
/// `GET` returns [`ProjectOperations`], and with `/ID` one [`ProjectOperation`].
pub const OPERATIONS_PATH: &str = "/shoal/v1/project-operations";

/// The default of `timeout_seconds`.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

/// A request to restart, suspend, resume or roll back a project.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AlterProject {
    /// Whether to cancel deployments in progress.
    pub force: bool,
    /// After this time, a stage that is still in progress fails, and the later ones never start. The default is 600.
    pub timeout_seconds: Option<f64>,
}

/// A request to remove the services and jobs of a project.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StopProject {
    /// Whether to cancel even a deployment that also changes services outside the project.
    pub force: bool,
    /// Whether its named volumes then move to the trash. External volumes stay, and those that others use.
    pub volumes: bool,
    /// Whether `volumes` includes those that stand for relative directories of a Compose file, such as `./data`.
    pub directories: bool,
    /// After this time, a stage that is still in progress fails, and the later ones never start. The default is 600.
    pub timeout_seconds: Option<f64>,
}

/// A request to create or update a project. A refusal changes nothing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApplyProject {
    /// The definitions without `sites`. Its `force` applies to the whole request.
    pub apply: Apply,
    /// The definitions with `sites`.
    pub sites: Vec<MultiSite>,
    /// The ids of the project's services that must have stopped before the definitions are written.
    pub remove: Vec<String>,
    /// New values of secrets in base64, by name.
    #[schemars(with = "BTreeMap<String, String>")]
    pub secrets: BTreeMap<String, SecretValue>,
    /// Edits to the files of named volumes, which are written first.
    pub files: Vec<EditedFiles>,
    /// After this time, a stage that is still in progress fails, and the later ones never start. The default is 600.
    pub timeout_seconds: Option<f64>,
}

/// What `PUT volumes/files` would receive.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EditedFiles {
    /// The full name of the volume.
    pub volume: String,
    /// The generation that the comparison returned.
    pub generation: u64,
    /// The stream of edits, in base64.
    #[schemars(with = "String")]
    pub stream: SecretValue,
}

/// An operation that the master has accepted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StartedOperation {
    /// Its state after its first stage has started.
    pub operation: ProjectOperation,
    /// For an apply, what happens to the sites of each definition with `sites`, by name.
    pub sites: BTreeMap<String, AppliedSites>,
    /// Its warnings and notes.
    pub findings: Vec<Warning>,
}

/// The operations that are in progress or have ended recently, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectOperations {
    /// Those that the caller can see.
    pub operations: Vec<ProjectOperation>,
}

/// Changes to a project, in stages. The leader starts a stage when the one before it has succeeded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectOperation {
    /// Its id. Null if the request itself made all changes.
    pub id: Option<u64>,
    /// The absolute path of the project.
    pub project: String,
    /// What it does.
    pub verb: Verb,
    /// Its state.
    pub state: State,
    /// Why it failed.
    pub error: Option<String>,
    /// The principal that requested it.
    pub author: Option<String>,
    /// Its stages in order. Empty if there is nothing to change.
    pub stages: Vec<ProjectStage>,
}

/// Changes that are made together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectStage {
    /// Whether its changes have been committed.
    pub started: bool,
    /// Whether it only orders a removal. The next stage then starts even if this one fails.
    pub optional: bool,
    /// Why the next stage started although this one had not succeeded.
    pub warning: Option<String>,
    /// One for each object.
    pub changes: Vec<ProjectChange>,
}

/// What happens to one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectChange {
    /// The kind of the object.
    pub kind: Kind,
    /// The id of a service or a volume, or the name of a job or a lane.
    pub name: String,
    /// Whether it is a definition with `sites`.
    pub sites: bool,
    /// What happens to it.
    pub action: Action,
    /// The instances of a scaling, or the number of the version that a rollback restores.
    pub number: Option<u64>,
    /// Whether it needs no change, or is kept.
    pub unchanged: bool,
    /// Whether the leader has finished with this volume.
    pub done: bool,
    /// Why a volume is kept, or else why its change failed.
    pub message: Option<String>,
    /// The id of a service's deployment, once its stage has started and until that is pruned.
    pub deployment: Option<String>,
    /// The timestamp of the version that this deployment created.
    pub version: Option<String>,
}
