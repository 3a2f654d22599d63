//! The routes and documents of `shoal status`, shared by the server and the CLI.
//!
//! Times are seconds since 1970. States are strings, so that a newer master can add some.

use std::collections::BTreeMap;
use std::fmt::Display;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::placement::Placement;

/// `GET` returns an [`Overview`]. With a slash and a percent-encoded name it returns a [`Detail`]. A master of release
/// 0.1.0 answers 404.
pub const PATH: &str = "/shoal/v1/status";

/// The state of everything that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// Errors first, then warnings.
    pub problems: Vec<Problem>,
    /// Absent for a token with a prefix.
    pub nodes: Option<Nodes>,
    /// The floating addresses, except those of sites. Empty for a token with a prefix.
    #[serde(default)]
    pub floating: Vec<crate::sites::FloatingAddress>,
    /// Ordered by id.
    pub services: Vec<ServiceSummary>,
    /// Ordered by name.
    pub jobs: Vec<JobSummary>,
}

/// The service and the job with one name. At least one of them is present.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Detail {
    /// Their problems, and a missing leader.
    pub problems: Vec<Problem>,
    /// The service, if there is one.
    pub service: Option<ServiceStatus>,
    /// The job, if there is one.
    pub job: Option<JobStatus>,
}

/// How urgent a problem is.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something does not work.
    Error,
    /// Something works with less capacity or redundancy, or waits for an operator.
    Warning,
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// How urgent it is.
    pub severity: Severity,
    /// `leader`, `masters`, `certificate`, `token`, `store`, `agents`, `members`, `site`, `service`, `rollout`, `job`, `framework` or `port`.
    pub kind: String,
    /// The name of its condition, such as `master_disk_full`. Masters up to release 0.2 send none.
    #[serde(default)]
    pub condition: String,
    /// The name of the service, job, site or agent that it concerns, if there is exactly one.
    #[serde(default)]
    pub object: Option<String>,
    /// What is wrong, beginning with the object.
    pub message: String,
    /// The command to run next.
    pub next: String,
    /// The objects that it concerns, the main one first.
    #[serde(default)]
    pub objects: Vec<Object>,
    /// Its condition and, unless it lists nodes, a slash and its main object. Entries with the same id are one problem.
    /// Masters up to release 0.4 send none.
    #[serde(default)]
    pub id: String,
    /// The id of its root cause, which is its own if no other problem explains it.
    #[serde(default)]
    pub cause: String,
}

/// What a problem concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ProblemObject")]
pub struct Object {
    /// `master`, `agent`, `member`, `site`, `service`, `job`, `volume`, `image`, `host`, `address`, `upgrade` or
    /// `rollout`. Later releases add kinds.
    #[schemars(with = "String")]
    pub kind: ObjectKind,
    /// The absolute id of a service or a volume, or else the name.
    pub name: String,
}

/// The kind of an [`Object`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectKind {
    /// A master.
    Master,
    /// An agent.
    Agent,
    /// A plain gossip member.
    Member,
    /// A site.
    Site,
    /// A service.
    Service,
    /// A job.
    Job,
    /// A named volume, or another item of the off-site backups.
    Volume,
    /// A loaded image.
    Image,
    /// A host name of the ingress.
    Host,
    /// A floating address.
    Address,
    /// The upgrade to a version.
    Upgrade,
    /// A definition with `sites`: the absolute id of a service, or the name of a job.
    Rollout,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

impl ObjectKind {
    /// Its name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
            Self::Member => "member",
            Self::Site => "site",
            Self::Service => "service",
            Self::Job => "job",
            Self::Volume => "volume",
            Self::Image => "image",
            Self::Host => "host",
            Self::Address => "address",
            Self::Upgrade => "upgrade",
            Self::Rollout => "rollout",
            Self::Other => "other",
        }
    }

    /// Whether it is a master, an agent or a member.
    pub fn is_node(self) -> bool {
        matches!(self, Self::Master | Self::Agent | Self::Member)
    }
}

impl Object {
    /// An object of any kind.
    pub fn new(kind: ObjectKind, name: impl Display) -> Object {
        let name = name.to_string();
        Object { kind, name }
    }

    /// An agent.
    pub fn agent(name: impl Display) -> Object {
        Object::new(ObjectKind::Agent, name)
    }

    /// A site.
    pub fn site(name: impl Display) -> Object {
        Object::new(ObjectKind::Site, name)
    }

    /// A service.
    pub fn service(name: impl Display) -> Object {
        Object::new(ObjectKind::Service, name)
    }

    /// A job.
    pub fn job(name: impl Display) -> Object {
        Object::new(ObjectKind::Job, name)
    }

    /// A named volume.
    pub fn volume(name: impl Display) -> Object {
        Object::new(ObjectKind::Volume, name)
    }
}

impl Problem {
    /// Sets the object that it concerns.
    #[must_use]
    pub fn about(mut self, object: Object) -> Problem {
        self.object = Some(object.name.clone());
        self.naming(object)
    }

    /// Adds one of its objects.
    #[must_use]
    pub fn naming(mut self, object: Object) -> Problem {
        self.objects.push(object);
        self
    }
}

