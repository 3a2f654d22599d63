//! What goes into a master and what comes out: one enum each, so that a run is a list.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::FrameworkUpdate;
use shoal_api::job::JobRefusal;
use shoal_api::member::MemberEvent;
use shoal_api::notice::Notice;
use shoal_api::operation::Change;
use shoal_api::service::Deployed;
use shoal_api::session::{AgentMessage, FileError, FilePiece, MasterMessage, Tunnel};
use shoal_api::{
    AgentId, FormatLevel, FrameworkId, Index, Instant, NodeId, Principal, Protocol, RaftId, Role,
    RunId, RunRefusal, RunSpec, ServiceRefusal, StreamId, TaskId, Term, Timestamp, Weight,
};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_ledger::ModuleNumber;
use shoal_offers::allocator::Explanation;
use shoal_offers::{AgentOrder, MaintenanceOrder, QuotaChange, Refusal};
use shoal_quorum::{Batch, Membership, PeerProgress, Snapshot, Ticket};

use crate::event::EntryEvents;
use crate::peer::PeerMessage;
use crate::state::State;

/// One connection of an agent or of a framework's stream, numbered by the shell, never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

/// One request that waits for an answer, numbered by the shell, never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ask(pub u64);

/// What happened outside.
#[derive(Debug)]
pub enum Input {
    /// A deadline passed.
    Wake,
    /// The calendar, told with the first input of each batch; it may jump.
    Calendar(Timestamp),
    /// Another master says something.
    Peer {
        /// Who; authenticated by the handshake.
        from: RaftId,
        /// Its node.
        node: NodeId,
        /// What.
        message: PeerMessage,
    },
    /// The stream to another master broke.
    PeerBroken(RaftId),
    /// A batch is on disk, with all before it.
    Persisted(Ticket),
    /// A snapshot of [`Output::SaveSnapshot`] is on disk.
    SnapshotSaved(Index),
    /// The disk has no room for more log.
    DiskFull,
    /// The disk has room again.
    DiskHasRoom,
    /// The image given in [`Output::TakeSnapshot`] is serialised.
    SnapshotReady {
        /// Of the image.
        index: Index,
        /// The snapshot.
        chunks: Arc<[Bytes]>,
    },
    /// An agent completed the handshake. Without this input a connection has [`Protocol::FIRST`].
    SessionConnected {
        /// Its connection.
        conn: Conn,
        /// The negotiated protocol.
        protocol: Protocol,
    },
    /// An agent opened a session, or says something in one. The first message must be a hello.
    Session {
        /// Its connection.
        conn: Conn,
        /// What it says.
        message: AgentMessage,
    },
    /// An agent's connection is gone.
    SessionClosed(Conn),
    /// A framework wants a stream.
    Subscribe {
        /// The connection that will carry it.
        conn: Conn,
        /// Who and how, and of which agents it wants offers.
        framework: Box<FrameworkUpdate>,
    },
    /// A framework's connection is gone.
    StreamClosed(Conn),
    /// Somebody wants something.
    Request {
        /// Echoed in the answer.
        ask: Ask,
        /// What.
        request: Request,
    },
    /// A request to the coordination store. [`Output::KvAnswer`] follows.
    Kv {
        /// Echoed in the answer.
        ask: Ask,
        /// The request.
        request: KvRequest,
    },
    /// The gossip saw a change.
    Member(MemberEvent),
    /// Hand over what can be handed over; [`Output::Stopped`] follows.
    Shutdown,
}

