//! Tasks: what is to run, the states they go through, and the reports of that.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::check::{Check, CheckKind, HealthCheck, Pace, Probe};
use crate::demands::Demands;
use crate::environment::Environment;
use crate::executor::Host;
use crate::id::{AgentId, ContainerId, FrameworkId, Role, TaskId, TaskKey, UpdateId};
use crate::image::Image;
use crate::isolation::{Capabilities, Mounted, ResourceLimits, SystemCalls};
use crate::linux::{Ipc, Terminal};
use crate::local::{LocalJob, LocalRun};
use crate::network::Network;
use crate::notice::Within;
use crate::resource::{Amount, Resources};
use crate::secret::Secret;
use crate::source::Source;
use crate::standing::RestartPolicy;
use crate::time::Timestamp;

/// A command to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// `sh -c VALUE`.
    Shell(#[serde(deserialize_with = "crate::text::command")] Arc<str>),
    /// The program itself; `arguments[0]` is what it sees as its own name.
    Exec {
        /// A path, or a word looked up in PATH.
        #[serde(deserialize_with = "crate::text::repeated")]
        program: Arc<str>,
        /// With `arguments[0]`; may be empty, then the program's path stands for it.
        arguments: Vec<Arc<str>>,
    },
    /// What the task's image runs, with these arguments in place of its own; with its own where there are none.
    Image {
        /// Without the program's own name.
        arguments: Vec<Arc<str>>,
    },
}

/// What a framework wants to run: the part Shoal understands, and what else was sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSpec {
    /// The framework's id for it.
    pub id: TaskId,
    /// For people.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub name: Arc<str>,
    /// Never empty, but of an executor.
    #[serde(deserialize_with = "crate::text::resources")]
    pub resources: Resources,
    /// Absent if an executor of its framework runs it, and of an executor that its agent stands for.
    pub command: Option<Command>,
    /// In order; a later name wins.
    pub environment: Environment,
    /// Under which it runs; the framework's user where absent.
    #[serde(deserialize_with = "crate::text::repeated_if_any")]
    pub user: Option<Arc<str>>,
    /// Between TERM and KILL; the agent's default where absent.
    pub kill_grace: Option<Duration>,
    /// What the task asks for that this version cannot give, for people: refused at launch, so no task that runs
    /// has it.
    pub unsupported: Option<Arc<String>>,
    /// What else the framework sent, in the border's own encoding; may be empty. Of a task that an executor of its
    /// framework reads, and of such an executor, it is everything.
    pub raw: Bytes,
    /// What most tasks do not ask for. Ledgers and checkpoints of versions without this have an absent
    /// value in its place, which reads as an empty list.
    pub demands: Demands,
}