/// Each root cause with its effects, in the order of their first entries. An effect whose cause is not listed stands alone.
pub fn by_cause(problems: &[Problem]) -> Vec<(&Problem, Vec<&Problem>)> {
    let mut roots = BTreeMap::new();
    for (at, it) in problems
        .iter()
        .enumerate()
        .filter(|(_, it)| it.id == it.cause)
    {
        roots.entry(&it.id).or_insert(at);
    }
    let (mut groups, mut places) = (Vec::new(), BTreeMap::new());
    for (at, problem) in problems.iter().enumerate() {
        let root = roots
            .get(&problem.cause)
            .filter(|_| problem.id != problem.cause);
        let root = root.copied().unwrap_or(at);
        let place = *places.entry(root).or_insert_with(|| {
            groups.push((&problems[root], Vec::new()));
            groups.len() - 1
        });
        groups[place].1.extend((root != at).then_some(problem));
    }
    groups
}

/// The masters and agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// The leader's name.
    pub leader: Option<String>,
    /// The number of voting masters.
    pub masters: u32,
    /// How many of them are alive.
    pub masters_alive: u32,
    /// The number of agents.
    pub agents: u32,
    /// How many of them accept new tasks.
    pub agents_ready: u32,
}

/// One line about a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSummary {
    /// The service id.
    pub service: String,
    /// `healthy`, `deploying`, `degraded`, `down`, `suspended` or `completed`; `dark` while its site is cut off.
    pub state: String,
    /// The wanted number of instances.
    pub wanted: u32,
    /// Instances that run, are ready and pass their health checks.
    pub healthy: u32,
    /// Instances that have no agent yet.
    pub pending: u32,
    /// Its number in `shoal history`.
    pub version: Option<u64>,
    /// Its latest deployment, if that is still recorded.
    pub rollout: Option<RolloutStatus>,
}

/// The latest deployment of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutStatus {
    /// The deployment id.
    pub deployment: String,
    /// `running`, `paused`, `canary`, `rolling_back`, `rolled_back`, `failed` or `succeeded`; `failing` if it has
    /// ended and its instances crash.
    pub state: String,
    /// Why it is paused, failed or was rolled back, or the job or downloads that it waits for.
    pub reason: Option<String>,
    /// Healthy instances of the newest definition.
    pub updated: u32,
    /// Instances of earlier definitions.
    pub old: u32,
}

/// Everything about one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceStatus {
    /// Its health and rollout.
    #[serde(flatten)]
    pub summary: ServiceSummary,
    /// When its current version was written.
    pub changed: f64,
    /// Its placed instances by index. A large service lists a sample that favours the unhealthy ones.
    pub instances: Vec<InstanceStatus>,
    /// How many placed instances are not listed.
    pub unlisted: u32,
    /// Present if an instance is pending.
    pub placement: Option<Placement>,
    /// How long new instances are delayed after failures.
    pub backoff_seconds: Option<f64>,
    /// Its recent failures, newest first.
    pub failures: Vec<TaskFailure>,
    /// Its host names in the ingress, then one address of each published port. The scheme is `http`, `https`, `tcp` or `udp`.
    #[serde(default)]
    pub urls: Vec<String>,
    /// Its volumes that have a snapshot or have lost writes.
    #[serde(default)]
    pub volumes: Vec<crate::volumes::VolumeProtection>,
}

/// A placed instance.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceStatus {
    /// The instance id.
    pub id: String,
    /// The ids of its tasks that have not ended. An instance with sidecars has several.
    #[serde(default)]
    pub tasks: Vec<String>,
    /// Its index; absent at format level 1.
    pub index: Option<u32>,
    /// `healthy`, `unhealthy`, `unready`, `starting`, `stopping` or `unreachable`.
    pub state: String,
    /// The agent's name.
    pub agent: String,
    /// `HOST:PORT` of each of its ports.
    pub addresses: Vec<String>,
    /// Whether it runs an earlier definition.
    pub outdated: bool,
    /// When it began to run.
    pub started: Option<f64>,
    /// Why its health or readiness check fails, with the output, or why a sidecar is restarting.
    pub check_failure: Option<String>,
}

/// A task that ended unexpectedly.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TaskFailure {
    /// The task id.
    pub task: String,
    /// When it ended.
    pub time: f64,
    /// Its last state, such as `TASK_FAILED`.
    pub state: String,
    /// The message of that state.
    pub message: String,
}

/// One line about a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobSummary {
    /// The job name.
    pub job: String,
    /// `running`, `pending`, `failing`, `disabled`, `paused`, `scheduled` or `idle`.
    pub state: String,
    /// The run that ended last.
    pub last: Option<RunStatus>,
    /// When it is due next.
    pub next: Option<f64>,
}

/// Everything about one job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JobStatus {
    /// Its state.
    #[serde(flatten)]
    pub summary: JobSummary,
    /// Its cron expression or ISO 8601 interval.
    pub schedule: Option<String>,
    /// The time zone of the schedule.
    pub timezone: Option<String>,
    /// The jobs after which it runs.
    pub depends_on: Vec<String>,
    /// The site whose agents run it.
    #[serde(default)]
    pub site: Option<String>,
    /// Its open and recent runs, newest first.
    pub runs: Vec<RunStatus>,
    /// Present if a run is pending, or if no agent could ever start one.
    pub placement: Option<Placement>,
}

/// A run of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunStatus {
    /// When it was due.
    pub due: f64,
    /// `pending`, `queued`, `retrying` or `running`, or how it ended, such as `succeeded`.
    pub state: String,
    /// The host of its agent.
    pub host: Option<String>,
    /// When it began to run.
    pub started: Option<f64>,
    /// When it ended.
    pub ended: Option<f64>,
    /// The message of its last state.
    pub message: String,
    /// Whether another agent of the job's site ran the same time.
    #[serde(default)]
    pub duplicate: bool,
}
