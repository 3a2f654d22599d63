//! The session between an agent and the master that commands it.
//!
//! A session is an ordered, reliable stream that may break at any point. Both sides are
//! level-triggered: after a break the agent says what it runs, the master what should run, and only
//! the difference travels.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::agent::{AgentInfo, HostPort, Room};
use crate::executor::Words;
use crate::id::{AgentId, ClusterId, Epoch, Fence, Generation, TaskKey};
use crate::level::Protocol;
use crate::resource::Resources;
use crate::task::{Assignment, StatusUpdate, TaskState};
use crate::terms::Terms;
use crate::trash::{OwnedVolume, VolumeKey};

/// The agent's first message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Who it is and what it has.
    pub info: AgentInfo,
    /// Its life.
    pub generation: Generation,
    /// Rises with every hello of one life: what an older one tells, a newer one has overtaken.
    pub number: u64,
    /// The cluster it belongs to; absent before its first session ever.
    pub cluster: Option<ClusterId>,
    /// The id it was given; absent before its first session ever.
    pub agent: Option<AgentId>,
    /// The highest fence that it obeyed.
    pub fence: Fence,
    /// Every task that it knows and that has not been forgotten.
    pub tasks: Vec<TaskReport>,
}

/// One task in a hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// Which, with all that is needed to give it a row if the ledger has none.
    pub assignment: Arc<Assignment>,
    /// Its latest state at the agent.
    pub state: TaskState,
    /// Updates that the ledger has not confirmed, by sequence.
    pub updates: Vec<StatusUpdate>,
}

/// From agent to master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentMessage {
    /// Once, first.
    Hello(Box<Hello>),
    /// A task's state changed; sent again until [`MasterMessage::UpdateDurable`].
    Update(StatusUpdate),
    /// Proof of life, and an answer to [`MasterMessage::Ping`].
    Pong,
    /// A command was not obeyed because it was older than the fence.
    Stale {
        /// What the agent has.
        fence: Fence,
    },
    /// The agent stops on purpose and wants its lease kept for that much longer.
    Restarting {
        /// At most 60 s.
        back_within: Duration,
    },
    /// A piece of a file, or why not.
    FilePiece {
        /// Of the request.
        request: u64,
        /// The bytes at the offset, empty at the end of the file.
        piece: Result<FilePiece, FileError>,
    },
    /// Whether it can write to its disk; a session begins as one of an agent that can.
    Room(Room),
    /// How much it lends out of what its tasks hold and do not use. A new life begins with nothing.
    Lends {
        /// Scalars, on no terms; what of it is out already counts, too.
        resources: Resources,
    },
    /// An executor says something to its framework.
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
            AgentMessage::Update(update) if update.source.pid().is_some() => Protocol(2),
            AgentMessage::Override(_)
            | AgentMessage::Updates(_)
            | AgentMessage::Room(Room::ShuttingDown) => Protocol(3),
            AgentMessage::Hello(_)
            | AgentMessage::Update(_)
            | AgentMessage::Pong
            | AgentMessage::Stale { .. }
            | AgentMessage::Restarting { .. }
            | AgentMessage::FilePiece { .. }
            | AgentMessage::Room(_)
            | AgentMessage::Lends { .. }
            | AgentMessage::Words(_) => Protocol::FIRST,
            AgentMessage::VolumeTrashed(_) => Protocol(2),
            AgentMessage::SitePlanHeld(_) | AgentMessage::Generations(_) => Protocol(4),
        }
    }
}

/// A piece of a sandbox file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePiece {
    /// At most [`crate::limits::FILE_PIECE_BYTES`].
    pub bytes: Bytes,
    /// Where they begin: at the offset that was asked for, or where the oldest are that are still there.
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
    /// Whose sandbox.
    pub task: TaskKey,
    /// `stdout` or `stderr`; nothing else is relayed.
    pub file: Arc<str>,
    /// From where, in bytes.
    pub offset: u64,
    /// At most so many bytes.
    pub length: u32,
}

