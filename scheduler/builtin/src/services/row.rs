//! The stored rows of services, instances and deployments. Their encodings are frozen.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::check::Found;
use shoal_api::network::Joined;
use shoal_api::policy::Attempts;
use shoal_api::{
    AgentId, InstanceId, Instant, Origin, ServiceId, ServiceSpec, TaskState, Timestamp,
};
use shoal_ledger::Row;

use super::{ContainerRow, GroupChange, RoomGiven, RoomMade};

/// A service. A *version* is any write of its definition. A *configuration* is what its instances run, identified by
/// the time `configured`; scaling creates a version but keeps the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRow {
    /// Never reused. It is part of each instance id.
    pub number: u64,
    /// The newest definition.
    pub spec: Arc<ServiceSpec>,
    /// When `spec` was written. Unique within the service.
    pub version: Timestamp,
    /// When the instance count last changed.
    pub scaled: Timestamp,
    /// The time of the last restart, or of the last change other than scaling. A rollback to a configuration that
    /// instances still run restores its original time.
    pub configured: Timestamp,
    /// The target of reconciliation. It becomes `spec` when the deployment reaches this service.
    pub goal: Goal,
    pub delay: Delay,
    /// The most recent instance failure.
    pub failure: Option<Arc<Failure>>,
    /// The last preemption in favour of this service.
    pub room: Option<Box<RoomMade>>,
    /// The last preemption of this service's instances.
    pub gave: Option<Box<RoomGiven>>,
}

impl ServiceRow {
    /// Whether it has failed before it could finish, so that applying the same definition starts it again.
    pub fn awaits_retry(&self) -> bool {
        self.delay.is_for_ever() && self.spec.supervision().stays_finished
    }
}

/// The desired state that reconciliation converges on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    pub spec: Arc<ServiceSpec>,
    pub version: Timestamp,
    /// Instances with any other `configured` time are outdated.
    pub configured: Timestamp,
    pub instances: u32,
    pub pace: Pace,
    /// The previous goal, until the update that replaces it is complete.
    pub former: Option<Arc<Former>>,
    /// How many instances of this configuration have failed since `since`.
    pub failures: u32,
    /// When the goal was set, or its deadline last restarted.
    pub since: Instant,
}

/// A definition whose instances are being replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    pub spec: Arc<ServiceSpec>,
    pub version: Timestamp,
    /// Identifies its instances.
    pub configured: Timestamp,
}

impl Goal {
    /// The definition of a configuration. Falls back to the newest one if it is neither that nor the former one.
    pub fn definition(&self, configured: Timestamp) -> &Arc<ServiceSpec> {
        match &self.former {
            Some(former) if former.configured == configured => &former.spec,
            Some(_) | None => &self.spec,
        }
    }

    /// How many instances should run the newest definition at this stage of the update.
    pub fn newest(&self) -> u32 {
        match self.pace {
            Pace::Goes | Pace::Held => self.instances,
            Pace::Upto(count) => count.min(self.instances),
        }
    }

    /// The `configured` time of the newest or the former definition, whichever has the hash `config`.
    pub fn time_of(&self, config: u64) -> Option<Timestamp> {
        if self.spec.config == config {
            return Some(self.configured);
        }
        let former = self.former.as_ref();
        let former = former.filter(|former| former.spec.config == config);
        former.map(|former| former.configured)
    }

    /// Whether this goal rolls back an unfinished update.
    pub fn goes_back(&self) -> bool {
        let former = self.former.as_ref();
        former.is_some_and(|former| former.configured > self.configured)
    }

    /// Whether an instance of this configuration may be pending.
    pub(super) fn wants(&self, configured: Timestamp) -> bool {
        let is_kept = |former: &Arc<Former>| former.configured == configured;
        let keeps = self.pace != Pace::Goes;
        configured == self.configured || (keeps && self.former.as_ref().is_some_and(is_kept))
    }

    pub(super) fn to_former(&self) -> Former {
        Former {
            spec: Arc::clone(&self.spec),
            version: self.version,
            configured: self.configured,
        }
    }
}

/// How far an update may replace outdated instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// Replace all of them.
    Goes,
    /// Update this many instances and keep the others: a canary step, a batch or a pause.
    Upto(u32),
    /// The deployment was cancelled, so outdated instances count as up to date.
    Held,
}

