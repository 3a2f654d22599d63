//! Task definitions, task states and status updates.

pub mod check;
pub(crate) mod demands;
pub(crate) mod environment;
pub mod executor;
pub mod lifecycle;
pub mod secret;
pub(crate) mod source;
pub mod usage;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::id::{AgentId, ContainerId, FrameworkId, Role, TaskId, TaskKey, UpdateId};
use crate::base::time::Timestamp;
use crate::resource::{Amount, Resources};
use crate::workload::container::image::Image;
use crate::workload::container::isolation::{Capabilities, Mounted, ResourceLimits, SystemCalls};
use crate::workload::container::linux::{Ipc, Terminal};
use crate::workload::job::local::{LocalJob, LocalRun};
use crate::workload::network::Network;
use crate::workload::service::policy::RestartPolicy;
use crate::workload::task::check::{Check, CheckKind, HealthCheck, Pace, Probe};
use crate::workload::task::demands::{Demands, find_demand};
use crate::workload::task::environment::Environment;
use crate::workload::task::executor::{Host, Within};
use crate::workload::task::secret::Secret;
use crate::workload::task::source::Source;

/// A command to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// `sh -c VALUE`.
    Shell(#[serde(deserialize_with = "crate::text::command")] Arc<str>),
    /// Executes a program without a shell.
    Exec {
        /// A path, or a name to look up in `PATH`.
        #[serde(deserialize_with = "crate::text::repeated")]
        program: Arc<str>,
        /// Includes `argv[0]`. If it is empty, `argv[0]` is `program`.
        arguments: Vec<Arc<str>>,
    },
    /// The image's entrypoint. Arguments, if there are any, replace those of the image.
    Image {
        /// Excludes `argv[0]`.
        arguments: Vec<Arc<str>>,
    },
}

/// The definition of a task. Source: Mesos, `TaskInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSpec {
    /// The framework's id for it.
    pub id: TaskId,
    /// A display name.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub name: Arc<str>,
    /// Only an executor may have none.
    #[serde(deserialize_with = "crate::text::resources")]
    pub resources: Resources,
    /// `None` for a task of a custom executor, and for the default executor, which the agent implements.
    pub command: Option<Command>,
    /// The last value of a name wins.
    pub environment: Environment,
    /// The default is the framework's user.
    #[serde(deserialize_with = "crate::text::repeated_if_any")]
    pub user: Option<Arc<str>>,
    /// Between TERM and KILL; the agent's default where absent.
    pub kill_grace: Option<Duration>,
    /// Describes a requested feature that this version lacks. Such a task is rejected at launch.
    pub unsupported: Option<Arc<String>>,
    /// The fields that Shoal does not interpret, in the API layer's encoding. For a custom executor and its tasks, it
    /// is the whole message.
    pub raw: Bytes,
    /// Its optional settings. Older ledgers and checkpoints have a `None` here, which decodes as an empty list.
    pub demands: Demands,
}

/// An optional setting of a task. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demand {
    /// Kill it if this check keeps failing.
    HealthCheck(HealthCheck),
    /// An informational check.
    Check(Check),
    /// Fail it if it runs for longer.
    CompletionTime(Duration),
    /// Fetch these into its sandbox, in order, before it starts.
    Uris(Vec<Uri>),
    /// Set these rlimits.
    Limits(Vec<ProcessLimit>),
    /// Run it under this executor. The ledger adds this at launch.
    Host(Host),
    /// Share these directories with the other tasks of its default executor.
    Shared(Vec<SharedFolder>),
    /// For an executor: the `FrameworkInfo` to send to it, in the API layer's encoding.
    Framework(Bytes),
    /// Limit the total usage of its processes.
    ResourceLimits(ResourceLimits),
    /// Set its Linux capabilities.
    Capabilities(Capabilities),
    /// Set its seccomp mode.
    SystemCalls(SystemCalls),
    /// Add these mounts.
    Mounts(Vec<Mounted>),
    /// Give it only a loopback interface.
    NoNetwork,
    /// The agent may keep these URIs in its fetcher cache.
    Kept(Vec<Arc<str>>),
    /// Use this image as its root file system.
    Image(Image),
    /// Join these container networks. The tasks of one executor share them.
    Networks(Vec<Network>),
    /// Set its hostname, if it uses container networks.
    Hostname(Arc<str>),
    /// It has no process, and is the pin of this local job.
    Pin(Arc<LocalJob>),
    /// It is a run of a local job.
    Run(Arc<LocalRun>),
    /// Provide these secrets.
    Secrets(Vec<Secret>),
    /// Give it cgroups separate from its executor's. Either all tasks of an executor set this, or none.
    Apart,
    /// Restart its process if that exits while the agent has no master.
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

