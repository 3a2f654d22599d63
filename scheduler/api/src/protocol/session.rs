//! The session between an agent and the master that commands it.
//!
//! A session is an ordered, reliable stream that may break at any point. Both sides are level-triggered: after a
//! reconnect, the agent reports its tasks, and the master sends only the difference from the desired state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Instant;
use crate::base::feature::Feature;
use crate::base::id::{AgentId, ClusterId, Epoch, Fence, Generation, TaskKey};
use crate::base::level::Protocol;
use crate::cluster::agent::{AgentInfo, HostPort, Room};
use crate::resource::Resources;
use crate::resource::terms::Terms;
use crate::workload::task::executor::Words;
use crate::workload::task::{Assignment, StatusUpdate, TaskState};
use crate::workload::volume::trash::{OwnedVolume, VolumeKey};

/// The agent's first message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub info: AgentInfo,
    pub generation: Generation,
    /// Increases with each hello of a generation. A higher number supersedes a lower one.
    pub number: u64,
    /// The cluster it belongs to; absent before its first session ever.
    pub cluster: Option<ClusterId>,
    /// The id it was given; absent before its first session ever.
    pub agent: Option<AgentId>,
    /// The highest fence that it has accepted.
    pub fence: Fence,
    /// Every task that it knows and that has not been forgotten.
    pub tasks: Vec<TaskReport>,
}

/// One task in a hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// Complete, so that the ledger can recreate a missing row.
    pub assignment: Arc<Assignment>,
    /// Its latest state at the agent.
    pub state: TaskState,
    /// Updates that the ledger has not confirmed, by sequence.
    pub updates: Vec<StatusUpdate>,
}

/// From agent to master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentMessage {
    /// The first message of a session.
    Hello(Box<Hello>),
    /// A task's state changed; sent again until [`MasterMessage::UpdateDurable`].
    Update(StatusUpdate),
    /// A heartbeat, and the reply to [`MasterMessage::Ping`].
    Pong,
    /// A command was rejected because its fence was too low.
    Stale {
        /// The agent's fence.
        fence: Fence,
    },
    /// The agent is restarting on purpose, and requests an extension of its lease.
    Restarting {
        /// At most 60 s.
        back_within: Duration,
    },
    /// The reply to [`MasterMessage::ReadFile`].
    FilePiece {
        /// Echoes [`FileRead::request`].
        request: u64,
        /// The bytes at the offset, empty at the end of the file.
        piece: Result<FilePiece, FileError>,
    },
    /// Whether it can start tasks. Each session starts with [`Room::Free`].
    Room(Room),
    /// The oversubscription estimate: allocated but unused resources, to be offered as revocable. Each generation
    /// starts with none.
    Lends {
        /// Scalars without terms, including the revocable resources already in use.
        resources: Resources,
    },
    /// A framework message from an executor.
    Words(Words),
    /// Confirms [`MasterMessage::TrashVolume`]: the move is on disk.
    VolumeTrashed(VolumeKey),
    /// An encoded [`crate::overrides::Override`]. Repeated until a site plan contains it.
    Override(Bytes),
    /// Consecutive updates of one task. A master commits them together, so that none overtakes another.
    Updates(Vec<StatusUpdate>),
    /// An encoded `shoal_feed::Version`. Asks for [`MasterMessage::SitePlanUpdate`], in each session and after a gap.
    SitePlanHeld(Bytes),
    /// An encoded [`crate::site_volumes::GenerationReport`]. Requires protocol 4.
    Generations(Bytes),
    /// Asks for the leases of tasks that have [`crate::supervision::Rule::Lease`].
    RenewLeases(LeaseRenewal),
    /// A task has written to this [provisional copy](crate::seed). Repeated until a launch mounts it as the volume, or it has
    /// moved to the trash.
    VolumeWritten(Box<OwnedVolume>),
}

/// The request for leases, and its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRenewal {
    /// When the request was sent, by the agent's monotonic clock. The leases count from then.
    pub sent: Instant,
    /// In the answer, only the tasks whose lease is granted.
    pub tasks: Vec<TaskKey>,
}

impl AgentMessage {
    /// The status updates of an `Update` or an `Updates` message.
    pub fn updates(&self) -> &[StatusUpdate] {
        if let AgentMessage::Updates(updates) = self {
            return updates;
        }
        let AgentMessage::Update(update) = self else {
            return &[];
        };
        std::slice::from_ref(update)
    }

