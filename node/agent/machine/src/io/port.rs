//! The inputs and outputs of the state machine.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::check::{CheckKind, Found};
use shoal_api::isolation::ResourceLimits;
use shoal_api::network::Joined;
use shoal_api::overrides::{Command, Refusal};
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

use crate::checkpoint::{Record, Ticket};
use crate::io::{ExecutorAnswer, ExecutorEvent, ExecutorRequest, RequestNumber};

/// Identifies a connection to a master. The state machine assigns it, and never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// An event from the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The deadline that [`crate::Agent::next_deadline`] named has passed.
    Wake,
    /// A reading of the wall clock, given at the start and then at any rate. The monotonic clock advances it in
    /// between.
    Calendar(Timestamp),
    /// A sample of another member's wall clock.
    Witness {
        node: NodeId,
        time: Timestamp,
    },
    /// The peer addresses of all known masters, the home master first. Replaces the previous list.
    Masters(Vec<HostPort>),
    /// An [`Output::Dial`] has succeeded.
    Connected {
        connection: ConnectionId,
    },
    /// A connection could not be made, or it broke.
    Disconnected {
        connection: ConnectionId,
        why: Arc<str>,
    },
    /// A message from a master.
    Message {
        connection: ConnectionId,
        message: MasterMessage,
    },
    Keeper(KeeperEvent),
    /// A call of the executor API; [`Output::Answer`] follows.
    Executor(ExecutorRequest),
    /// The connection of a subscribed executor is gone.
    ExecutorGone(RequestNumber),
    /// All records up to this ticket are on disk.
    Checkpointed {
        ticket: Ticket,
    },
    /// Whether sandboxes and records can be written, as is assumed at the start. The shell holds records until they
    /// can.
    Room(Room),
    /// The usage of each task that could be measured, every few seconds. Only oversubscription needs it.
    Measured(Vec<(TaskKey, Use)>),
    /// A running task exceeds its disk quota.
    DiskExceeded {
        task: TaskKey,
        /// In the unit of the resource `disk`.
        quota: Amount,
        why: Arc<str>,
    },
    /// A running task listens on one of the agent's ports that is not allocated to it.
    PortTaken {
        task: TaskKey,
        port: u16,
        why: Arc<str>,
    },
    /// The likely cause if the process of a task exits with an error. It is added to the message of that exit.
    Advice {
        /// The task, before its process starts.
        task: TaskKey,
        /// The cause and its fix.
        text: Arc<str>,
    },
    /// A task has joined container networks. Precedes the keeper's report that it runs.
    Joined {
        task: TaskKey,
        /// With its addresses.
        networks: Vec<Joined>,
    },
    /// The total usage of a task's processes. Precedes the keeper's report of their exit.
    Used {
        task: TaskKey,
        used: Box<Used>,
    },
    /// The answer to [`Output::Probe`].
    Probed {
        task: TaskKey,
        kind: CheckKind,
        /// Empty after a timeout.
        found: Found,
        /// The reason for a bad result, or a warning about a good one. May be empty.
        why: Arc<str>,
    },
    /// The answer to [`Output::Probe`] if the agent could not run the check. It says nothing about the task.
    NotProbed {
        task: TaskKey,
        kind: CheckKind,
    },
    /// The settings of the `HEALTHCHECK` of a task's image. It precedes each result of that check.
    ImageHealth {
        task: TaskKey,
        kind: CheckKind,
        timing: crate::image::HealthTiming,
    },
    /// The answer to [`Output::PostStart`].
    PostStarted(TaskKey, Timestamp, Result<(), Arc<str>>),
    /// The answer to [`Output::PreStop`], whether or not the hook succeeded.
    PreStopped {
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
        from: NodeId,
        bytes: Bytes,
    },
    /// The nodes that gossip calls alive or suspect. Only the members of the agent's site matter.
    Alive(Vec<NodeId>),
    /// The ports of the site's services that do not work on this agent.
    PortFaults(Vec<shoal_site::fault::Fault>),
    /// The answer to [`Output::ReadFile`].
    FileRead {
        connection: ConnectionId,
        request: u64,
        piece: Result<FilePiece, FileError>,
    },
    /// The answer to [`Output::TrashVolume`], once the move is on disk.
    VolumeTrashed(VolumeKey),
    /// A task has written to a provisional copy. Precedes the keeper's report of its exit, and is repeated.
    VolumeWritten(Box<OwnedVolume>),
    /// An event on a stream from a placer of lane tasks.
    Lane(shoal_lanes::worker::Input),
    /// An operator's request at this agent.
    Manual(Manual),
    /// The cluster revoked this node: kill all tasks. [`Output::Fatal`] follows when none runs.
    Evicted,
    /// The machine shuts down: stop all processes, until [`crate::Agent::is_ready_for_power_off`].
    MachineShutdown,
    /// Stop the agent, and leave its tasks running. [`Output::Stopped`] follows once all records are on disk.
    Shutdown {
        /// Ask the master to keep the lease for that much longer, at most 60 s.
        restarting: Option<Duration>,
    },
    /// A local command, or the result of a prefetch.
    Override(OverrideInput),
}