/// What can be asked of any master.
#[derive(Clone, Debug)]
pub enum Request {
    /// A call of a subscribed framework.
    Call(shoal_api::call::FrameworkCall),
    /// The state as of a moment after this request.
    Read,
    /// The state as it is here, however old.
    ReadStale,
    /// Create a run.
    CreateRun(Box<RunSpec>),
    /// Create a run with secrets, a role or constraints.
    CreateRunWith(
        Box<RunSpec>,
        Vec<shoal_api::secret::Secret>,
        Vec<shoal_api::task::Demand>,
    ),
    /// Change services, or what is under way for them.
    ChangeServices(ServicesCommand),
    /// Change jobs, or run them.
    ChangeJobs(JobsCommand),
    /// End a run.
    KillRun(RunId),
    /// End a task of any framework, for an operator.
    KillTask {
        /// Whose.
        framework: FrameworkId,
        /// Which.
        task: TaskId,
        /// Overrides the task's own.
        grace: Option<Duration>,
    },
    /// Remove a framework and end all its tasks, for an operator.
    RemoveFramework(FrameworkId),
    /// Change what resources of an agent are reserved for, for an operator.
    OperateAgent {
        /// Which.
        agent: AgentId,
        /// What.
        change: Change,
        /// Who, if that is known.
        principal: Option<Principal>,
    },
    /// Give roles weights, for an operator.
    UpdateWeights(Vec<(Role, Weight)>),
    /// Order something of an agent as a whole, for an operator.
    OrderAgent(AgentOrder),
    /// Start a migrating drain or a rebalance, for an operator.
    Drain(crate::drains::DrainCommand),
    /// Commit a transaction of records.
    ChangeRecords(shoal_ledger::records::Transaction),
    /// Change quotas of roles, for an operator.
    ChangeQuotas(QuotaChange),
    /// Plan a maintenance of machines, begin it or end it, for an operator.
    Maintain(MaintenanceOrder),
    /// Why a framework is offered what it is offered; the leader knows.
    Explain(FrameworkId),
    /// Read from a task's sandbox.
    ReadFile {
        /// Whose.
        framework: FrameworkId,
        /// Which.
        task: TaskId,
        /// `stdout` or `stderr`.
        file: Arc<str>,
        /// From where.
        offset: u64,
        /// At most so much.
        length: u32,
    },
    /// Have an agent open a connection to a master. It is told if it has a session, which is not waited for.
    OpenTunnel {
        /// Which.
        agent: AgentId,
        /// Where to.
        tunnel: Tunnel,
    },
    /// Give leadership to another voter, or to any.
    TransferLeadership(Option<RaftId>),
    /// Take a master out of the quorum for ever.
    RemoveMaster(RaftId),
    /// Give a caught-up spare a vote: one voter more.
    PromoteMaster(RaftId),
    /// Raise the ledger to the newest format level. Only the leader does this.
    FinalizeUpgrade,
    /// Commit changes together or not at all.
    Batch(Vec<crate::batch::Step>),
    /// Write Shoal's own entries in the coordination store, like [`KvRequest::Internal`]. This request can be fenced.
    WriteKv(Box<shoal_kv::Write>),
    /// Handle a request only as the leader of this term. Its command is never forwarded to a later leader, and a
    /// fenced read sees every earlier fenced command that will ever be applied, even one that timed out.
    Fenced(Term, Box<Request>),
}

impl Request {
    /// The request without its fence.
    pub fn unfenced(&self) -> &Request {
        let Request::Fenced(_, request) = self else {
            return self;
        };
        request
    }
}

/// A request to the coordination store.
#[derive(Clone, Debug)]
pub enum KvRequest {
    /// Commit a change.
    Change(shoal_kv::Action),
    /// Commit a write that its sender has already held to the write rate.
    Paced(shoal_kv::Write),
    /// Commit a change of Shoal's own entries. No quota or rate applies, so that clients cannot block it.
    Internal(shoal_kv::Action),
    /// The store's zxid, by a linearizable read.
    Sync,
    /// Restart the timeouts of these sessions at the leader. The outcome lists those that are still open.
    Touch(Vec<i64>),
}

/// The answer to a [`Request`].
#[derive(Clone, Debug)]
pub enum Answer {
    /// Done, durably.
    Done,
    /// The state asked for; taking it cost nothing.
    State(View),
    /// The run was created.
    RunCreated(RunId),
    /// Services are changed, or will be soon.
    Deployed(Deployed),
    /// A batch is committed, and has started these deployments.
    Batch(Vec<Deployed>),
    /// A piece of a file.
    File(Result<FilePiece, FileError>),
    /// Why a framework is offered what it is offered.
    Explained(Box<Explanation>),
    /// Refused; nothing changed.
    Refused(Refused),
}

