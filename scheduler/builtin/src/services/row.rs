//! Rows of the ledger about services.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::check::Found;
use shoal_api::network::Joined;
use shoal_api::standing::Attempts;
use shoal_api::{AgentId, InstanceId, Instant, ServiceId, ServiceSpec, TaskState, Timestamp};
use shoal_ledger::Row;

use super::containers::ContainerRow;
use super::groups::GroupChange;
use super::preemption::{RoomGiven, RoomMade};

/// A service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRow {
    /// Never given twice; its instances are known by it.
    pub number: u64,
    /// What was wanted last.
    pub spec: Arc<ServiceSpec>,
    /// When that was written; no two versions of one service are the same.
    pub version: Timestamp,
    /// When the number of instances was changed last.
    pub scaled: Timestamp,
    /// When anything else was, or a restart was wanted. Where it went back to what instances still run: when that was.
    pub configured: Timestamp,
    /// What it is kept at: the last definition, once its deployment has come to it.
    pub goal: Goal,
    /// After failures.
    pub delay: Delay,
    /// The last instance that failed.
    pub failure: Option<Arc<Failure>>,
    /// The room that others made for it last.
    pub room: Option<Box<RoomMade>>,
    /// The room that it made last for another one.
    pub gave: Option<Box<RoomGiven>>,
}

impl ServiceRow {
    /// Whether it has failed before it could finish, so that applying the same definition starts it again.
    pub fn awaits_retry(&self) -> bool {
        self.delay.is_for_ever() && self.spec.supervision().stays_finished
    }
}

/// What instances there should be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    /// What each runs.
    pub spec: Arc<ServiceSpec>,
    /// Of the whole definition.
    pub version: Timestamp,
    /// Instances of another time are replaced.
    pub configured: Timestamp,
    /// So many.
    pub instances: u32,
    /// Whether older instances are replaced.
    pub pace: Pace,
    /// What the service was kept at before; absent once nothing of it is left.
    pub former: Option<Arc<Former>>,
    /// Instances that failed since then, of what each runs now.
    pub failures: u32,
    /// Since when it is kept at this.
    pub since: Instant,
}

/// A definition whose instances are being replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    /// What each runs.
    pub spec: Arc<ServiceSpec>,
    /// Of the whole definition.
    pub version: Timestamp,
    /// Its instances are of this time.
    pub configured: Timestamp,
}

impl Goal {
    /// The definition of instances of that time; the newest stands for those that are older than both.
    pub fn definition(&self, configured: Timestamp) -> &Arc<ServiceSpec> {
        match &self.former {
            Some(former) if former.configured == configured => &former.spec,
            Some(_) | None => &self.spec,
        }
    }

    /// How many instances are to be of the newest definition, for the time being.
    pub fn newest(&self) -> u32 {
        match self.pace {
            Pace::Goes | Pace::Held => self.instances,
            Pace::Upto(count) => count.min(self.instances),
        }
    }

    /// The time of the instances that run just what `config` stands for, if there are to be some.
    pub fn time_of(&self, config: u64) -> Option<Timestamp> {
        if self.spec.config == config {
            return Some(self.configured);
        }
        let former = self.former.as_ref();
        let former = former.filter(|former| former.spec.config == config);
        former.map(|former| former.configured)
    }

    /// Whether it is what the service was kept at before an update that was not done.
    pub fn goes_back(&self) -> bool {
        let former = self.former.as_ref();
        former.is_some_and(|former| former.configured > self.configured)
    }

    /// Whether an instance of that time may wait for a place.
    pub(super) fn wants(&self, configured: Timestamp) -> bool {
        let is_kept = |former: &Arc<Former>| former.configured == configured;
        let keeps = self.pace != Pace::Goes;
        configured == self.configured || (keeps && self.former.as_ref().is_some_and(is_kept))
    }
}

/// Whether older instances are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// They are.
    Goes,
    /// So many are to be new, and the others stay as they were.
    Upto(u32),
    /// Their deployment was ended: they count as what is wanted.
    Held,
}

/// How long a service waits after failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delay {
    /// The last wait; zero if nothing failed for long.
    pub wait: Duration,
    /// Until then nothing is started; never again if it was given up.
    pub until: Instant,
    /// What counts towards that.
    pub tries: Tries,
}

/// Failures that a service may be given up for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tries {
    /// The first of them.
    pub since: Instant,
    /// So many.
    pub count: u32,
}

impl Delay {
    /// Whether the service was given up.
    pub fn is_for_ever(self) -> bool {
        self.until == Instant::NEVER
    }
}

impl Tries {
    /// One more instance failed.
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

/// An instance that ended though nobody wanted that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Its task.
    pub task: Arc<str>,
    /// How it ended.
    pub state: TaskState,
    /// For people.
    pub message: Arc<str>,
    /// Where it was.
    pub host: Arc<str>,
    /// The same.
    pub agent: Option<AgentId>,
    /// When.
    pub at: Timestamp,
    /// Of which version it was.
    pub version: Timestamp,
    /// When it began to run, or else when it was placed.
    pub began: Timestamp,
}

/// One instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRow {
    /// The version of its service that it was made for.
    pub version: Timestamp,
    /// What it runs is that of this time.
    pub configured: Timestamp,
    /// Where it stands.
    pub stage: Stage,
}

/// Where an instance stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It has no task so far.
    Waiting {
        /// Since then.
        since: Timestamp,
    },
    /// It has one.
    Placed(Box<Placed>),
}