/// Something that a task asks for beside its command. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demand {
    /// End it when it is not healthy.
    HealthCheck(HealthCheck),
    /// Tell how it is.
    Check(Check),
    /// Let it fail when it runs for longer.
    CompletionTime(Duration),
    /// Fetch these into its sandbox, in order, before it starts.
    Uris(Vec<Uri>),
    /// Let the kernel hold each of its processes to these.
    Limits(Vec<ProcessLimit>),
    /// Run it under this executor. The ledger says which, as it launches the task.
    Host(Host),
    /// Share these folders with the others of its executor, which is its agent.
    Shared(Vec<SharedFolder>),
    /// It is an executor: tell it this of its framework, in the border's own encoding.
    Framework(Bytes),
    /// Let all of its processes together use no more than this.
    ResourceLimits(ResourceLimits),
    /// Let it have these rights of root.
    Capabilities(Capabilities),
    /// Let it make these system calls.
    SystemCalls(SystemCalls),
    /// Let it find these at paths of its own.
    Mounts(Vec<Mounted>),
    /// Let it have no network but its own loopback.
    NoNetwork,
    /// Its agent may keep what it fetches from these URIs for later tasks.
    Kept(Vec<Arc<str>>),
    /// Let it see the files of this image, and none of its machine.
    Image(Image),
    /// Let it be in these networks, and not in that of its machine. The tasks of one executor share theirs.
    Networks(Vec<Network>),
    /// Let it find this as the name of its machine, if it has networks of its own.
    Hostname(Arc<str>),
    /// It has no process, and is the pin of this job: begin the job's runs.
    Pin(Arc<LocalJob>),
    /// It is one of these runs.
    Run(Arc<LocalRun>),
    /// Let it have these of its agent's secrets.
    Secrets(Vec<Secret>),
    /// Let it not be held together with the others of its executor. All tasks of one executor say so, or none.
    Apart,
    /// Start its process again if that ends while no master hears of it.
    Restart(Arc<RestartPolicy>),
    /// Connect its standard streams to a pseudo-terminal.
    Terminal(Terminal),
    /// Give it this IPC namespace and `/dev/shm`.
    Ipc(Ipc),
    /// Filter its system calls with this file from the agent's `seccomp_config_dir`.
    SeccompProfile(Arc<str>),
    /// Render its templates, and run its init steps and its pre-stop hook.
    Lifecycle(Arc<crate::lifecycle::Lifecycle>),
    /// Its service or job belongs to this site.
    Site(Arc<crate::site::SitePolicy>),
    /// It is an instance or a standby of a site service.
    SiteTask(Arc<crate::site::SiteTask>),
    /// It has no process, and holds the slots of this lane.
    Lane(Arc<crate::lane::LanePin>),
    /// It runs in one of those slots.
    LaneTask(Arc<crate::lane::LaneTask>),
    /// Place it with the quota and the reservations of this role. Only masters read it.
    Role(crate::id::Role),
    /// Place it on an agent that satisfies these constraints. Only masters read it.
    Constraints(Vec<crate::service::Constraint>),
    /// Supervise its checks or its sidecars by this rule.
    Supervision(Arc<crate::supervision::Rule>),
    /// Apply these container settings. Even an empty list keeps the task from agents below level 3, which ignore a
    /// hostname on the host's network.
    Container(Vec<crate::container::Setting>),
    /// Mount these named volumes.
    NamedVolumes(Vec<crate::named::NamedMount>),
    /// Join these private networks in place of the bridge.
    PrivateNetworks(Arc<crate::private_network::PrivateNetworks>),
    /// An encoded [`crate::overrides::Fallback`]. Requires format level 3.
    Fallback(Bytes),
}

/// A folder in the sandbox of an executor, which its tasks have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFolder {
    /// Its path there. If the executor has a volume at this path, it is that.
    pub path: Arc<str>,
    /// Where the task sees it in its own sandbox.
    pub at: Arc<str>,
}

/// A limit of the kernel on each process of a task, in the unit of the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessLimit {
    /// What is limited.
    pub of: Limited,
    /// What holds; no limit without it.
    pub soft: Option<u64>,
    /// Up to where the process may raise that itself.
    pub hard: Option<u64>,
}

/// What the kernel limits. Source: getrlimit(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limited {
    /// Bytes of address space.
    AddressSpace,
    /// Bytes of a core dump.
    Core,
    /// Seconds of a processor.
    Cpu,
    /// Bytes of data.
    Data,
    /// Bytes of a file that it writes.
    FileSize,
    /// Locks on files.
    Locks,
    /// Bytes that cannot be swapped out.
    LockedMemory,
    /// Bytes in queues of messages.
    MessageQueues,
    /// How nice it must be.
    Nice,
    /// Open files.
    OpenFiles,
    /// Processes of its user.
    Processes,
    /// Bytes of memory in use.
    ResidentSet,
    /// Its priority in real time.
    RealtimePriority,
    /// Microseconds of a processor without a rest in real time.
    RealtimeTime,
    /// Signals that wait for it.
    PendingSignals,
    /// Bytes of its stack.
    Stack,
}

