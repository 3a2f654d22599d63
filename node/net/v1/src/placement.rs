//! The route and documents that explain and predict placement, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// `POST` of a [`PlanRequest`] returns a [`Plan`](crate::services::Plan) and changes nothing.
/// A master of release 0.1.0 answers 404.
pub const PLAN_PATH: &str = "/shoal/v1/plan";

/// Where the next task of a service, a job or a run can start, and why it cannot start elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placement {
    /// How many agents the cluster has, in any state.
    pub agents: u32,
    /// How many of them can start the task now.
    pub feasible: u32,
    /// Whether every agent is excluded by a permanent reason.
    pub permanent: bool,
    /// Every reason that applies, permanent ones first. An agent can have several.
    pub reasons: Vec<Reason>,
}

/// One reason why some agents cannot start a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reason {
    /// What it is about: `constraint`, `region`, `version`, `ports`, `volumes`, `occupied`, `agent_state`, `offered`,
    /// `quota`, `permission`, `subnet`, or the name of a resource, such as `mem`.
    pub kind: String,
    /// Whether it would also apply to an idle cluster, so that waiting does not help.
    pub permanent: bool,
    /// The reason with its figures.
    pub message: String,
    /// How many agents it applies to; 0 if it is not about agents.
    pub agents: u32,
    /// The names of the first of them. Empty for a token with a prefix.
    pub names: Vec<String>,
}

/// The definitions whose placement is tried together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PlanRequest {
    /// The apps and pods that would be created or updated.
    pub services: Vec<PlannedService>,
    /// The ids of the services that would be removed.
    pub removed: Vec<String>,
    /// Jobs in Chronos' format. One run of each is tried after the services.
    pub jobs: Vec<Map<String, Value>>,
    /// Native definitions. With this field the request is a dry run: it is refused if applying it would be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub apply: Option<shoal_spec::apply::Apply>,
}

/// An app or a pod whose placement is tried.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlannedService {
    /// The absolute service id.
    pub id: String,
    /// The wanted number of instances.
    pub instances: u32,
    /// In Marathon's format, without the id and the number of instances.
    pub definition: Map<String, Value>,
}

/// Whether the definitions of a plan would fit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forecast {
    /// What would not fit.
    pub unplaced: Vec<Unplaced>,
    /// False if the request was too large to try every instance.
    pub complete: bool,
}

/// A service or job that would not fit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unplaced {
    /// The service id or the job name.
    pub name: String,
    /// What finds no agent.
    #[serde(flatten)]
    pub shortfall: Shortfall,
    /// Whether the service has a priority, and so might make room by preempting other tasks.
    pub may_preempt: bool,
    /// Why, in the cluster as the plan would leave it.
    pub placement: Placement,
}

/// The tasks that find no agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum Shortfall {
    /// Some instances of a service.
    Instances {
        /// How many do not fit.
        missing: u32,
        /// How many the service should have.
        wanted: u32,
    },
    /// The extra instance that a rolling update starts before it stops an old one.
    Surge,
    /// A run of a job.
    Run,
}