/// From master to agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MasterMessage {
    /// The session is open: `SessionOpened` is committed.
    Welcome {
        /// The agent's cluster.
        cluster: ClusterId,
        /// The agent's id.
        agent: AgentId,
        /// The fence of this session.
        fence: Fence,
    },
    /// The session is not opened.
    Refused(SessionRefusal),
    /// Run this, unless it was reported or launched before.
    Launch {
        /// Checked before anything else.
        fence: Fence,
        /// What to run.
        assignment: Arc<Assignment>,
    },
    /// End this; once more shortens the grace at most.
    Kill {
        /// Checked before anything else.
        fence: Fence,
        /// Which.
        task: TaskKey,
        /// Overrides the task's own.
        grace: Option<Duration>,
    },
    /// The ledger has this update: the agent may forget it.
    UpdateDurable {
        /// Which task.
        task: TaskKey,
        /// All up to this one.
        sequence: u64,
    },
    /// The ledger has the end of this task and its framework acknowledged it: forget the task.
    Forget {
        /// Checked before anything else.
        fence: Fence,
        /// Which.
        task: TaskKey,
    },
    /// Are you there?
    Ping,
    /// Dial this master instead; the session stays until the other one can be told a hello.
    Move {
        /// Where its peer port is.
        peer: HostPort,
    },
    /// Send a piece of a file.
    ReadFile(FileRead),
    /// A volume was destroyed: remove its data.
    RemoveVolume {
        /// Checked before anything else.
        fence: Fence,
        /// On what terms it was had.
        terms: Arc<Terms>,
    },
    /// As `Kill`, for a framework that wants to be told TASK_KILLING when a running task is to end.
    KillAloud {
        /// Checked before anything else.
        fence: Fence,
        /// Which.
        task: TaskKey,
        /// Overrides the task's own.
        grace: Option<Duration>,
    },
    /// A framework says something to one of its executors.
    Words(Words),
    /// Open a connection by which a master asks this agent what only it knows.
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
            MasterMessage::TrashVolume { .. } | MasterMessage::SitePlan { .. } => Protocol(2),
            MasterMessage::SitePlanUpdate { .. }
            | MasterMessage::TrashDiverged { .. }
            | MasterMessage::Dependencies { .. } => Protocol(4),
        }
    }
}

/// A connection that an agent is to open to a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tunnel {
    /// Where that master's peer port is.
    pub to: HostPort,
    /// What to say there first.
    pub number: u128,
}

/// Why a master does not open a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SessionRefusal {
    /// There is no leader, or this master lags: dial again, another master perhaps.
    #[error("no leader can be reached at the moment")]
    Unavailable,
    /// The agent's data directory is of another cluster.
    #[error("the agent belongs to cluster {theirs}, this is cluster {ours}")]
    OtherCluster {
        /// Of the agent.
        theirs: ClusterId,
        /// Of the master.
        ours: ClusterId,
    },
    /// The ledger has a newer session of that node.
    #[error("a newer session of this agent is open, epoch {0}")]
    Superseded(Epoch),
    /// Less resources than its tasks hold.
    #[error("the agent has fewer resources than its reservations and tasks use: {0}")]
    ResourcesShrunk(Arc<str>),
    /// The hello makes no sense.
    #[error("the hello is not valid: {0}")]
    Invalid(Arc<str>),
    /// An operator said that this agent is gone for ever: it ends its tasks.
    #[error("agent {0} was marked gone by an operator")]
    Gone(AgentId),
    /// The agent's machine is down for maintenance, or the agent still runs what was lost by one: it ends
    /// its tasks and dials again.
    #[error("the agent's machine is down for maintenance")]
    MachineDown,
    /// The ledger was restored to a format level that cannot merge the agent's reservations or volumes. The agent
    /// keeps its tasks and retries. Only agents of level 3 receive this.
    #[error(
        "the restored ledger admits this agent's reservations and volumes only after `shoal upgrade finalize`"
    )]
    NotFinalized,
}