/// A usage sample of a task's processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Use {
    /// Cumulative since the task started.
    pub cpu_time: Duration,
    pub memory_bytes: u64,
}

/// A report from the keeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeeperEvent {
    /// The connection broke. Unanswered requests may or may not have been executed, and unsent ones are dropped.
    Lost,
    /// All processes, after each connect. Later changes follow as [`KeeperEvent::Task`].
    Listed(Vec<KeeperTask>),
    /// One process changed. A duplicate has no effect.
    Task(KeeperTask),
}

/// A task as the keeper knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeeperTask {
    pub task: TaskKey,
    pub process: Process,
}

/// The state of a task's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Process {
    Running { since: Timestamp },
    Ended { end: End, at: Timestamp },
    NotStarted { failure: Failure, at: Timestamp },
}

/// How a process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The status that its parent collected.
    Exit(Exit),
    /// The exit status was lost.
    Unknown,
    /// The OOM killer ended it. Sizes are in bytes.
    OutOfMemory {
        /// The limit that it reached, or 0 if the host ran out of memory.
        limit: u64,
        /// Its peak usage.
        used: u64,
    },
    /// It failed after the kernel had refused it a process or a thread.
    OutOfProcesses {
        /// Processes and threads together.
        limit: u64,
        exit: Exit,
    },
}

/// Why a process never ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The program could not be executed. As in Mesos, the task reports RUNNING and then an exit with status 1. The
    /// cause is in its stderr.
    Exec(Arc<str>),
    /// Its environment, such as its sandbox or its user, could not be prepared.
    Setup(Arc<str>),
}

/// An action for the shell. Outputs are executed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Open a connection; answer `Connected` or `Disconnected`.
    Dial {
        connection: ConnectionId,
        /// A master's peer address.
        to: HostPort,
    },
    /// Flush and close a connection; no `Disconnected` is expected.
    Close { connection: ConnectionId },
    /// Send a message; one that cannot be sent breaks the connection.
    Send {
        connection: ConnectionId,
        message: AgentMessage,
    },
    /// Append a record; `Checkpointed` follows once it is on disk. Many may be written at once.
    Checkpoint {
        /// Rises by one from record to record.
        ticket: Ticket,
        record: Record,
    },
    /// A task with an image starts once its launch is written. The shell may prepare it meanwhile, but must start no
    /// process. [`Output::Spawn`] or [`Output::Cancel`] follows.
    Expect(Spawn),
    /// Create the sandbox and have the keeper start the process; [`KeeperEvent::Task`] follows. It is idempotent,
    /// because the keeper does not start a key that it knows.
    Spawn(Spawn),
    /// Create a standby's sandbox, and get its image, files and secrets, but start no process. Answer `Prepared`. Each
    /// takeover is an [`Output::Spawn`] with [`Start::Again`].
    Prepare(Spawn),
    /// Send a datagram of at most 1,100 bytes to another member of the site. It may be lost.
    Note { to: NodeId, bytes: Bytes },
    /// Update an executor's resource limits after a task has joined or left it.
    Resize {
        executor: TaskKey,
        /// The total of the executor and its tasks.
        resources: Resources,
        /// The hard limits, where they differ from `resources`.
        limits: ResourceLimits,
    },
    /// Cancel a task's downloads, checks and hooks in progress.
    Cancel { task: TaskKey },
    /// Have the keeper send a signal to all processes of the task.
    Signal { task: TaskKey, signal: Signal },
    /// Have the keeper stop the task unless a later `Lease` arrives in time. It precedes each [`Output::Spawn`] of an
    /// exclusive task, and lasts until [`Output::Forget`].
    Lease {
        task: TaskKey,
        /// When it is killed. It receives TERM [`shoal_site::limits::LEASE_GRACE`] earlier.
        kill_at: shoal_api::Instant,
    },
    /// Have the keeper forget the task. A later spawn with this key starts a new process.
    Forget { task: TaskKey },
    /// Run a check once; always answer `Probed` or `NotProbed`.
    Probe {
        task: TaskKey,
        /// Its sandbox.
        container: ContainerId,
        /// It has a check of this kind.
        assignment: Arc<Assignment>,
        kind: CheckKind,
    },
    /// Run the post-start hooks in the process that started at this time; answer `PostStarted` with the same time.
    /// [`Output::Cancel`] kills them.
    PostStart(Arc<Assignment>, Timestamp),
    /// Run the pre-stop hook of a running task; answer `PreStopped`. [`Output::Cancel`] kills the hook.
    PreStop {
        task: TaskKey,
        /// Its sandbox.
        container: ContainerId,
        /// Its assignment, which has such a hook.
        assignment: Arc<Assignment>,
    },
    /// Move the data of a destroyed volume to the trash.
    TrashVolume(Box<OwnedVolume>, Disposal),
    /// Permanently delete the data of a destroyed volume.
    RemoveVolume {
        /// Identifies the volume.
        terms: Arc<Terms>,
    },
    /// Read a piece of a file; answer `FileRead`.
    ReadFile {
        connection: ConnectionId,
        /// Its length and file name have been validated.
        read: FileRead,
        /// Whether the task's process has ended, so that the file will not grow.
        complete: bool,
    },
    /// Answer a request of an executor.
    Answer {
        number: RequestNumber,
        answer: ExecutorAnswer,
    },
    /// Send an event to an executor.
    ToExecutor {
        /// The number of its SUBSCRIBE request.
        stream: RequestNumber,
        event: ExecutorEvent,
    },
    /// Flush and close an executor's event stream.
    CloseStream {
        /// The number of its SUBSCRIBE request.
        stream: RequestNumber,
    },
    /// An action on a stream from a placer of lane tasks.
    Lane(shoal_lanes::worker::Output),
    /// Open a connection to a master, and serve the requests that arrive on it.
    OpenTunnel(Tunnel),
    /// The session's state changed.
    Session(SessionChange),
    /// Exit with this error. The agent cannot work with its configuration, or is marked gone and has stopped its tasks.
    Fatal(SessionRefusal),
    /// The last output after [`Input::Shutdown`]. Everything is written and sent.
    Stopped,
    /// The answer to a local command, or a request for a prefetch.
    Override(OverrideOutput),
}