    /// The oldest protocol that has this message. An agent sends nothing newer than its session's protocol.
    pub fn protocol(&self) -> Protocol {
        match self {
            AgentMessage::Update(update) if update.source.pid().is_some() => {
                Feature::ExecutorPids.protocol()
            }
            AgentMessage::Override(_) => Feature::Overrides.protocol(),
            AgentMessage::Updates(_) => Feature::UpdateBatches.protocol(),
            AgentMessage::Room(Room::ShuttingDown) => Feature::ShutdownNotice.protocol(),
            AgentMessage::Hello(_)
            | AgentMessage::Update(_)
            | AgentMessage::Pong
            | AgentMessage::Stale { .. }
            | AgentMessage::Restarting { .. }
            | AgentMessage::FilePiece { .. }
            | AgentMessage::Room(_)
            | AgentMessage::Lends { .. }
            | AgentMessage::Words(_) => Protocol::FIRST,
            AgentMessage::VolumeTrashed(_) => Feature::Trash.protocol(),
            AgentMessage::SitePlanHeld(_) => Feature::Feed.protocol(),
            AgentMessage::Generations(_) => Feature::VolumeGenerations.protocol(),
            AgentMessage::RenewLeases(_) => Feature::MasterLeases.protocol(),
            AgentMessage::VolumeWritten(_) => Feature::SeededVolumes.protocol(),
        }
    }
}

/// A chunk of a sandbox file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePiece {
    /// At most [`crate::limits::FILE_PIECE_BYTES`].
    pub bytes: Bytes,
    /// The requested offset, or that of the oldest retained byte if it is higher.
    pub offset: u64,
    /// The size of the file at the time of reading.
    pub size: u64,
    /// Whether the task has ended and the file will not grow.
    pub complete: bool,
}

/// Why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FileError {
    /// The agent does not know the task.
    #[error("task {0} has no sandbox on this agent")]
    NoSuchTask(TaskKey),
    /// The sandbox has no such file.
    #[error("the sandbox has no file '{0}'")]
    NoSuchFile(Arc<str>),
    /// Reading failed.
    #[error("the file cannot be read: {0}")]
    Unreadable(Arc<str>),
    /// The agent has no session, or it broke meanwhile.
    #[error("the agent is not connected")]
    NotConnected,
}

/// A request to read part of a file in a task's sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRead {
    /// Echoed in the answer.
    pub request: u64,
    /// The task that owns the sandbox.
    pub task: TaskKey,
    /// `stdout` or `stderr`; nothing else is relayed.
    pub file: Arc<str>,
    /// In bytes.
    pub offset: u64,
    /// The maximum number of bytes.
    pub length: u32,
}

/// From master to agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MasterMessage {
    /// The session is open: `SessionOpened` is committed.
    Welcome {
        cluster: ClusterId,
        agent: AgentId,
        /// The fence of this session.
        fence: Fence,
    },
    /// The session is not opened.
    Refused(SessionRefusal),
    /// Launches a task, unless the agent has already launched or reported it.
    Launch {
        /// Checked before anything else.
        fence: Fence,
        assignment: Arc<Assignment>,
    },
    /// Kills a task. A repeated kill can only shorten the grace period.
    Kill {
        /// Checked before anything else.
        fence: Fence,
        task: TaskKey,
        /// Overrides the task's grace period.
        grace: Option<Duration>,
    },
    /// The ledger has this update: the agent may forget it.
    UpdateDurable {
        task: TaskKey,
        /// Confirms all updates up to this one.
        sequence: u64,
    },
    /// The task's terminal update is committed and acknowledged, so the agent can drop its record.
    Forget {
        /// Checked before anything else.
        fence: Fence,
        task: TaskKey,
    },
    /// Requests an [`AgentMessage::Pong`].
    Ping,
    /// Redirects the agent to another master. It keeps this session until it can send a hello there.
    Move {
        /// That master's peer address.
        peer: HostPort,
    },
    /// Requests a chunk of a sandbox file.
    ReadFile(FileRead),
    /// A volume was destroyed: remove its data.
    RemoveVolume {
        /// Checked before anything else.
        fence: Fence,
        /// Locates the volume.
        terms: Arc<Terms>,
    },
    /// As `Kill`, and the agent reports TASK_KILLING for a running task.
    KillAloud {
        /// Checked before anything else.
        fence: Fence,
        task: TaskKey,
        /// Overrides the task's grace period.
        grace: Option<Duration>,
    },
    /// A framework message to an executor.
    Words(Words),
    /// Requests a reverse connection, over which a master can query the agent.
    OpenTunnel(Tunnel),
    /// Move a destroyed volume to the trash. Repeated until [`AgentMessage::VolumeTrashed`].
    TrashVolume {
        /// Checked before anything else.
        fence: Fence,
        /// The volume and its former owner.
        volume: Box<OwnedVolume>,
    },
    /// The members, services and jobs of the agent's site. It replaces the previous plan.
    SitePlan {
        /// Checked before anything else.
        fence: Fence,
        /// An encoded `shoal_site::Plan`.
        plan: Bytes,
    },
    /// The changes to the agent's site plan.
    SitePlanUpdate {
        /// Checked before anything else. Its index is that of the resulting plan.
        fence: Fence,
        /// An encoded `shoal_feed::Update` of a plan with an index of 0.
        update: Bytes,
    },
    /// As `TrashVolume`, for a copy with diverged data. Its entry never expires.
    TrashDiverged {
        /// Checked before anything else.
        fence: Fence,
        /// The volume and its owner.
        volume: Box<OwnedVolume>,
    },
    /// Replaces the dependencies of the agent's services.
    Dependencies {
        /// Checked before anything else.
        fence: Fence,
        /// An encoded [`crate::dependencies::Dependencies`].
        graph: Bytes,
    },
    /// The reply to [`AgentMessage::RenewLeases`]. A master without a majority sends none.
    LeasesGranted(LeaseRenewal),
}