/// A file to fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uri {
    /// From where: `http://`, `file://` or an absolute path; with `#sha256=` and the digest at its end, if that is known.
    pub value: Arc<str>,
    /// Its name in the sandbox, perhaps with folders.
    pub file: Arc<str>,
    /// It is a program, and no archive.
    pub executable: bool,
    /// An archive is unpacked beside itself.
    pub extract: bool,
}

impl TaskSpec {
    /// The checks that decide over its health: it is healthy by all of them.
    pub fn health_checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.demands.iter().filter_map(|demand| {
            let Demand::HealthCheck(check) = demand else {
                return None;
            };
            Some(check)
        })
    }

    /// All of its checks.
    pub fn checks(&self) -> impl Iterator<Item = CheckKind> {
        let health = (0..=u8::MAX).zip(self.health_checks());
        let health = health.map(|(place, _)| CheckKind::Health(place));
        health.chain(self.check().map(|_| CheckKind::State))
    }

    /// The check whose result is only told.
    pub fn check(&self) -> Option<&Check> {
        self.demands.iter().find_map(|demand| {
            let Demand::Check(check) = demand else {
                return None;
            };
            Some(check)
        })
    }

    /// For how long it may run.
    pub fn completion_time(&self) -> Option<Duration> {
        self.demands.iter().find_map(|demand| {
            let Demand::CompletionTime(most) = demand else {
                return None;
            };
            Some(*most)
        })
    }

    /// What is fetched before it starts.
    pub fn uris(&self) -> &[Uri] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Uris(uris) = demand else {
                return None;
            };
            Some(&uris[..])
        });
        found.unwrap_or_default()
    }

    /// The URIs of which its agent may keep what it fetches.
    pub fn kept_uris(&self) -> &[Arc<str>] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Kept(uris) = demand else {
                return None;
            };
            Some(&uris[..])
        });
        found.unwrap_or_default()
    }

    /// What each of its processes is held to.
    pub fn limits(&self) -> &[ProcessLimit] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Limits(limits) = demand else {
                return None;
            };
            Some(&limits[..])
        });
        found.unwrap_or_default()
    }

    /// What all of its processes together may use at most, where that is other than its resources.
    pub fn resource_limits(&self) -> ResourceLimits {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::ResourceLimits(limits) = demand else {
                return None;
            };
            Some(*limits)
        });
        found.unwrap_or_default()
    }

    /// Which rights of root it asks for.
    pub fn capabilities(&self) -> Capabilities {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Capabilities(capabilities) = demand else {
                return None;
            };
            Some(*capabilities)
        });
        found.unwrap_or_default()
    }

    /// Which system calls it asks for, if it says.
    pub fn system_calls(&self) -> Option<SystemCalls> {
        self.demands.iter().find_map(|demand| {
            let Demand::SystemCalls(calls) = demand else {
                return None;
            };
            Some(*calls)
        })
    }

    /// What it finds at paths of its own.
    pub fn mounts(&self) -> &[Mounted] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Mounts(mounts) = demand else {
                return None;
            };
            Some(&mounts[..])
        });
        found.unwrap_or_default()
    }

    /// The image whose files it sees.
    pub fn image(&self) -> Option<&Image> {
        self.demands.iter().find_map(|demand| {
            let Demand::Image(image) = demand else {
                return None;
            };
            Some(image)
        })
    }

    /// Whether it wants no network.
    pub fn has_no_network(&self) -> bool {
        self.demands.contains(&Demand::NoNetwork)
    }

    /// Whether it is not to be held together with the others of its executor.
    pub fn is_apart(&self) -> bool {
        self.demands.contains(&Demand::Apart)
    }

    /// The networks that it wants to be in; none if that of its machine will do.
    pub fn networks(&self) -> &[Network] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Networks(networks) = demand else {
                return None;
            };
            Some(&networks[..])
        });
        found.unwrap_or_default()
    }

    /// What it wants to be the name of its machine.
    pub fn hostname(&self) -> Option<&Arc<str>> {
        self.demands.iter().find_map(|demand| {
            let Demand::Hostname(name) = demand else {
                return None;
            };
            Some(name)
        })
    }

    /// The folders that it shares.
    pub fn shared(&self) -> &[SharedFolder] {
        let found = self.demands.iter().find_map(|demand| {
            let Demand::Shared(folders) = demand else {
                return None;
            };
            Some(&folders[..])
        });
        found.unwrap_or_default()
    }

    /// The executor that runs it; none of a command task.
    pub fn host(&self) -> Option<&Host> {
        self.demands.iter().find_map(|demand| {
            let Demand::Host(host) = demand else {
                return None;
            };
            Some(host)
        })
    }

    /// Of an executor, what it is told of its framework, in the border's own encoding.
    pub fn framework(&self) -> Option<&Bytes> {
        self.demands.iter().find_map(|demand| {
            let Demand::Framework(framework) = demand else {
                return None;
            };
            Some(framework)
        })
    }

    /// How and when a check looks at it.
    pub fn probe(&self, kind: CheckKind) -> Option<(&Probe, Pace)> {
        match kind {
            CheckKind::Health(place) => {
                let check = self.health_checks().nth(usize::from(place));
                check.map(|check| (&check.probe, check.pace))
            }
            CheckKind::State => self.check().map(|check| (&check.probe, check.pace)),
        }
    }
}

