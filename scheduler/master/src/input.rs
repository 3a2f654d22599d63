//! The inputs and outputs of a master. Each is one enum, so a run can be recorded and replayed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::FrameworkUpdate;
use shoal_api::member::MemberEvent;
use shoal_api::notice::Notice;
use shoal_api::operation::Change;
use shoal_api::service::Deployed;
use shoal_api::session::{AgentMessage, FileError, FilePiece, MasterMessage, Tunnel};
use shoal_api::{
    AgentId, FormatLevel, FrameworkId, Index, Instant, NodeId, Principal, Protocol, RaftId, Role,
    RunId, RunSpec, StreamId, TaskId, Term, Timestamp, Weight,
};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_ledger::{ModuleNumber, Proto};
use shoal_offers::allocator::Explanation;
use shoal_offers::{AgentOrder, MaintenanceOrder, QuotaChange};
use shoal_quorum::{Batch, Membership, PeerProgress, Snapshot, Ticket};

use crate::config::MasterInfo;
use crate::ledger::batch;
use crate::ledger::drains::command::DrainCommand;
use crate::ledger::events::EntryEvents;
use crate::ledger::refusal::Refused;
use crate::ledger::state::State;
use crate::peer::PeerMessage;

/// The connection of an agent or a framework. The shell assigns the number and never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

/// Identifies a pending request. The shell assigns the number and never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ask(pub u64);