/// A directory in an executor's sandbox that its tasks share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFolder {
    /// Relative to the executor's sandbox. It may be the path of one of the executor's volumes.
    pub path: Arc<str>,
    /// Where the task sees it in its own sandbox.
    pub at: Arc<str>,
}

/// An rlimit, in the kernel's unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessLimit {
    pub of: Limited,
    /// The enforced limit. `None` is unlimited.
    pub soft: Option<u64>,
    /// The ceiling for the soft limit. `None` is unlimited.
    pub hard: Option<u64>,
}

/// The resource of an rlimit. Source: getrlimit(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limited {
    /// Bytes of address space.
    AddressSpace,
    /// Bytes of a core dump.
    Core,
    /// Seconds of CPU time.
    Cpu,
    /// Bytes of data.
    Data,
    /// Bytes of a file that it writes.
    FileSize,
    /// Locks on files.
    Locks,
    /// Bytes that cannot be swapped out.
    LockedMemory,
    /// Bytes in POSIX message queues.
    MessageQueues,
    /// The ceiling for its nice priority.
    Nice,
    /// Open files.
    OpenFiles,
    /// Processes of its user.
    Processes,
    /// Bytes of memory in use.
    ResidentSet,
    /// The ceiling for its real-time priority.
    RealtimePriority,
    /// Microseconds of real-time CPU time without a blocking call.
    RealtimeTime,
    /// Queued signals.
    PendingSignals,
    /// Bytes of its stack.
    Stack,
}

/// A file to fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uri {
    /// An `http://` or `file://` URL or an absolute path, optionally followed by `#sha256=DIGEST`.
    pub value: Arc<str>,
    /// The destination, relative to the sandbox.
    pub file: Arc<str>,
    /// Whether to make it executable. It is then never extracted.
    pub executable: bool,
    /// Whether to extract an archive into its directory.
    pub extract: bool,
}