/// Where a task stands, in the terms of Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TaskState {
    /// In the ledger; the agent has not reported yet.
    Staging,
    /// The agent is starting it.
    Starting,
    /// Its process runs.
    Running,
    /// It was told to end.
    Killing,
    /// Exit code 0.
    Finished,
    /// Ended otherwise.
    Failed,
    /// Ended because it was told to.
    Killed,
    /// It can never run as it is.
    Error,
    /// How the partition states look to a framework that does not know them.
    Lost,
    /// It never reached a running executor.
    Dropped,
    /// Its agent cannot be reached; it may come back.
    Unreachable,
    /// Its agent says that it does not run.
    Gone,
    /// Its agent was declared gone by an operator.
    GoneByOperator,
    /// Nobody knows it: an answer to reconciliation only.
    Unknown,
}

impl TaskState {
    /// All of them.
    pub const ALL: [TaskState; 14] = [
        TaskState::Staging,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Killing,
        TaskState::Finished,
        TaskState::Failed,
        TaskState::Killed,
        TaskState::Error,
        TaskState::Lost,
        TaskState::Dropped,
        TaskState::Unreachable,
        TaskState::Gone,
        TaskState::GoneByOperator,
        TaskState::Unknown,
    ];

    /// Whether nothing follows. UNREACHABLE is not terminal; LOST is.
    pub fn is_terminal(self) -> bool {
        match self {
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
            | TaskState::Unknown => false,
            TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator => true,
        }
    }

    /// How a framework sees it: the partition states are LOST to those that are not partition-aware.
    pub fn seen_by(self, partition_aware: bool) -> TaskState {
        match self {
            TaskState::Dropped
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown
                if !partition_aware =>
            {
                TaskState::Lost
            }
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown => self,
        }
    }

