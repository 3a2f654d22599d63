//! What goes into the agent machine and what comes out of it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::check::{CheckKind, Found};
use shoal_api::isolation::ResourceLimits;
use shoal_api::network::Joined;
use shoal_api::session::{
    AgentMessage, FileError, FilePiece, FileRead, MasterMessage, SessionRefusal, Tunnel,
};
use shoal_api::task::{Assignment, Exit};
use shoal_api::trash::{Disposal, OwnedVolume, VolumeKey};
use shoal_api::usage::Used;
use shoal_api::{
    AgentId, Amount, ClusterId, ContainerId, HostPort, NodeId, Resources, Room, TaskKey, Terms,
    Timestamp,
};

use crate::callers::{ExecutorAnswer, ExecutorEvent, ExecutorRequest, RequestNumber};
use crate::record::{Record, Ticket};

/// One connection to a master, numbered by the machine; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// What the agent machine is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The deadline that [`crate::Agent::next_deadline`] named has passed.
    Wake,
    /// What the calendar says at this step; between two of these it runs as the monotonic clock does.
    /// Given at the start and then as often as the driver likes.
    Calendar(Timestamp),
    /// What the clock of another member says at this step.
    Witness {
        /// Whose.
        node: NodeId,
        /// What.
        time: Timestamp,
    },
    /// The peer addresses of all masters known, the home master first. Replaces what was said before.
    Masters(Vec<HostPort>),
    /// A connection asked for by [`Output::Dial`] is there.
    Connected {
        /// Which.
        connection: ConnectionId,
    },
    /// A connection could not be made, or it broke.
    Disconnected {
        /// Which.
        connection: ConnectionId,
        /// For people.
        why: Arc<str>,
    },
    /// A master said something.
    Message {
        /// On which connection.
        connection: ConnectionId,
        /// What.
        message: MasterMessage,
    },
    /// The keeper said something.
    Keeper(KeeperEvent),
    /// An executor of a framework wants something; [`Output::Answer`] follows.
    Executor(ExecutorRequest),
    /// The connection of a subscribed executor is gone.
    ExecutorGone(RequestNumber),
    /// All records up to this ticket are on disk.
    Checkpointed {
        /// The highest ticket that is.
        ticket: Ticket,
    },
    /// Whether sandboxes and records can be written; at the start they can. Records that were given out wait
    /// for room and are written then.
    Room(Room),
    /// What the processes of tasks use, every few seconds; one that is left out could not be measured. Not
    /// needed by an agent that lends nothing.
    Measured(Vec<(TaskKey, Use)>),
    /// A running task takes more of the disk than it has.
    DiskExceeded {
        /// Which.
        task: TaskKey,
        /// What it may take, in the unit of the resource `disk`.
        quota: Amount,
        /// For people.
        why: Arc<str>,
    },
    /// A running task listens on a port of the agent's that it does not have.
    PortTaken {
        /// Which.
        task: TaskKey,
        /// The port.
        port: u16,
        /// For people.
        why: Arc<str>,
    },
    /// The likely cause if the process of a task exits with an error. It is added to the message of that exit.
    Advice {
        /// The task, before its process starts.
        task: TaskKey,
        /// The cause and its fix.
        text: Arc<str>,
    },
    /// A task is in networks of its own; said before the keeper says that it runs.
    Joined {
        /// Which.
        task: TaskKey,
        /// Where it is found.
        networks: Vec<Joined>,
    },
    /// A task's processes have used this; said before the keeper says that they have ended.
    Used {
        /// Which.
        task: TaskKey,
        /// What.
        used: Box<Used>,
    },
    /// The answer to [`Output::Probe`].
    Probed {
        /// Of which task.
        task: TaskKey,
        /// By which check.
        kind: CheckKind,
        /// The result; none if it took too long.
        found: Found,
        /// The reason for a bad result, or a warning about a good one. May be empty.
        why: Arc<str>,
    },
    /// The answer to [`Output::Probe`] if the agent could not run the check. It says nothing about the task.
    NotProbed {
        /// The task.
        task: TaskKey,
        /// The check.
        kind: CheckKind,
    },
    /// The settings of the `HEALTHCHECK` of a task's image. It precedes each result of that check.
    ImageHealth {
        /// The task.
        task: TaskKey,
        /// The check.
        kind: CheckKind,
        /// The settings.
        timing: crate::image::HealthTiming,
    },
    /// The answer to [`Output::PostStart`].
    PostStarted(TaskKey, Timestamp, Result<(), Arc<str>>),
    /// The answer to [`Output::PreStop`], whether or not the hook succeeded.
    PreStopped {
        /// The task.
        task: TaskKey,
    },
    /// The answer to [`Output::Prepare`].
    Prepared {
        /// The standby, or the pin of a site job.
        task: TaskKey,
        /// An error says why it could not start.
        result: Result<(), Arc<str>>,
    },
    /// A datagram of a note from another member of the site.
    Note {
        /// The sender.
        from: NodeId,
        /// The datagram.
        bytes: Bytes,
    },
    /// The nodes that gossip calls alive or suspect. Only the members of the agent's site matter.
    Alive(Vec<NodeId>),
    /// The ports of the site's services that do not work on this agent.
    PortFaults(Vec<shoal_site::fault::Fault>),
    /// The answer to [`Output::ReadFile`].
    FileRead {
        /// On which connection it was asked.
        connection: ConnectionId,
        /// Of the request.
        request: u64,
        /// The piece, or why not.
        piece: Result<FilePiece, FileError>,
    },
    /// The answer to [`Output::TrashVolume`], once the move is on disk.
    VolumeTrashed(VolumeKey),
    /// An event on a stream from a placer of lane tasks.
    Lane(shoal_lanes::worker::Input),
    /// An operator's request at this agent.
    Manual(crate::Manual),
    /// The cluster revoked this node: kill all tasks. [`Output::Fatal`] follows when none runs.
    Evicted,
    /// The machine shuts down: stop all processes, until [`crate::Agent::is_ready_for_power_off`].
    MachineShutdown,
    /// Stop: tasks keep running. [`Output::Stopped`] follows once everything said is on disk.
    Shutdown {
        /// Ask the master to keep the lease for that much longer, at most 60 s.
        restarting: Option<Duration>,
    },
    /// A local command, or the result of a prefetch.
    Override(crate::OverrideInput),
}