/// A process to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spawn {
    /// The task, and the keeper's key.
    pub task: TaskKey,
    /// Its sandbox.
    pub container: ContainerId,
    /// It has a command.
    pub assignment: Arc<Assignment>,
    /// The resources for isolation, if they are not the task's own: an executor's include its tasks', and a local run
    /// or a lane task uses its pin's.
    pub holds: Option<Resources>,
    /// The hard limits, where they differ from the resources.
    pub limits: ResourceLimits,
    /// The volumes of its default executor, which the task may share.
    pub host_volumes: Resources,
    /// Whether a process has run for it before.
    pub start: Start,
}

/// Which of a task's processes is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    First,
    /// A restart or a takeover. It reuses the sandbox, and downloads only what is missing.
    Again,
}

/// A signal that the agent sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signal {
    Term,
    Kill,
}

/// A change of the session's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionChange {
    /// A master has accepted the agent's hello.
    Opened {
        connection: ConnectionId,
        /// Its peer address.
        master: HostPort,
        cluster: ClusterId,
        agent: AgentId,
    },
    /// The agent has no master.
    Closed { why: Arc<str> },
    /// A master did not open a session; another one is dialled.
    Refused(SessionRefusal),
}

/// An operator's request. [`crate::Agent::view`] shows its effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Manual {
    /// Starts a run of this pin's job, unless one is active. It takes no scheduled time, and replaces a pending retry.
    RunJob(TaskKey),
    /// Stops the processes of these tasks gracefully, and keeps the tasks.
    Pause(Vec<TaskKey>),
    /// Lets these tasks have processes again.
    Unpause(Vec<TaskKey>),
    /// A restore of volumes that another agent had, or its result.
    Volumes(shoal_site::volumes::Input),
}

/// An input about local overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverrideInput {
    /// A command, with a number for its answer.
    Command(u64, Command),
    /// The result of [`OverrideOutput::Prefetch`] for a previous release.
    Prefetched(TaskKey, Result<(), String>),
}

/// An output about local overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverrideOutput {
    /// The answer to a command. A success is on disk.
    Answer(u64, Result<(), Refusal>),
    /// Download what this start would need from other machines. Report the result if it is of a previous release.
    Prefetch(Spawn),
}