    /// The name on the wire, as in Mesos.
    pub fn as_str(self) -> &'static str {
        match self {
            TaskState::Staging => "TASK_STAGING",
            TaskState::Starting => "TASK_STARTING",
            TaskState::Running => "TASK_RUNNING",
            TaskState::Killing => "TASK_KILLING",
            TaskState::Finished => "TASK_FINISHED",
            TaskState::Failed => "TASK_FAILED",
            TaskState::Killed => "TASK_KILLED",
            TaskState::Error => "TASK_ERROR",
            TaskState::Lost => "TASK_LOST",
            TaskState::Dropped => "TASK_DROPPED",
            TaskState::Unreachable => "TASK_UNREACHABLE",
            TaskState::Gone => "TASK_GONE",
            TaskState::GoneByOperator => "TASK_GONE_BY_OPERATOR",
            TaskState::Unknown => "TASK_UNKNOWN",
        }
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Why a state was reached, in the terms of Mesos. A plain end has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// The task can never run as it is.
    TaskInvalid,
    /// Who asked may not.
    TaskUnauthorized,
    /// The offers were gone, or not all of one kind.
    InvalidOffers,
    /// The agent is not there any more.
    AgentRemoved,
    /// The agent has no session at the moment.
    AgentDisconnected,
    /// An answer to a reconciliation.
    Reconciliation,
    /// The agent is back.
    AgentReregistered,
    /// The framework was removed.
    FrameworkRemoved,
    /// The process could not be started.
    ContainerLaunchFailed,
    /// The process ended and nobody saw how.
    ExecutorTerminated,
    /// The agent restarted in a way that ended the task.
    AgentRestarted,
    /// The agent does not have what the task asks for.
    ResourcesUnknown,
    /// It was killed before it started.
    TaskKilledDuringLaunch,
    /// The task asks for something that this agent cannot give.
    Unsupported,
    /// An operator said that the agent is gone.
    AgentRemovedByOperator,
    /// An operator wants the agent to be empty.
    AgentDraining,
    /// The group that the task is of can never run as it is.
    TaskGroupInvalid,
    /// Its health check has news.
    HealthCheckStatusUpdated,
    /// Its other check has news.
    CheckStatusUpdated,
    /// It ran for as long as it may.
    MaxCompletionTimeReached,
    /// It had no memory left below its limit; with what it used, in the unit of the resource `mem`.
    ContainerLimitationMemory(Amount),
    /// It held revocable resources, and whoever lent them needs them.
    ContainerPreempted,
    /// Who asked may not run one of the group that the task is of.
    TaskGroupUnauthorized,
    /// Its executor was started and did not subscribe in time.
    ExecutorRegistrationTimeout,
    /// Its executor did not subscribe again after the agent had restarted.
    ExecutorReregistrationTimeout,
    /// It took more of the disk than it has; with what it has, in the unit of the resource `disk`.
    ContainerLimitationDisk(Amount),
    /// It listened on this port, which its agent offers and it does not have.
    ContainerLimitationPort(u16),
}

impl Reason {
    /// The name as in Mesos' v1 API, which has none for [`Reason::Unsupported`].
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::TaskInvalid => "REASON_TASK_INVALID",
            Reason::TaskGroupInvalid => "REASON_TASK_GROUP_INVALID",
            Reason::TaskUnauthorized => "REASON_TASK_UNAUTHORIZED",
            Reason::InvalidOffers => "REASON_INVALID_OFFERS",
            Reason::AgentRemoved => "REASON_AGENT_REMOVED",
            Reason::AgentDisconnected => "REASON_AGENT_DISCONNECTED",
            Reason::Reconciliation => "REASON_RECONCILIATION",
            Reason::AgentReregistered => "REASON_AGENT_REREGISTERED",
            Reason::FrameworkRemoved => "REASON_FRAMEWORK_REMOVED",
            Reason::ContainerLaunchFailed => "REASON_CONTAINER_LAUNCH_FAILED",
            Reason::ExecutorTerminated => "REASON_EXECUTOR_TERMINATED",
            Reason::AgentRestarted => "REASON_AGENT_RESTARTED",
            Reason::ResourcesUnknown => "REASON_RESOURCES_UNKNOWN",
            Reason::TaskKilledDuringLaunch => "REASON_TASK_KILLED_DURING_LAUNCH",
            Reason::Unsupported => "REASON_UNSUPPORTED",
            Reason::AgentRemovedByOperator => "REASON_AGENT_REMOVED_BY_OPERATOR",
            Reason::AgentDraining => "REASON_AGENT_DRAINING",
            Reason::HealthCheckStatusUpdated => "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED",
            Reason::CheckStatusUpdated => "REASON_TASK_CHECK_STATUS_UPDATED",
            Reason::MaxCompletionTimeReached => "REASON_MAX_COMPLETION_TIME_REACHED",
            Reason::ContainerLimitationMemory(_) => "REASON_CONTAINER_LIMITATION_MEMORY",
            Reason::ContainerPreempted => "REASON_CONTAINER_PREEMPTED",
            Reason::TaskGroupUnauthorized => "REASON_TASK_GROUP_UNAUTHORIZED",
            Reason::ExecutorRegistrationTimeout => "REASON_EXECUTOR_REGISTRATION_TIMEOUT",
            Reason::ExecutorReregistrationTimeout => "REASON_EXECUTOR_REREGISTRATION_TIMEOUT",
            Reason::ContainerLimitationDisk(_) => "REASON_CONTAINER_LIMITATION_DISK",
            Reason::ContainerLimitationPort(_) => "REASON_CONTAINER_LIMITATION",
        }
    }
}

