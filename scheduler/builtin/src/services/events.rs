//! Events about instances and deployments, for the event streams.

use std::sync::Arc;

use shoal_api::network::Joined;
use shoal_api::service::DeploymentId;
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec, TaskState, Timestamp};

use super::{Action, Consequence, DeploymentRow, MigrationEvent};

/// What is heard of an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct News {
    /// Of which service.
    pub service: ServiceId,
    /// Which.
    pub instance: InstanceId,
    /// Of which of its tasks.
    pub part: Part,
    /// The version of its service that it was made for.
    pub version: Timestamp,
    /// Where it is.
    pub agent: AgentId,
    /// The name of that machine.
    pub host: Arc<str>,
    /// Its ports there.
    pub ports: Vec<u16>,
    /// The networks that it is in, if it has any of its own.
    pub networks: Vec<Joined>,
    /// What.
    pub what: Heard,
    /// For people.
    pub message: Arc<str>,
    /// What it runs, where a check of it failed that stands there.
    pub definition: Option<Arc<ServiceSpec>>,
}

/// Of which task of an instance something is heard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Of the only one.
    Alone,
    /// Of all containers of a pod together.
    Pod,
    /// Of the container of that name.
    Container(Arc<str>),
}

/// What is heard of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// Its task has another state.
    State(TaskState),
    /// Its health is another.
    Health {
        /// Whether it is good.
        healthy: bool,
    },
    /// A health check failed, and that counts.
    CheckFailed,
    /// Its task was ended because its health checks failed too often.
    Condemned,
    /// Its migration started or ended.
    Migration(MigrationEvent),
}

/// What happened to a deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Story {
    /// Which.
    pub deployment: DeploymentId,
    /// Of all that it changes.
    pub version: Timestamp,
    /// Its steps.
    pub steps: Arc<Vec<Vec<Action>>>,
    /// The definitions that it brings, once it begins.
    pub written: Vec<(ServiceId, Arc<ServiceSpec>)>,
    /// What there was of all that it changes, once it begins.
    pub before: Vec<(ServiceId, Option<Arc<ServiceSpec>>)>,
    /// Which is under way, from 0.
    pub current: u32,
    /// What.
    pub turn: Turn,
}

/// A turn in the life of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// It began.
    Began,
    /// A step is done.
    StepDone,
    /// All of it is.
    Succeeded,
    /// It was ended before.
    Failed,
}

impl Turn {
    /// For people.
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
    pub(super) fn tell(&self, number: u64, turn: Turn) -> Consequence {
        Consequence::Told(self.story(number, turn))
    }

    pub(super) fn story(&self, number: u64, turn: Turn) -> Story {
        Story {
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