/// What the processes of a task use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Use {
    /// The time that they had of processors since the task began.
    pub cpu_time: Duration,
    /// The memory that they have.
    pub memory_bytes: u64,
}

/// What the keeper tells of the processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeeperEvent {
    /// It cannot be reached; what was asked of it since the last answer may or may not have happened,
    /// and what has not been handed to it by then never will be.
    Lost,
    /// It is reached: everything that it knows. Every later change follows as [`KeeperEvent::Task`].
    Listed(Vec<KeeperTask>),
    /// One task's process changed; saying it again changes nothing.
    Task(KeeperTask),
}

/// A task as the keeper knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeeperTask {
    /// Which.
    pub task: TaskKey,
    /// How its process is.
    pub process: Process,
}

/// How a task's process is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Process {
    /// It runs.
    Running {
        /// Since when.
        since: Timestamp,
    },
    /// It ended.
    Ended {
        /// How.
        end: End,
        /// When.
        at: Timestamp,
    },
    /// It never ran.
    NotStarted {
        /// Why.
        failure: Failure,
        /// When that was known.
        at: Timestamp,
    },
}

/// How a process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// As its parent saw it.
    Exit(Exit),
    /// It is gone, and nobody saw how.
    Unknown,
    /// The kernel ended it for want of memory. In bytes.
    OutOfMemory {
        /// The limit that it reached, or 0 if the host ran out of memory.
        limit: u64,
        /// What it had at most.
        used: u64,
    },
    /// Not well, after the kernel had refused it a process or a thread.
    OutOfProcesses {
        /// How many it may have.
        limit: u64,
        /// As its parent saw it.
        exit: Exit,
    },
}

/// Why a process never ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The program could not be executed. As in Mesos, where this happens after RUNNING was said, it
    /// looks like an exit with status 1; the cause is in the task's stderr.
    Exec(Arc<str>),
    /// What it needs (its sandbox, its user) could not be had.
    Setup(Arc<str>),
}