/// The restart backoff of a service or an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delay {
    /// The length of the last backoff. Zero before the first failure.
    pub wait: Duration,
    /// No instance starts before this time. [`Instant::NEVER`] at the restart limit.
    pub until: Instant,
    pub tries: Tries,
}

/// The failures that count towards the restart limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tries {
    /// The time of the first one.
    pub since: Instant,
    pub count: u32,
}

impl Delay {
    /// Whether the restart limit has been reached.
    pub fn is_for_ever(self) -> bool {
        self.until == Instant::NEVER
    }
}

impl Tries {
    /// Counts a failure. One outside the limit's window starts a new window.
    pub(super) fn and_one(self, limit: Attempts, now: Instant) -> Tries {
        match self.count > 0 && now.since(self.since) <= limit.within {
            true => Tries {
                count: self.count.saturating_add(1),
                ..self
            },
            false => Tries {
                since: now,
                count: 1,
            },
        }
    }
}

/// An unexpected termination of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The task id.
    pub task: Arc<str>,
    pub state: TaskState,
    pub message: Arc<str>,
    pub host: Arc<str>,
    pub agent: Option<AgentId>,
    pub at: Timestamp,
    /// The version of the service that the instance was created for.
    pub version: Timestamp,
    /// When the task started running, or else when it was placed.
    pub began: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRow {
    /// The version of the service that it was created for.
    pub version: Timestamp,
    /// Identifies the configuration that it runs.
    pub configured: Timestamp,
    pub stage: Stage,
}

/// Whether an instance has a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The instance is pending: it waits for placement.
    Waiting {
        since: Timestamp,
    },
    Placed(Box<Placed>),
}

/// An instance with a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    pub agent: AgentId,
    /// The agent's host name or address.
    pub host: Arc<str>,
    /// In the order of the service's ports.
    pub ports: Vec<u16>,
    /// As last reported.
    pub state: TaskState,
    /// `None` without a health check, and until its first result counts.
    pub healthy: Option<bool>,
    /// Whether it has health checks.
    pub checked: bool,
    /// The last result of its informational check.
    pub found: Option<Found>,
    /// Whether it has passed its readiness check, or has none.
    pub ready: bool,
    /// Since when it has been [serving](Placed::serves) without interruption.
    pub steady: Option<Instant>,
    /// When it was placed.
    pub staged: Timestamp,
    /// When it started running.
    pub started: Option<Timestamp>,
    /// Since when it has been unreachable.
    pub lost: Option<Instant>,
    pub fate: Fate,
    /// The state of each container of a pod. The other fields aggregate them.
    pub containers: Box<[ContainerRow]>,
    /// The container networks that it has joined.
    pub networks: Vec<Joined>,
}

/// Whether a placed instance should keep running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    Stays,
    /// A kill has been requested.
    Ends,
}

impl InstanceRow {
    /// `None` while the instance is pending.
    pub fn placed(&self) -> Option<&Placed> {
        match &self.stage {
            Stage::Waiting { .. } => None,
            Stage::Placed(placed) => Some(placed),
        }
    }

    /// Since when the instance has been pending.
    pub fn waits_since(&self) -> Option<Timestamp> {
        match self.stage {
            Stage::Waiting { since } => Some(since),
            Stage::Placed(_) => None,
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.placed().is_none()
    }

    /// Whether it is pending, or placed and not stopping.
    pub(super) fn stays(&self) -> bool {
        self.placed().is_none_or(|it| it.fate == Fate::Stays)
    }
}

impl Placed {
    /// Whether the instance is *serving*: running, not stopping, ready, and healthy if it has health checks.
    pub fn serves(&self) -> bool {
        let healthy = !self.checked || self.healthy == Some(true);
        self.state == TaskState::Running && self.fate == Fate::Stays && healthy && self.ready
    }

    /// Whether it is reachable and not stopping.
    pub(super) fn is_live(&self) -> bool {
        self.fate == Fate::Stays && self.lost.is_none()
    }

    /// Whether it has been serving for at least `watch`.
    pub(super) fn has_served(&self, watch: Duration, now: Instant) -> bool {
        self.steady.is_some_and(|since| since + watch <= now)
    }
}

/// The health check history of an instance or a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthRow {
    /// When it first became healthy.
    pub first_good: Option<Timestamp>,
    /// When it last became healthy.
    pub last_good: Option<Timestamp>,
    /// When a check last failed.
    pub last_bad: Option<Timestamp>,
    /// The message of that failure.
    pub cause: Arc<str>,
    /// The number of consecutive failures.
    pub failures: u32,
}

