//! The route and documents of `shoal why`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::deployments::Deployment;
use crate::placement::Placement;
use crate::scaling::AutoscalingStatus;
use crate::status::JobStatus;

/// `GET` of this path, a slash and a percent-encoded name returns a [`Diagnosis`].
pub const PATH: &str = "/shoal/v1/why";

/// Why something is pending. The field `service`, `job` or `framework` identifies the form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Diagnosis {
    /// For a service.
    Service(Box<ServiceDiagnosis>),
    /// For a job.
    Job(Box<JobStatus>),
    /// For a framework, or a pending task of a run.
    Framework(Box<FrameworkDiagnosis>),
}

/// Why a service is not in its desired state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceDiagnosis {
    /// The service id.
    pub service: String,
    /// The number of instances in its definition.
    pub instances: u32,
    /// The current target, which differs from `instances` during an unfinished or cancelled deployment.
    pub kept: InstanceTarget,
    /// Its state in `shoal status`. While it is `dark`, the counts are the last that its site has reported.
    #[serde(default)]
    pub state: String,
    /// The wanted number of instances in `shoal status`.
    #[serde(default)]
    pub wanted: Option<u32>,
    /// Instances that are healthy and ready, as `shoal status` counts them.
    pub serving: u32,
    /// Instances that run, but are unhealthy or not ready.
    pub not_serving: u32,
    /// Instances that are placed, but do not run yet.
    pub starting: u32,
    /// Instances whose agent is disconnected or unreachable.
    pub unreachable: u32,
    /// Instances that are not placed.
    pub waiting: u32,
    /// Its deployment in progress.
    pub deployment: Option<Deployment>,
    /// How long the next launch is delayed after failures.
    pub delay_seconds: Option<f64>,
    /// The hold on all services after a restore.
    pub hold: Option<RestoreHold>,
    /// Set if launches have stopped after too many failures.
    pub given_up: Option<GivenUp>,
    /// The dependency after whose first passed check it starts again, because it failed before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited_check: Option<String>,
    /// Names the indexes that have reached the limit under `restart.per_index`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exhaustion: Option<String>,
    /// Its priority level.
    pub priority: Option<i16>,
    /// The last preemption of other tasks for this service.
    pub room: Option<PreemptionMade>,
    /// The last preemption of this service's instances.
    pub gave_room: Option<PreemptionSuffered>,
    /// The last failure of an instance.
    pub last_failure: Option<InstanceFailure>,
    /// Its autoscaling.
    pub scaling: Option<AutoscalingStatus>,
    /// If an instance is waiting, the first obstacle on each connected agent.
    pub agents: Option<AgentObstacles>,
    /// If an instance is waiting, all obstacles with their figures.
    pub placement: Option<Placement>,
    /// Why an instance waits for the lease of an exclusive service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_wait: Option<String>,
    /// Set while Shoal waits for many disconnected agents, and keeps instances of this service on them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<OutageWait>,
}

/// The wait for agents that disconnected together, as it affects one service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OutageWait {
    /// The number of awaited agents.
    pub agents: u32,
    /// The service's instances on them that have no replacement.
    pub instances: u32,
    /// Whether the service is stateless, so that its instances can be replaced during the wait.
    pub stateless: bool,
    /// When the wait ends at the latest.
    pub until: f64,
}

/// The instances that the scheduler maintains for a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceTarget {
    /// Their number.
    pub instances: u32,
    /// How many of them have an earlier definition.
    pub old: u32,
}

/// After a restore, no instance starts or stops until the known agents have reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreHold {
    /// The number of agents that have not reported.
    pub agents: u32,
    /// The longest remaining wait.
    pub seconds: f64,
}

/// A service whose restart limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GivenUp {
    /// The number of failures after which launches stopped.
    pub failures: u32,
}

/// A preemption that made room for a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreemptionMade {
    /// The number of preempted tasks.
    pub ended: u32,
    /// Their host, if its agent is still registered.
    pub host: Option<String>,
    /// When it happened.
    pub time: f64,
}

/// A preemption of a service's instances.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreemptionSuffered {
    /// The number of preempted instances.
    pub ended: u32,
    /// The id of the service that got the room, or `another service` if the caller cannot see it.
    #[serde(rename = "for")]
    pub by: String,
    /// When it happened.
    pub time: f64,
}