/// An instance with a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// Where.
    pub agent: AgentId,
    /// The name of that machine.
    pub host: Arc<str>,
    /// Its ports there, in the order of the service.
    pub ports: Vec<u16>,
    /// What the task's agent says.
    pub state: TaskState,
    /// What its health check says; absent before that counts, and without one.
    pub healthy: Option<bool>,
    /// Whether it has health checks.
    pub checked: bool,
    /// What its check found last, if it has one.
    pub found: Option<Found>,
    /// Whether it has been ready once, or need not be.
    pub ready: bool,
    /// Since when it serves without a break.
    pub steady: Option<Instant>,
    /// When it was placed.
    pub staged: Timestamp,
    /// When it began to run.
    pub started: Option<Timestamp>,
    /// Since when its agent cannot be reached.
    pub lost: Option<Instant>,
    /// What is to become of it.
    pub fate: Fate,
    /// Of a pod, what is known of each container; the rest is so of all of them together.
    pub containers: Box<[ContainerRow]>,
    /// The networks that it is in, if it has any of its own.
    pub networks: Vec<Joined>,
}

/// What is to become of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// It stays.
    Stays,
    /// It was told to end.
    Ends,
}

impl InstanceRow {
    /// Its place, if it has one.
    pub fn placed(&self) -> Option<&Placed> {
        match &self.stage {
            Stage::Waiting { .. } => None,
            Stage::Placed(placed) => Some(placed),
        }
    }

    /// Since when it waits for a place, if it does.
    pub fn waits_since(&self) -> Option<Timestamp> {
        match self.stage {
            Stage::Waiting { since } => Some(since),
            Stage::Placed(_) => None,
        }
    }
}

impl Stage {
    /// It is to end; false if that is known.
    pub(super) fn end(&mut self) -> bool {
        match self {
            Stage::Waiting { .. } => false,
            Stage::Placed(placed) => std::mem::replace(&mut placed.fate, Fate::Ends) == Fate::Stays,
        }
    }
}

impl Placed {
    /// Whether it serves: it runs, is ready and, with health checks, healthy.
    pub fn serves(&self) -> bool {
        let healthy = !self.checked || self.healthy == Some(true);
        self.state == TaskState::Running && self.fate == Fate::Stays && healthy && self.ready
    }

    /// Whether it has served for that long.
    pub(super) fn has_served(&self, watch: Duration, now: Instant) -> bool {
        self.steady.is_some_and(|since| since + watch <= now)
    }
}

/// What the health checks of an instance said.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthRow {
    /// When they were good for the first time.
    pub first_good: Option<Timestamp>,
    /// When they became good for the last time.
    pub last_good: Option<Timestamp>,
    /// When one failed last.
    pub last_bad: Option<Timestamp>,
    /// What was wrong then, for people.
    pub cause: Arc<str>,
    /// So many failed since they were good.
    pub failures: u32,
}

/// The definition that a service had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRow {
    /// It.
    pub spec: Arc<ServiceSpec>,
    /// When the number of instances had been changed last.
    pub scaled: Timestamp,
    /// When anything else had.
    pub configured: Timestamp,
}

/// What a step of a deployment does to one service. Source: Marathon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// It is new, with no instance so far.
    Start,
    /// It is gone.
    Stop,
    /// It gets another number of instances.
    Scale,
    /// Its instances are replaced.
    Restart,
}

/// One action of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// What.
    pub kind: ActionKind,
    /// To which service.
    pub service: ServiceId,
    /// The same.
    pub number: u64,
    /// Whether that is a pod.
    pub pod: bool,
}

/// A group of services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRow {
    /// Services, and groups of them, that are deployed before all of its own.
    pub dependencies: Vec<Arc<str>>,
    /// When anything in it was changed last.
    pub version: Timestamp,
}

/// What a change of services replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRow {
    /// The versions that they had; absent where there was none.
    pub services: Vec<(ServiceId, Option<Timestamp>)>,
    /// What makes the groups what they were.
    pub groups: Vec<GroupChange>,
}

/// How services get from one definition to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentRow {
    /// Of everything that it changes.
    pub version: Timestamp,
    /// Done one after the other; the actions of one at the same time.
    pub steps: Arc<Vec<Vec<Action>>>,
    /// Which is under way, from 0.
    pub current: u32,
    /// What the services were before; absent where there was none.
    pub before: Vec<(ServiceId, Option<Arc<ServiceSpec>>)>,
    /// What makes the groups what they were before.
    pub groups: Vec<GroupChange>,
    /// When it began.
    pub began: Instant,
    /// Why it stands still, if it does.
    pub paused: Option<Arc<str>>,
    /// What failed before, where it undoes something. It is judged by nothing, so that no two undo each other.
    pub undoes: Option<Arc<str>>,
    /// Whether all is done.
    pub done: Done,
}

/// Whether a deployment is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Not so far.
    Not,
    /// It is: it is shown among those under way for a moment more.
    Now,
    /// It is.
    All,
    /// It was ended before, for this reason.
    Failed(Arc<str>),
}

impl DeploymentRow {
    /// Whether it is under way.
    pub fn runs(&self) -> bool {
        self.done == Done::Not
    }

    /// The actions that are under way.
    pub fn step(&self) -> &[Action] {
        let step = self.steps.get(self.current as usize);
        step.filter(|_| self.runs()).map_or(&[], Vec::as_slice)
    }
}

/// A row that says all by being there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark;

/// Which service has a number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named(pub ServiceId);

/// Something to look at again at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Due {
    /// A service, by its number.
    Service(u64),
    /// A deployment.
    Deployment(u64),
    /// Volumes that are to be removed.
    Home(InstanceId),
    /// The end of the hold after a restore.
    Hold,
}

/// A counter's value.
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