/// An image of the ledger with its whereabouts.
#[derive(Clone, Debug)]
pub struct View {
    /// The state, shared.
    pub state: Arc<State>,
    /// The index it is of.
    pub index: Index,
    /// Ledger time as it is now: that of the state stands still while nothing is written.
    pub time: Instant,
    /// How long ago a leader was last heard of; zero when it is current.
    pub age: Duration,
    /// Who leads, where known.
    pub leader: Option<RaftId>,
    /// The term.
    pub term: Term,
    /// The voters and learners.
    pub membership: Membership,
    /// What the leader knows of each; empty on any other master.
    pub progress: Vec<PeerProgress>,
    /// Voters that no living node carries, by this master's gossip, and for how long.
    pub missing: Vec<(RaftId, Duration)>,
    /// How long a voter must be missing before a spare takes its place.
    pub replace_dead: Duration,
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum Refused {
    /// No leader can be asked. Nothing changed; it is safe to ask again.
    #[error("no leader answered in time; try again")]
    Unavailable,
    /// The request was sent to a leader, and nothing came back in time. It may have taken effect, or may yet.
    #[error("no leader answered in time; the request may have been applied")]
    Unanswered,
    /// This master's disk is full. Nothing changed.
    #[error("this master's disk is full; free space in its data directory, or ask another master")]
    NoRoom,
    /// Too much waits already. Nothing changed; ask again later.
    #[error("too many requests are waiting for the leader; try again later")]
    Busy,
    /// The ledger refused the call of a framework.
    #[error("{0}")]
    Offers(Refusal),
    /// The run is not acceptable.
    #[error("{0}")]
    Run(RunRefusal),
    /// Services are not changed like that.
    #[error("{0}")]
    Service(ServiceRefusal),
    /// Jobs are not changed like that.
    #[error("{0}")]
    Job(JobRefusal),
    /// There is no such task.
    #[error("task {0} does not exist")]
    NoSuchTask(TaskId),
    /// It does not run any more.
    #[error("task {0} has ended")]
    TaskEnded(TaskId),
    /// The quorum does not do that.
    #[error("{0}")]
    Quorum(Arc<str>),
    /// It would make an entry that is longer than any. Nothing changed; what it asks for is to be asked in parts.
    #[error(
        "the request exceeds the limit of {} bytes for one ledger write; split it into several requests",
        crate::limits::ASKED_BYTES
    )]
    TooLarge,
    /// The request needs a higher format level than the cluster has. Nothing changed. Masters never send
    /// this to each other.
    #[error(
        "this request needs format level {0}; upgrade every master, then run `shoal upgrade finalize`"
    )]
    NeedsLevel(FormatLevel),
    /// A disk filled up while the request was in progress, so it may still take effect. Masters never send this
    /// to each other.
    #[error("the disk is full on {0}; the request may still take effect once there is free space")]
    StalledByFullDisk(Arc<str>),
    /// Too few voters can write, because the disks of the named masters are full. Nothing changed. Masters never
    /// send this to each other.
    #[error("the disk is full on {0}, so no majority of masters can write; free space there")]
    QuorumDiskFull(Arc<str>),
    /// The records changed after the transaction read them.
    #[error("another request changed the same records; retry")]
    Conflict,
    /// A transaction of a [`Request::WriteKv`] failed. The others may have been applied.
    #[error("{0}")]
    Kv(Arc<str>),
}