impl MasterMessage {
    /// The oldest protocol that has this message. A master sends nothing newer than the session's protocol.
    pub fn protocol(&self) -> Protocol {
        match self {
            MasterMessage::Welcome { .. }
            | MasterMessage::Refused(_)
            | MasterMessage::Launch { .. }
            | MasterMessage::Kill { .. }
            | MasterMessage::UpdateDurable { .. }
            | MasterMessage::Forget { .. }
            | MasterMessage::Ping
            | MasterMessage::Move { .. }
            | MasterMessage::ReadFile(_)
            | MasterMessage::RemoveVolume { .. }
            | MasterMessage::KillAloud { .. }
            | MasterMessage::Words(_)
            | MasterMessage::OpenTunnel(_) => Protocol::FIRST,
            MasterMessage::TrashVolume { .. } => Feature::Trash.protocol(),
            MasterMessage::SitePlan { .. } => Feature::Sites.protocol(),
            MasterMessage::SitePlanUpdate { .. } => Feature::Feed.protocol(),
            MasterMessage::TrashDiverged { .. } => Feature::VolumeGenerations.protocol(),
            MasterMessage::Dependencies { .. } => Feature::DependencyOrder.protocol(),
            MasterMessage::LeasesGranted(_) => Feature::MasterLeases.protocol(),
        }
    }
}

/// A reverse connection from an agent to a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tunnel {
    /// That master's peer address.
    pub to: HostPort,
    /// The token that the agent sends first.
    pub number: u128,
}

/// Why a master does not open a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SessionRefusal {
    /// There is no leader, or this master lags. The agent retries, possibly with another master.
    #[error("no leader can be reached at the moment")]
    Unavailable,
    #[error("the agent belongs to cluster {theirs}, this is cluster {ours}")]
    OtherCluster {
        /// The agent's cluster.
        theirs: ClusterId,
        /// The master's cluster.
        ours: ClusterId,
    },
    /// The ledger has a newer session of that node.
    #[error("a newer session of this agent is open, epoch {0}")]
    Superseded(Epoch),
    #[error("the agent has fewer resources than its reservations and tasks use: {0}")]
    ResourcesShrunk(Arc<str>),
    #[error("the hello is not valid: {0}")]
    Invalid(Arc<str>),
    /// An operator marked the agent as permanently gone. It kills its tasks.
    #[error("agent {0} was marked gone by an operator")]
    Gone(AgentId),
    /// The agent's machine is down for maintenance, or the agent still runs tasks that a maintenance marked as lost. It
    /// kills its tasks and reconnects.
    #[error("the agent's machine is down for maintenance")]
    MachineDown,
    /// The ledger was restored to a format level that cannot merge the agent's reservations or volumes. The agent
    /// keeps its tasks and retries. Only agents of level 3 receive this.
    #[error(
        "the restored ledger admits this agent's reservations and volumes only after `shoal upgrade finalize`"
    )]
    NotFinalized,
}
