//! Events about instances and deployments, for the event streams.

use std::sync::Arc;

use shoal_api::network::Joined;
use shoal_api::service::DeploymentId;
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec, TaskState, Timestamp};

use super::{Action, Consequence, DeploymentRow};

/// An event about an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceEvent {
    pub service: ServiceId,
    pub instance: InstanceId,
    pub part: Part,
    /// The version of the service that the instance was created for.
    pub version: Timestamp,
    pub agent: AgentId,
    /// The agent's host name or address.
    pub host: Arc<str>,
    pub ports: Vec<u16>,
    /// The container networks that it has joined.
    pub networks: Vec<Joined>,
    pub what: InstanceEventKind,
    pub message: Arc<str>,
    /// The definition with the failed check. Set only for [`InstanceEventKind::CheckFailed`].
    pub definition: Option<Arc<ServiceSpec>>,
}

/// Which task of an instance an event is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// The only task.
    Alone,
    /// The pod as a whole.
    Pod,
    /// The container with this name.
    Container(Arc<str>),
}

/// The kind of an instance event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstanceEventKind {
    /// The task changed its state.
    State(TaskState),
    /// Its health changed.
    Health { healthy: bool },
    /// A health check failed, and counts towards the limit.
    CheckFailed,
    /// The task was killed after too many failed health checks.
    Condemned,
    /// Its migration started or ended.
    Migration(MigrationEvent),
}

/// An event about a deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentEvent {
    pub deployment: DeploymentId,
    /// The version that the deployment gives to every changed service.
    pub version: Timestamp,
    pub steps: Arc<Vec<Vec<Action>>>,
    /// The new definitions. Set only for [`Turn::Began`].
    pub written: Vec<(ServiceId, Arc<ServiceSpec>)>,
    /// The previous definitions. Set only for [`Turn::Began`].
    pub before: Vec<(ServiceId, Option<Arc<ServiceSpec>>)>,
    /// The position of the running step in `steps`.
    pub current: u32,
    pub turn: Turn,
}

/// The kind of a deployment event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    Began,
    StepDone,
    Succeeded,
    /// It was cancelled, superseded or rolled back.
    Failed,
}

impl Turn {
    /// Its name in events and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Turn::Began => "began",
            Turn::StepDone => "step_done",
            Turn::Succeeded => "succeeded",
            Turn::Failed => "failed",
        }
    }
}

impl DeploymentRow {
    pub(super) fn event(&self, number: u64, turn: Turn) -> Consequence {
        Consequence::DeploymentEvent(self.story(number, turn))
    }

    pub(super) fn story(&self, number: u64, turn: Turn) -> DeploymentEvent {
        DeploymentEvent {
            deployment: DeploymentId(number),
            version: self.version,
            steps: Arc::clone(&self.steps),
            written: Vec::new(),
            before: Vec::new(),
            current: self.current,
            turn,
        }
    }
}

/// A change in the migration of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationEvent {
    /// The instance is marked for migration.
    Started,
    /// The instance stays.
    Cancelled,
    /// A drain stops the instance without a healthy replacement.
    Stopped,
}

impl MigrationEvent {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            MigrationEvent::Started => "started",
            MigrationEvent::Cancelled => "cancelled",
            MigrationEvent::Stopped => "stopped",
        }
    }
}