impl TaskSpec {
    /// The task is healthy if all of these pass.
    pub fn health_checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.demands.iter().filter_map(|demand| {
            let Demand::HealthCheck(check) = demand else {
                return None;
            };
            Some(check)
        })
    }

    /// Its health checks, then its informational check.
    pub fn checks(&self) -> impl Iterator<Item = CheckKind> {
        let health = (0..=u8::MAX).zip(self.health_checks());
        let health = health.map(|(index, _)| CheckKind::Health(index));
        health.chain(self.check().map(|_| CheckKind::State))
    }

    /// Its informational check.
    pub fn check(&self) -> Option<&Check> {
        find_demand!(self.demands, Check)
    }

    /// Its time limit.
    pub fn completion_time(&self) -> Option<Duration> {
        find_demand!(self.demands, CompletionTime).copied()
    }

    /// The files to fetch before it starts.
    pub fn uris(&self) -> &[Uri] {
        find_demand!(self.demands, Uris).map_or(&[], Vec::as_slice)
    }

    /// The URIs that agents may keep in their fetcher cache.
    pub fn kept_uris(&self) -> &[Arc<str>] {
        find_demand!(self.demands, Kept).map_or(&[], Vec::as_slice)
    }

    /// Its rlimits.
    pub fn limits(&self) -> &[ProcessLimit] {
        find_demand!(self.demands, Limits).map_or(&[], Vec::as_slice)
    }

    /// Its limits, where they differ from its requests.
    pub fn resource_limits(&self) -> ResourceLimits {
        find_demand!(self.demands, ResourceLimits)
            .copied()
            .unwrap_or_default()
    }

    /// Its Linux capabilities.
    pub fn capabilities(&self) -> Capabilities {
        find_demand!(self.demands, Capabilities)
            .copied()
            .unwrap_or_default()
    }

    /// Its seccomp mode, if it sets one.
    pub fn system_calls(&self) -> Option<SystemCalls> {
        find_demand!(self.demands, SystemCalls).copied()
    }

    pub fn mounts(&self) -> &[Mounted] {
        find_demand!(self.demands, Mounts).map_or(&[], Vec::as_slice)
    }

    pub fn image(&self) -> Option<&Image> {
        find_demand!(self.demands, Image)
    }

    /// Whether it has only a loopback interface.
    pub fn has_no_network(&self) -> bool {
        self.demands.contains(&Demand::NoNetwork)
    }

    /// Whether its cgroups are separate from its executor's.
    pub fn is_apart(&self) -> bool {
        self.demands.contains(&Demand::Apart)
    }

    /// Its container networks. Empty on the host's network.
    pub fn networks(&self) -> &[Network] {
        find_demand!(self.demands, Networks).map_or(&[], Vec::as_slice)
    }

    pub fn hostname(&self) -> Option<&Arc<str>> {
        find_demand!(self.demands, Hostname)
    }

    /// The directories that it shares with the other tasks of its executor.
    pub fn shared(&self) -> &[SharedFolder] {
        find_demand!(self.demands, Shared).map_or(&[], Vec::as_slice)
    }

    /// Its executor. `None` for a command task.
    pub fn host(&self) -> Option<&Host> {
        find_demand!(self.demands, Host)
    }

    /// For an executor: its `FrameworkInfo`, in the API layer's encoding.
    pub fn framework(&self) -> Option<&Bytes> {
        find_demand!(self.demands, Framework)
    }

    /// The probe and the timing of one check.
    pub fn probe(&self, kind: CheckKind) -> Option<(&Probe, Pace)> {
        match kind {
            CheckKind::Health(index) => {
                let check = self.health_checks().nth(usize::from(index));
                check.map(|check| (&check.probe, check.pace))
            }
            CheckKind::State => self.check().map(|check| (&check.probe, check.pace)),
        }
    }
}

/// The state of a task. Source: Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TaskState {
    /// In the ledger; the agent has not reported yet.
    Staging,
    /// The agent is starting it.
    Starting,
    /// Its process runs.
    Running,
    /// A kill is in progress.
    Killing,
    /// Exit code 0.
    Finished,
    /// It terminated unsuccessfully.
    Failed,
    /// It terminated because of a kill request.
    Killed,
    /// The task's definition is invalid.
    Error,
    /// Replaces the partition states for a framework that is not partition-aware.
    Lost,
    /// It never reached a running executor.
    Dropped,
    /// Its agent cannot be reached; it may come back.
    Unreachable,
    /// Its agent reports that it is not running.
    Gone,
    /// Its agent was declared gone by an operator.
    GoneByOperator,
    /// The master has no record of it. Only reconciliation returns this.
    Unknown,
}

impl TaskState {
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