/// What the agent machine wants done, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Open a connection; answer `Connected` or `Disconnected`.
    Dial {
        /// Its number from here on.
        connection: ConnectionId,
        /// A master's peer address.
        to: HostPort,
    },
    /// Close a connection after what was sent before; no `Disconnected` is expected.
    Close {
        /// Which.
        connection: ConnectionId,
    },
    /// Send a message; one that cannot be sent breaks the connection.
    Send {
        /// On which connection.
        connection: ConnectionId,
        /// What.
        message: AgentMessage,
    },
    /// Append a record; `Checkpointed` follows once it is on disk. Many may be written at once.
    Checkpoint {
        /// Rises by one from record to record.
        ticket: Ticket,
        /// What.
        record: Record,
    },
    /// A task with an image is to start once its launch is written: that may be got ready meanwhile, but no process. A
    /// [`Output::Spawn`] or a [`Output::GiveUp`] follows.
    Expect(Spawn),
    /// Make the sandbox and have the keeper start the process; the keeper's answer follows as
    /// [`KeeperEvent::Task`]. May be asked twice: a key that the keeper knows is not started again.
    Spawn(Spawn),
    /// Create a standby's sandbox, and get its image, files and secrets, but start no process. Answer `Prepared`. Each
    /// takeover is an [`Output::Spawn`] with [`Start::Again`].
    Prepare(Spawn),
    /// Send a datagram of at most 1,100 bytes to another member of the site. It may be lost.
    Note {
        /// The receiver.
        to: NodeId,
        /// The datagram.
        bytes: Bytes,
    },
    /// What the processes of an executor may use is this from here on, as its tasks come and go.
    Hold {
        /// Which.
        executor: TaskKey,
        /// All of it.
        resources: Resources,
        /// What they may use at most, where that is other.
        limits: ResourceLimits,
    },
    /// Nobody waits any more for what is done about a task: files that are being fetched for it, and looks
    /// at it that are under way, are given up.
    GiveUp {
        /// Which.
        task: TaskKey,
    },
    /// Have the keeper send a signal to all processes of the task.
    Signal {
        /// Which task.
        task: TaskKey,
        /// What.
        signal: Signal,
    },
    /// Have the keeper stop the task unless a later `Lease` arrives in time. It precedes each [`Output::Spawn`] of an
    /// exclusive task, and lasts until [`Output::Forget`].
    Lease {
        /// The task.
        task: TaskKey,
        /// When it is killed. It receives TERM [`shoal_site::limits::LEASE_GRACE`] earlier.
        kill_at: shoal_api::Instant,
    },
    /// The keeper may forget the task, and take it for a new one if it is asked for it again.
    Forget {
        /// Which.
        task: TaskKey,
    },
    /// Look at a running task once; answer `Probed` or `NotProbed`, whatever becomes of it.
    Probe {
        /// Which task.
        task: TaskKey,
        /// Its sandbox.
        container: ContainerId,
        /// All about it; it has a check of this kind.
        assignment: Arc<Assignment>,
        /// By which check.
        kind: CheckKind,
    },
    /// Run the post-start hooks in the process that started at this time; answer `PostStarted` with the same time.
    /// [`Output::GiveUp`] kills them.
    PostStart(Arc<Assignment>, Timestamp),
    /// Run the pre-stop hook of a running task; answer `PreStopped`. [`Output::GiveUp`] kills the hook.
    PreStop {
        /// The task.
        task: TaskKey,
        /// Its sandbox.
        container: ContainerId,
        /// Its assignment, which has such a hook.
        assignment: Arc<Assignment>,
    },
    /// Move the data of a destroyed volume to the trash.
    TrashVolume(Box<OwnedVolume>, Disposal),
    /// Remove the data of a volume that was destroyed, for good.
    RemoveVolume {
        /// On what terms it was had.
        terms: Arc<Terms>,
    },
    /// Read a piece of a file; answer `FileRead`.
    ReadFile {
        /// On which connection it was asked.
        connection: ConnectionId,
        /// What; its length and file name are within bounds.
        read: FileRead,
        /// Whether the task's process has ended, so that the file will not grow.
        complete: bool,
    },
    /// Answer a request of an executor.
    Answer {
        /// Which.
        number: RequestNumber,
        /// With what.
        answer: ExecutorAnswer,
    },
    /// Tell an executor something.
    ToExecutor {
        /// Which; by the number of its subscription.
        stream: RequestNumber,
        /// What.
        event: ExecutorEvent,
    },
    /// End an executor's stream after what was said on it before.
    HangUp {
        /// By the number of the subscription.
        stream: RequestNumber,
    },
    /// An action on a stream from a placer of lane tasks.
    Lane(shoal_lanes::worker::Output),
    /// Open a connection to a master, and answer what is asked there.
    OpenTunnel(Tunnel),
    /// The session's state changed, for whoever shows it.
    Session(SessionChange),
    /// The agent can never work as it is configured, or is gone for ever and has ended what it ran: the
    /// process should end with this message.
    Fatal(SessionRefusal),
    /// After [`Input::Shutdown`]: all is on disk and sent, nothing follows.
    Stopped,
    /// The answer to a local command, or a request for a prefetch.
    Override(crate::OverrideOutput),
}

/// A process to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spawn {
    /// The task, and the keeper's key.
    pub task: TaskKey,
    /// Its sandbox.
    pub container: ContainerId,
    /// All about it; it has a command.
    pub assignment: Arc<Assignment>,
    /// What its processes may use, if it is an executor: what its tasks hold, too.
    pub holds: Option<Resources>,
    /// What they may use at most, where that is other.
    pub limits: ResourceLimits,
    /// The volumes of its executor, if the agent is that: the task finds those that it shares.
    pub host_volumes: Resources,
    /// Whether a process has run for it before.
    pub start: Start,
}

/// Which of a task's processes is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The first.
    First,
    /// A further one, while no master is reached, or a takeover. The sandbox is as the last one left it, and
    /// nothing is fetched or pulled that is here.
    Again,
}

/// A signal that the agent sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signal {
    /// Please end.
    Term,
    /// End.
    Kill,
}

/// What became of the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// A master commands this agent.
    Opened {
        /// On which connection.
        connection: ConnectionId,
        /// Where that master is.
        master: HostPort,
        /// The cluster.
        cluster: ClusterId,
        /// The agent's id.
        agent: AgentId,
    },
    /// Nobody does.
    Closed {
        /// For people.
        why: Arc<str>,
    },
    /// A master did not open a session; another one is dialled.
    Refused(SessionRefusal),
}