impl Refused {
    /// Whether a full disk is the cause, and nothing changed.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Refused::NoRoom | Refused::QuorumDiskFull(_))
    }

    /// Whether a subscriber is told by an ERROR event; else the subscription is not answered at all.
    pub fn is_event(&self) -> bool {
        match self {
            Refused::Offers(
                Refusal::FrameworkRemoved
                | Refusal::InvalidFramework(_)
                | Refusal::PrincipalChanged
                | Refusal::TooMany { .. },
            )
            | Refused::TooLarge => true,
            Refused::Offers(_)
            | Refused::Unavailable
            | Refused::Unanswered
            | Refused::NoRoom
            | Refused::Busy
            | Refused::Run(_)
            | Refused::Service(_)
            | Refused::Job(_)
            | Refused::NoSuchTask(_)
            | Refused::TaskEnded(_)
            | Refused::NeedsLevel(_)
            | Refused::StalledByFullDisk(_)
            | Refused::QuorumDiskFull(_)
            | Refused::Conflict
            | Refused::Kv(_)
            | Refused::Quorum(_) => false,
        }
    }
}

/// What the machine wants done outside.
#[derive(Debug)]
pub enum Output {
    /// Tell another master; drop it if its queue is full.
    Send {
        /// Whom.
        to: RaftId,
        /// What.
        message: PeerMessage,
    },
    /// Write and sync, in order; then [`Input::Persisted`].
    Persist {
        /// Echoed.
        ticket: Ticket,
        /// What.
        batch: Batch,
    },
    /// Write this snapshot to a file of its own, then [`Input::SnapshotSaved`].
    SaveSnapshot(Snapshot),
    /// The log up to and including this index is not needed any more.
    Compact(Index),
    /// Serialise this image aside, then [`Input::SnapshotReady`].
    TakeSnapshot {
        /// Of the image.
        index: Index,
        /// The image.
        image: Arc<State>,
    },
    /// Tell an agent.
    ToAgent {
        /// Its connection.
        conn: Conn,
        /// What.
        message: MasterMessage,
    },
    /// Close an agent's connection, after what was sent.
    CloseSession(Conn),
    /// The stream is accepted: these ids are its head.
    StreamOpened {
        /// Its connection.
        conn: Conn,
        /// Of the framework.
        framework: FrameworkId,
        /// For the header.
        stream: StreamId,
    },
    /// The subscription did not come about; nothing more follows on this connection.
    StreamRefused {
        /// Its connection.
        conn: Conn,
        /// Why; see [`Refused::is_event`].
        refused: Refused,
    },
    /// Tell a framework; in order, and the connection is to be closed if it does not keep up.
    ToStream {
        /// Its connection.
        conn: Conn,
        /// What.
        notice: Notice,
    },
    /// Close a framework's stream, after what was sent.
    CloseStream(Conn),
    /// Answer a request.
    Answer {
        /// Of the request.
        ask: Ask,
        /// The answer.
        answer: Answer,
    },
    /// Answer a request to the coordination store.
    KvAnswer {
        /// Of the request.
        ask: Ask,
        /// The answer.
        answer: Result<shoal_kv::Outcome, Refused>,
    },
    /// The coordination store has changed.
    KvApplied(Arc<shoal_kv::Applied>),
    /// Who leads or votes is another.
    Status(Leadership),
    /// Where the masters are; the whole list, when it changes.
    Book(Vec<crate::config::MasterInfo>),
    /// What an entry did, for people; in the order of the log, after what follows from the entry.
    Events(EntryEvents),
    /// The ledger was replaced by a snapshot: what the entries up to this one did is not told.
    EventsSkipped(Index),
    /// This replica is wrong and must not go on; write that down and stop.
    Halt {
        /// For the operator.
        why: Arc<str>,
    },
    /// The ledger needs a newer build. Stop, and leave the data directory usable for that build.
    TooOld {
        /// For the operator.
        why: Arc<str>,
    },
    /// The ledger has reached this format level: shut out older builds. Repeated after every start.
    LevelRaised(FormatLevel),
    /// A committed command could not be decoded and had no effect. This happens only at level 1.
    CommandSkipped {
        /// The entry that holds it.
        index: Index,
        /// The module that it is for.
        module: ModuleNumber,
    },
    /// The answer to [`Input::Shutdown`].
    Stopped,
}

/// Who leads, as this master knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader.
    pub leader: Option<RaftId>,
    /// Of this master.
    pub term: Term,
    /// Whether it is this one.
    pub leading: bool,
    /// Voters and learners.
    pub membership: Membership,
}