/// An event that the shell passes to the master.
#[derive(Debug)]
pub enum Input {
    /// A deadline passed.
    Wake,
    /// The wall clock, sent first in each batch of inputs. It may jump.
    Calendar(Timestamp),
    /// A message from another master.
    Peer {
        /// Authenticated by the handshake.
        from: RaftId,
        node: NodeId,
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
    /// The state from [`Output::TakeSnapshot`] is serialized.
    SnapshotReady { index: Index, chunks: Arc<[Bytes]> },
    /// An agent completed the handshake. Without this input a connection has [`Protocol::FIRST`].
    SessionConnected {
        conn: Conn,
        /// The negotiated protocol.
        protocol: Protocol,
    },
    /// A message from an agent. The first on each connection must be a hello.
    Session { conn: Conn, message: AgentMessage },
    /// An agent's connection has closed.
    SessionClosed(Conn),
    /// A framework's SUBSCRIBE call.
    Subscribe {
        conn: Conn,
        /// Its `FrameworkInfo` and offer constraints.
        framework: Box<FrameworkUpdate>,
    },
    /// A framework's connection has closed.
    StreamClosed(Conn),
    /// A client's request. [`Output::Answer`] follows.
    Request {
        /// Echoed in the answer.
        ask: Ask,
        request: Request,
    },
    /// A request to the coordination store. [`Output::KvAnswer`] follows.
    Kv {
        /// Echoed in the answer.
        ask: Ask,
        request: KvRequest,
    },
    /// A membership event from gossip.
    Member(MemberEvent),
    /// Transfer leadership if possible. [`Output::Stopped`] follows.
    Shutdown,
}

/// A request that a client can send to any master.
#[derive(Clone, Debug)]
pub enum Request {
    /// A call of a subscribed framework.
    Call(shoal_api::call::FrameworkCall),
    /// A linearizable read.
    Read,
    /// A read of this replica, which may lag.
    ReadStale,
    CreateRun(Box<RunSpec>),
    /// Create a run with secrets, a role or constraints.
    CreateRunWith(
        Box<RunSpec>,
        Vec<shoal_api::secret::Secret>,
        Vec<shoal_api::task::Demand>,
    ),
    /// Change services or their deployments.
    ChangeServices(ServicesCommand),
    /// Change jobs, or run them.
    ChangeJobs(JobsCommand),
    KillRun(RunId),
    /// Kill a task of any framework, for an operator.
    KillTask {
        framework: FrameworkId,
        task: TaskId,
        /// Overrides the task's kill grace period.
        grace: Option<Duration>,
    },
    /// Remove a framework and kill its tasks, for an operator.
    RemoveFramework(FrameworkId),
    /// Change an agent's reservations or volumes, for an operator.
    OperateAgent {
        agent: AgentId,
        change: Change,
        /// The authenticated caller.
        principal: Option<Principal>,
    },
    /// Give roles weights, for an operator.
    UpdateWeights(Vec<(Role, Weight)>),
    /// Drain, deactivate or reactivate an agent, or mark it gone.
    OrderAgent(AgentOrder),
    /// Start a migrating drain or a rebalance, for an operator.
    Drain(DrainCommand),
    /// Commit a transaction of records.
    ChangeRecords(shoal_ledger::records::Transaction),
    /// Change quotas of roles, for an operator.
    ChangeQuotas(QuotaChange),
    /// Schedule, start or end the maintenance of machines.
    Maintain(MaintenanceOrder),
    /// Ask the leader's allocator to explain a framework's offers.
    Explain(FrameworkId),
    /// Read from a task's sandbox.
    ReadFile {
        framework: FrameworkId,
        task: TaskId,
        /// `stdout` or `stderr`.
        file: Arc<str>,
        offset: u64,
        /// The most bytes to return.
        length: u32,
    },
    /// Have an agent open a connection to a master. The answer is immediate, and an agent without a session receives
    /// nothing.
    OpenTunnel {
        agent: AgentId,
        tunnel: Tunnel,
    },
    /// Give leadership to another voter, or to any.
    TransferLeadership(Option<RaftId>),
    /// Permanently remove a master from the quorum.
    RemoveMaster(RaftId),
    /// Promote a caught-up learner to an additional voter.
    PromoteMaster(RaftId),
    /// Raise the ledger to the newest format level. Only the leader does this.
    FinalizeUpgrade,
    /// Commit changes together or not at all.
    Batch(Vec<batch::Step>),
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
    /// The result of a read. It shares its memory with the replica.
    State(View),
    RunCreated(RunId),
    /// A change of services is committed. Its deployment may still be running.
    Deployed(Deployed),
    /// A batch is committed, and has started these deployments.
    Batch(Vec<Deployed>),
    File(Result<FilePiece, FileError>),
    /// The allocator's explanation of a framework's offers.
    Explained(Box<Explanation>),
    /// Refused; nothing changed.
    Refused(Refused),
}

/// A snapshot of the ledger, with the Raft status of its master.
#[derive(Clone, Debug)]
pub struct View {
    pub state: Arc<State>,
    /// The last applied entry.
    pub index: Index,
    /// The current ledger time. The time in the state advances only with writes.
    pub time: Instant,
    /// How long this master has been without a leader.
    pub age: Duration,
    pub leader: Option<RaftId>,
    pub term: Term,
    pub membership: Membership,
    /// The replication progress of each member. Empty except on the leader.
    pub progress: Vec<PeerProgress>,
    /// Voters without a live node in this master's gossip, and for how long.
    pub missing: Vec<(RaftId, Duration)>,
    /// How long a voter must be missing before a spare takes its place.
    pub replace_dead: Duration,
}

/// An action for the shell to perform.
#[derive(Debug)]
pub enum Output {
    /// Send a message to another master. Drop it if that master's queue is full.
    Send { to: RaftId, message: PeerMessage },
    /// Write and sync, in order; then [`Input::Persisted`].
    Persist {
        /// Echoed in [`Input::Persisted`].
        ticket: Ticket,
        batch: Batch,
    },
    /// Write this snapshot to a file of its own, then [`Input::SnapshotSaved`].
    SaveSnapshot(Snapshot),
    /// The log up to and including this index is not needed any more.
    Compact(Index),
    /// Serialize this state in the background, then [`Input::SnapshotReady`].
    TakeSnapshot { index: Index, image: Arc<State> },
    /// Send a message to an agent.
    ToAgent { conn: Conn, message: MasterMessage },
    /// Close an agent's connection, after what was sent.
    CloseSession(Conn),
    /// The subscription is accepted. Start the response with these ids.
    StreamOpened {
        conn: Conn,
        framework: FrameworkId,
        /// For the header.
        stream: StreamId,
    },
    /// The subscription failed. Nothing more follows on this connection.
    StreamRefused {
        conn: Conn,
        /// See [`Refused::is_event`].
        refused: Refused,
    },
    /// Send a notice to a framework, in order. Close the connection if the framework does not keep up.
    ToStream { conn: Conn, notice: Notice },
    /// Close a framework's stream, after what was sent.
    CloseStream(Conn),
    /// Answer a request.
    Answer { ask: Ask, answer: Answer },
    /// Answer a request to the coordination store.
    KvAnswer {
        ask: Ask,
        answer: Result<shoal_kv::Outcome, Refused>,
    },
    /// The coordination store has changed.
    KvApplied(Arc<shoal_kv::Applied>),
    /// The leader, the term or the membership has changed.
    Status(Leadership),
    /// The address book of all masters, whenever it changes.
    MasterAddresses(Vec<MasterInfo>),
    /// The events of an entry, in log order and after the entry's other outputs.
    Events(EntryEvents),
    /// A snapshot has replaced the ledger, so there are no events up to this index.
    EventsSkipped(Index),
    /// This replica must not continue. Record that on disk and stop.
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

/// This master's view of the Raft leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub leader: Option<RaftId>,
    pub term: Term,
    /// Whether this master is the leader.
    pub leading: bool,
    pub membership: Membership,
}

impl From<batch::Step> for Request {
    fn from(step: batch::Step) -> Request {
        match step {
            batch::Step::Services(command) => Request::ChangeServices(command),
            batch::Step::Jobs(command) => Request::ChangeJobs(command),
            batch::Step::Records(Proto(writes)) => Request::ChangeRecords(writes),
        }
    }
}