    /// UNREACHABLE is not terminal; LOST is.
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

/// The cause of a state change. An ordinary exit has none. Source: Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reason {
    /// The task's definition is invalid.
    TaskInvalid,
    /// The ACLs deny the launch.
    TaskUnauthorized,
    /// The offers are not outstanding, or cannot be combined.
    InvalidOffers,
    AgentRemoved,
    /// The agent has no session at the moment.
    AgentDisconnected,
    /// An answer to a reconciliation.
    Reconciliation,
    AgentReregistered,
    FrameworkRemoved,
    /// The process could not be started.
    ContainerLaunchFailed,
    /// The process terminated with an unknown exit status. In a RUNNING update: the process has failed, and the
    /// agent may restart it.
    ExecutorTerminated,
    /// The agent restarted in a way that ended the task.
    AgentRestarted,
    /// The agent does not have what the task asks for.
    ResourcesUnknown,
    /// It was killed before it started.
    TaskKilledDuringLaunch,
    /// The agent lacks a feature that the task requires.
    Unsupported,
    /// An operator marked the agent as gone.
    AgentRemovedByOperator,
    /// An operator is draining the agent.
    AgentDraining,
    /// The task's group is invalid.
    TaskGroupInvalid,
    /// The result of a health check changed.
    HealthCheckStatusUpdated,
    /// The result of the informational check changed.
    CheckStatusUpdated,
    /// It exceeded its time limit.
    MaxCompletionTimeReached,
    /// It exceeded its memory limit. Holds its usage, in MB.
    ContainerLimitationMemory(Amount),
    /// Its revocable resources were reclaimed.
    ContainerPreempted,
    /// The ACLs deny a task of its group.
    TaskGroupUnauthorized,
    /// Its executor was started and did not subscribe in time.
    ExecutorRegistrationTimeout,
    /// Its executor did not subscribe again after the agent had restarted.
    ExecutorReregistrationTimeout,
    /// It exceeded its disk quota. Holds the quota, in MB.
    ContainerLimitationDisk(Amount),
    /// It listened on this port, which the agent offers but has not allocated to it.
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

/// A durable report of a task's state, generated by an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusUpdate {
    pub task: TaskKey,
    /// Consecutive from 1. The ledger may skip intermediate updates.
    pub sequence: u64,
    /// The framework acknowledges the update by this id.
    pub id: UpdateId,
    pub state: TaskState,
    pub source: Source,
    pub reason: Option<Reason>,
    /// Human-readable. May be empty.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub message: Arc<str>,
    /// By the agent's wall clock.
    pub timestamp: Timestamp,
    /// Present once the process has exited.
    pub exit: Option<Exit>,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Exit {
    /// It exited with this code.
    Code(u8),
    /// This signal killed it.
    Signal(u8),
}

/// A task as the ledger hands it to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub key: TaskKey,
    pub agent: AgentId,
    /// The role to which its resources are allocated.
    pub role: Role,
    #[serde(deserialize_with = "crate::text::part")]
    pub spec: Arc<TaskSpec>,
    /// The framework's user, for tasks that name none.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub framework_user: Arc<str>,
    /// For display.
    #[serde(deserialize_with = "crate::text::repeated")]
    pub framework_name: Arc<str>,
}

impl Assignment {
    /// The task key of its executor. `None` for a command task.
    pub fn host(&self) -> Option<TaskKey> {
        let host = self.spec.host()?;
        Some(TaskKey {
            framework: self.key.framework.clone(),
            task: TaskId::of_executor(&host.executor, self.agent),
            launch: host.launch,
        })
    }

    /// The task that owns its process and sandbox: itself, or its custom executor.
    pub fn process(&self) -> TaskKey {
        let host = self.host().filter(|_| self.spec.command.is_none());
        host.unwrap_or_else(|| self.key.clone())
    }

    /// Its executor, as status updates name it.
    pub fn within(&self) -> Option<Within> {
        let host = self.spec.host()?;
        Some(Within {
            executor: host.executor.clone(),
            container: ContainerId::of(self.agent, host.launch),
        })
    }

    /// The id of its sandbox.
    pub fn container(&self) -> ContainerId {
        let host = self.spec.host().filter(|_| self.spec.command.is_none());
        ContainerId::of(self.agent, host.map_or(self.key.launch, |host| host.launch))
    }
}

/// A task named in a reconciliation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskQuery {
    pub framework: FrameworkId,
    pub task: TaskId,
    /// The agent that the framework last knew of. A malformed id is an `Err`.
    pub agent: Option<Result<AgentId, Arc<str>>>,
}