/// One retained version of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRow {
    pub spec: Arc<ServiceSpec>,
    /// [`ServiceRow::scaled`] at this version.
    pub scaled: Timestamp,
    /// [`ServiceRow::configured`] at this version.
    pub configured: Timestamp,
}

/// What a step of a deployment does to one service. Source: Marathon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// Create the service, without instances.
    Start,
    /// Remove the service.
    Stop,
    /// Change its instance count.
    Scale,
    /// Replace its instances.
    Restart,
}

/// One action of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    pub kind: ActionKind,
    pub service: ServiceId,
    /// The number of the service.
    pub number: u64,
    /// Whether the service is a pod.
    pub pod: bool,
}

/// A group of services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRow {
    /// The services and groups that are deployed before any service of this group.
    pub dependencies: Vec<Arc<str>>,
    /// When anything in the group last changed.
    pub version: Timestamp,
}

/// The undo record of one change: a version of the root group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRow {
    /// The previous version of each changed service. `None` if the change created it.
    pub services: Vec<(ServiceId, Option<Timestamp>)>,
    /// The changes that restore the groups.
    pub groups: Vec<GroupChange>,
}

/// The plan and the progress of one change to services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentRow {
    /// The version that it gives to every changed service.
    pub version: Timestamp,
    /// Steps run in sequence, and the actions of one step concurrently.
    pub steps: Arc<Vec<Vec<Action>>>,
    /// The position of the running step in `steps`.
    pub current: u32,
    /// The previous definition of each changed service. `None` if the deployment created it.
    pub before: Vec<(ServiceId, Option<Arc<ServiceSpec>>)>,
    /// The changes that restore the groups in a rollback.
    pub groups: Vec<GroupChange>,
    pub began: Instant,
    /// The reason, while it is paused.
    pub paused: Option<Arc<str>>,
    /// The reason, if this is a rollback. A rollback is never rolled back automatically, so two cannot undo each other.
    pub undoes: Option<Arc<str>>,
    pub done: Done,
}

/// The outcome of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Running or paused.
    Not,
    /// Succeeded, and briefly still listed among the running deployments.
    Now,
    /// Succeeded.
    All,
    /// Cancelled, superseded or rolled back, for this reason.
    Failed(Arc<str>),
}

impl DeploymentRow {
    /// Whether it has not ended. A paused deployment counts as running.
    pub fn runs(&self) -> bool {
        self.done == Done::Not
    }

    /// The actions of the current step. Empty once the deployment has ended.
    pub fn step(&self) -> &[Action] {
        let step = self.steps.get(self.current as usize);
        step.filter(|_| self.runs()).map_or(&[], Vec::as_slice)
    }
}

/// The value of a table that is a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark;

/// The path of the service with a given number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named(pub ServiceId);

/// What happens when a timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Due {
    /// Reconcile the service with this number.
    Service(u64),
    /// Stop listing a successful deployment as running.
    Deployment(u64),
    /// Retry the destruction of a home's volumes.
    Home(InstanceId),
    /// End the hold after a restore.
    Hold,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count(pub u64);

impl Row for ServiceRow {}
impl Row for InstanceRow {}
impl Row for HealthRow {}
impl Row for VersionRow {}
impl Row for DeploymentRow {}
impl Row for GroupRow {}
impl Row for RootRow {}
impl Row for Mark {}
impl Row for Named {}
impl Row for Count {}

/// An [`AgentId`] in a protobuf row.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct AgentRef {
    #[prost(fixed64, tag = "1")]
    origin_high: u64,
    #[prost(fixed64, tag = "2")]
    origin_low: u64,
    #[prost(uint64, tag = "3")]
    number: u64,
}

impl From<AgentId> for AgentRef {
    fn from(id: AgentId) -> AgentRef {
        AgentRef {
            origin_high: (id.origin.0 >> 64) as u64,
            origin_low: id.origin.0 as u64,
            number: id.number,
        }
    }
}

impl From<AgentRef> for AgentId {
    fn from(id: AgentRef) -> AgentId {
        AgentId {
            origin: Origin((u128::from(id.origin_high) << 64) | u128::from(id.origin_low)),
            number: id.number,
        }
    }
}

/// All instance ids of a service.
pub(super) fn ids_of(service: u64) -> RangeInclusive<InstanceId> {
    let id = |number| InstanceId { service, number };
    id(0)..=id(u64::MAX)
}