/// How an instance failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceFailure {
    /// The task id.
    pub task: String,
    /// Its last state, such as `TASK_FAILED`.
    pub state: String,
    /// The message of that state.
    pub message: String,
    /// The host of its agent.
    pub host: String,
    /// When it failed.
    pub time: f64,
}

/// Counts each connected agent once, under `free_enough`, `not_schedulable` (it fits, but is cordoned, drained or out of
/// disk space), `quota_limit` (it fits, but the role's quota is used up), `excluded_by_constraints`, `volumes` (they are
/// on another agent), or the resource that it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AgentObstacles {
    /// The number of connected agents.
    pub connected: u32,
    /// The counts that are not 0.
    #[serde(flatten)]
    pub counts: BTreeMap<String, u32>,
}

/// Why a framework gets no offers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FrameworkDiagnosis {
    /// The framework id.
    pub framework: String,
    /// Its name.
    pub name: Option<String>,
    /// Whether it is subscribed.
    pub connected: bool,
    /// The number of its tasks that hold resources.
    pub tasks: u32,
    /// The number of its outstanding offers.
    pub offers: u32,
    /// The number of outstanding offers to other frameworks.
    pub offers_of_others: u32,
    /// How long resources are withheld, because it left their offers unanswered while other frameworks waited.
    pub hoarded_for_seconds: Option<f64>,
    /// Its roles.
    pub roles: Vec<RoleDiagnosis>,
    /// The pending task, if the request named one.
    pub task: Option<TaskDiagnosis>,
}

/// Why a task of a run is pending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskDiagnosis {
    /// The task id.
    pub id: String,
    /// The resources that it needs, such as `cpus:1; mem:64`.
    pub resources: String,
    /// The number of connected agents.
    pub agents: u32,
    /// How many of them could run it if they were idle.
    pub large_enough: u32,
    /// How many of them have enough free resources.
    pub free_enough: u32,
    /// All obstacles with their figures.
    pub placement: Option<Placement>,
}

/// Why a framework gets no offers in one of its roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RoleDiagnosis {
    /// The role.
    pub role: String,
    /// Whether the allocator considers the framework in this role.
    pub wants_offers: bool,
    /// Whether the framework has suppressed offers.
    pub suppressed: bool,
    /// The dominant share of the cluster, from 0 to 1.
    pub share: f64,
    /// How many competitors for offers come first.
    pub ahead: u32,
    /// The quota of the top-level role.
    pub quota: Option<QuotaDiagnosis>,
    /// The framework's minimum offers as resource strings, of which any one suffices.
    pub own_minimum: Option<Vec<String>>,
    /// Why the agents are not offered.
    pub agents: OfferObstacles,
    /// The time until its first filter expires.
    pub filtered_for_seconds: Option<f64>,
}

/// A quota and its consumption, as resource strings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuotaDiagnosis {
    /// The top-level role.
    pub role: String,
    /// What the role is guaranteed.
    pub guarantees: String,
    /// What it may use at most.
    pub limits: String,
    /// What it uses, including offers.
    pub consumed: Option<String>,
}

/// Counts each agent once, under the first reason why it is not offered to a framework.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OfferObstacles {
    /// Nothing prevents an offer.
    pub offerable: u32,
    /// The agent is disconnected, cordoned or drained.
    pub not_connected: u32,
    /// An offer is being made.
    pub being_offered: u32,
    /// Too few resources are free for an offer.
    pub nothing_free: u32,
    /// The agent accepts only work that names its site.
    #[serde(default)]
    pub confined_to_site: u32,
    /// The framework's offer constraints exclude the agent.
    pub excluded_by_constraints: u32,
    /// The agent has GPUs, and the framework lacks `GPU_RESOURCES`.
    pub gpus_not_asked_for: u32,
    /// The agent is outside the masters' region, and the framework lacks `REGION_AWARE`.
    pub other_region: u32,
    /// The free resources are reserved for other roles, or need a capability that the framework lacks.
    pub reserved_for_others: u32,
    /// Less is free than the framework's minimum offer, but enough for other frameworks.
    pub below_own_minimum: u32,
    /// An offer would exceed the role's quota.
    pub quota_limit: u32,
    /// The resources are held back for the guarantees of other roles.
    pub held_for_guarantees: u32,
    /// The framework has declined the resources.
    pub filtered: u32,
}