/// A durable report of a task's state, minted by an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusUpdate {
    /// Which task.
    pub task: TaskKey,
    /// From 1, without gaps as minted; the ledger may skip middle ones.
    pub sequence: u64,
    /// Minted with it; what the framework acknowledges.
    pub id: UpdateId,
    /// The state it reports.
    pub state: TaskState,
    /// Who says so.
    pub source: Source,
    /// Why, where there is a why.
    pub reason: Option<Reason>,
    /// For people; may be empty.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub message: Arc<str>,
    /// When, by the agent's calendar.
    pub timestamp: Timestamp,
    /// How the process ended, once it did.
    pub exit: Option<Exit>,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Exit {
    /// By itself, with this code (0 to 255).
    Code(u8),
    /// By a signal.
    Signal(u8),
}

/// A task as the ledger hands it to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// Which task, in which use of its id.
    pub key: TaskKey,
    /// Where it runs.
    pub agent: AgentId,
    /// In whose name its resources are used.
    pub role: Role,
    /// What it is.
    #[serde(deserialize_with = "crate::text::part")]
    pub spec: Arc<TaskSpec>,
    /// The framework's user, for tasks that name none.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub framework_user: Arc<str>,
    /// The framework's name, for people.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub framework_name: Arc<str>,
}

impl Assignment {
    /// The executor that runs it, as the ledger and the agent know that; none of a command task.
    pub fn host(&self) -> Option<TaskKey> {
        let host = self.spec.host()?;
        Some(TaskKey {
            framework: self.key.framework.clone(),
            task: TaskId::of_executor(&host.executor, self.agent),
            launch: host.launch,
        })
    }

    /// The task whose process does its work, and whose sandbox it has: itself, or its executor.
    pub fn process(&self) -> TaskKey {
        let host = self.host().filter(|_| self.spec.command.is_none());
        host.unwrap_or_else(|| self.key.clone())
    }

    /// The executor that runs it, as its framework is told of it.
    pub fn within(&self) -> Option<Within> {
        let host = self.spec.host()?;
        Some(Within {
            executor: host.executor.clone(),
            container: ContainerId::of(self.agent, host.launch),
        })
    }

    /// The sandbox that it has.
    pub fn container(&self) -> ContainerId {
        let host = self.spec.host().filter(|_| self.spec.command.is_none());
        ContainerId::of(self.agent, host.map_or(self.key.launch, |host| host.launch))
    }
}

/// A task named in a reconciliation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskQuery {
    /// Whose.
    pub framework: FrameworkId,
    /// Which.
    pub task: TaskId,
    /// Where it was thought to be; `Err` holds a text that is no agent id of any cluster.
    pub agent: Option<Result<AgentId, Arc<str>>>,
}
