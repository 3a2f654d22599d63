//! The rows of this module's tables.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::call::{AgentName, InverseAnswer};
use shoal_api::check::Findings;
use shoal_api::constraint::OfferConstraints;
use shoal_api::limits::STATUS_MESSAGE_BYTES;
use shoal_api::network::Joined;
use shoal_api::offer::Offer;
use shoal_api::operation::{Change, OperationState, OperationStatus};
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, AgentInfo, Epoch, Exit, FrameworkInfo, Generation, HostPort, Incarnation, Instant,
    Machine, Name, NodeId, OfferId, Quota, Reason, Resources, Role, Source, StatusUpdate, StreamId,
    TaskState, Timestamp, Unavailability, UpdateId, Weight,
};
use shoal_ledger::{Row, Sealed, append_hashed};

use crate::model::{DisconnectCause, RemovalCause};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRow {
    /// Its resources include dynamic reservations, volumes and revocable resources.
    pub info: Sealed<AgentInfo>,
    /// The node generation that opened the latest session.
    pub generation: Generation,
    /// The number of the hello that opened it, within that generation.
    pub hello: u64,
    /// The epoch of the latest session.
    pub epoch: Epoch,
    /// The cluster incarnation in which that session opened.
    pub incarnation: Incarnation,
    pub presence: Presence,
    /// Neither offered nor allocated.
    pub free: Resources,
    /// When it was first seen.
    pub registered: Timestamp,
}

/// Whether an agent has a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// The agent has a session and accepts new tasks.
    Connected { master: NodeId, since: Timestamp },
    /// The session closed. The lease has not expired, so the tasks count as running.
    Disconnected {
        /// In ledger time.
        since: Instant,
        /// The lease extension that the agent requested for a planned restart.
        restarting: Option<Duration>,
    },
    /// The lease expired, and the agent's tasks are unreachable.
    Unreachable {
        /// Wall-clock time.
        since: Timestamp,
    },
    /// Connected, with a full disk. Running tasks continue, and no new ones start.
    Full {
        /// The master that holds the session.
        master: NodeId,
        /// When the session opened.
        since: Timestamp,
    },
    /// Connected, with a read-only disk. Treated like `Full`.
    ReadOnly {
        /// The master that holds the session.
        master: NodeId,
        /// When the session opened.
        since: Timestamp,
    },
    /// Connected, and stopping its tasks because its machine is shutting down. Since level 3.
    ShuttingDown {
        /// The master that holds the session.
        master: NodeId,
        /// When the session opened.
        since: Timestamp,
    },
}

impl Presence {
    /// The master that holds the session. No other master may command the agent.
    pub fn master(&self) -> Option<NodeId> {
        match self {
            Presence::Connected { master, .. }
            | Presence::Full { master, .. }
            | Presence::ReadOnly { master, .. }
            | Presence::ShuttingDown { master, .. } => Some(*master),
            Presence::Disconnected { .. } | Presence::Unreachable { .. } => None,
        }
    }
}

impl AgentRow {
    /// Whether it has a session.
    pub fn is_connected(&self) -> bool {
        self.presence.master().is_some()
    }

    /// Whether the agent can start tasks: it is connected, can write to its disk and is not shutting down.
    pub fn has_room(&self) -> bool {
        matches!(self.presence, Presence::Connected { .. })
    }

    /// Whether its lease expired.
    pub fn is_unreachable(&self) -> bool {
        matches!(self.presence, Presence::Unreachable { .. })
    }
}

/// A framework, from its first subscription to its removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkRow {
    /// From the latest subscription or update. The id is always set.
    pub info: Sealed<FrameworkInfo>,
    pub connection: Connection,
    /// The subset of its roles for which it wants no offers.
    pub suppressed: BTreeSet<Role>,
    /// When it first subscribed.
    pub registered: Timestamp,
    /// When it last subscribed.
    pub subscribed: Timestamp,
}

/// Whether a framework has a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connection {
    Connected {
        stream: StreamId,
        /// The master that holds the stream.
        holder: NodeId,
    },
    Disconnected {
        /// Wall-clock time.
        since: Timestamp,
        /// When the failover timeout expires, in ledger time.
        deadline: Instant,
        /// How its stream ended.
        cause: DisconnectCause,
    },
}

impl FrameworkRow {
    /// Whether it has a stream and a role that is not suppressed.
    pub fn wants_offers(&self) -> bool {
        self.stream().is_some() && !self.info.roles.is_subset(&self.suppressed)
    }

    /// Its stream and the master that holds it.
    pub fn stream(&self) -> Option<(StreamId, NodeId)> {
        match self.connection {
            Connection::Connected { stream, holder } => Some((stream, holder)),
            Connection::Disconnected { .. } => None,
        }
    }
}

/// An outstanding offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferRow {
    pub offer: Offer,
    /// In ledger time.
    pub made: Instant,
}

/// A task, from its launch until its terminal update is acknowledged.
///
/// # Invariants
/// - its resources are allocated exactly while its state is not terminal;
/// - `pending` is in the order of the reports; a terminal one is the last;
/// - an unreachable task is not terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRow {
    pub assignment: Sealed<Assignment>,
    /// The latest state that the agent reported; see [`TaskRow::state_seen`].
    pub reported: TaskState,
    /// The sequence number of the agent's latest update; 0 before the first.
    pub sequence: u64,
    /// Distinct states in order, the newest last; at most [`crate::limits::STATUSES_PER_TASK`].
    pub statuses: Vec<Report>,
    /// Updates that the framework has not acknowledged. Only the first has been sent.
    pub pending: Vec<Report>,
    /// Boxed to keep the row small, because most tasks have none; see [`TaskRow::kill_order`].
    pub kill: Option<Box<KillOrder>>,
    /// When its agent became unreachable.
    pub unreachable_since: Option<Timestamp>,
    pub standing: Standing,
    /// When it was launched or, for an orphan, first reported.
    pub launched: Timestamp,
}

/// The ownership of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// Launched by its framework through this ledger.
    Launched,
    /// Reported by its agent but unknown to the ledger. It keeps running and is listed as an orphan.
    Orphan,
    /// Its framework was removed. It is being killed, and its row remains until the agent confirms.
    Abandoned,
}

/// A pending request to kill a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillOrder {
    /// Overrides the task's kill grace period.
    pub grace: Option<Duration>,
    /// When the kill was first requested.
    pub since: Timestamp,
}

/// One report of a task's state: a [`StatusUpdate`] without its task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The agent's sequence number; 0 if the ledger generated the report.
    pub sequence: u64,
    /// The id that the framework acknowledges.
    pub id: UpdateId,
    pub state: TaskState,
    pub source: Source,
    pub reason: Option<Reason>,
    /// Human-readable; may be empty.
    #[serde(deserialize_with = "shoal_api::text::repeated")]
    pub message: Arc<str>,
    pub timestamp: Timestamp,
    /// How the process ended.
    pub exit: Option<Exit>,
}

impl From<&StatusUpdate> for Report {
    fn from(update: &StatusUpdate) -> Report {
        Report {
            sequence: update.sequence,
            id: update.id,
            state: update.state,
            source: update.source.clone(),
            reason: update.reason,
            message: cut(&update.message),
            timestamp: update.timestamp,
            exit: update.exit,
        }
    }
}

fn cut(message: &Arc<str>) -> Arc<str> {
    if message.len() <= STATUS_MESSAGE_BYTES {
        return Arc::clone(message);
    }
    let end = message.floor_char_boundary(STATUS_MESSAGE_BYTES);
    Arc::from(&message[..end])
}

impl TaskRow {
    /// Its state, as a partition-aware framework sees it.
    pub fn state_seen(&self) -> TaskState {
        if self.unreachable_since.is_some() {
            TaskState::Unreachable
        } else {
            self.reported
        }
    }

    pub fn kill_order(&self) -> Option<KillOrder> {
        self.kill.as_deref().copied()
    }

    /// The latest results of its checks.
    pub fn findings(&self) -> Findings {
        let last = self.statuses.last();
        last.map_or_else(Findings::default, |report| report.source.findings())
    }

    /// The networks that it has joined; empty if it has none of its own.
    pub fn networks(&self) -> &[Joined] {
        let last = self.statuses.last();
        last.map_or(&[][..], |report| report.source.networks())
    }

    /// Whether its resources are allocated.
    pub fn holds(&self) -> bool {
        !self.reported.is_terminal()
    }
}

/// A terminal task, retained for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedTask {
    pub assignment: Sealed<Assignment>,
    /// The terminal state.
    pub state: TaskState,
    /// Its states in order.
    pub statuses: Vec<Report>,
    /// When its [`TaskRow`] was removed.
    pub ended: Timestamp,
}

/// A removed framework, retained for display and to refuse its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedFramework {
    /// From its last subscription or update.
    pub info: Sealed<FrameworkInfo>,
    /// Eviction order, lowest first.
    pub order: u64,
    /// Why it was removed.
    pub cause: RemovalCause,
    /// When it first subscribed.
    pub registered: Timestamp,
    /// When it was removed.
    pub ended: Timestamp,
}

/// A finished operation whose status the framework has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRow {
    pub agent: AgentId,
    /// The id that the framework acknowledges.
    pub update: UpdateId,
    pub finished: Timestamp,
}

/// The change that a finished operation made, retained for listings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRow {
    pub role: Role,
    /// As the framework sent it.
    pub change: Change,
}

impl OperationRow {
    pub(crate) fn status(&self, id: &Arc<str>) -> OperationStatus {
        OperationStatus {
            operation: Arc::clone(id),
            state: OperationState::Finished,
            message: Arc::from(""),
            agent: Some(AgentName::Id(self.agent)),
            update: Some(self.update),
        }
    }
}

/// A role's weight in fair sharing, set by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightRow {
    pub weight: Weight,
}

/// A framework's offer constraints. A framework without any has no row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConstraintsRow {
    /// Never empty.
    pub constraints: OfferConstraints,
}

/// Marks an agent as deactivated: it receives no new tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersRow {
    /// Set if the agent is also being drained.
    pub drain: Option<Drain>,
}

/// The parameters of an agent's drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The maximum grace period between SIGTERM and SIGKILL.
    pub grace: Option<Duration>,
    /// Whether the agent is marked gone once it is drained.
    pub mark_gone: bool,
    /// The wall-clock time of the first request. The drain's kill orders carry the same time.
    pub since: Timestamp,
}

/// An agent's oversubscribed resources. An agent without any has no row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentRow {
    /// Revocable scalars; never empty. Tasks may hold more if the estimate has dropped.
    pub resources: Resources,
}

/// An agent marked gone, retained for display and to refuse its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneAgent {
    pub node: NodeId,
    pub name: Name,
    /// The last address of its API.
    pub http: HostPort,
    /// When it was marked.
    pub since: Timestamp,
    /// Eviction order, lowest first.
    pub order: u64,
}

/// A machine in the maintenance schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRow {
    /// As an operator wrote it.
    pub machine: Machine,
    /// The position of its window in the schedule.
    pub window: u32,
    /// Its position in that window.
    pub place: u32,
    pub unavailability: Unavailability,
    pub mode: MachineMode,
}

/// The inverse offer state of one agent and one framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseRow {
    /// The outstanding inverse offer.
    pub out: Option<OfferId>,
    /// When the latest one was made, in ledger time.
    pub made: Instant,
    /// The framework's latest response, with its wall-clock time.
    pub answer: Option<(InverseAnswer, Timestamp)>,
    /// No new inverse offer is made before this ledger time.
    pub until: Instant,
}

/// An agent that was removed when its machine was taken down, and has not come back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownAgent {
    pub node: NodeId,
    pub name: Name,
    /// The last address of its API.
    pub http: HostPort,
    /// Case-folded.
    pub machine: Machine,
    /// The cluster incarnation in which it was removed.
    pub incarnation: Incarnation,
    /// Its last session in that incarnation. Tasks launched up to this epoch are lost.
    pub epoch: Epoch,
    /// Retained so that the agent gets its reservations and volumes back.
    pub resources: Resources,
    /// When it was removed.
    pub since: Timestamp,
    /// Eviction order, lowest first.
    pub order: u64,
}

/// A role's quota, set by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaRow {
    /// Never the default quota.
    pub quota: Quota,
}

/// The next numbers to assign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    pub agent: u64,
    pub framework: u64,
    pub offer: u64,
    /// Shared by launches and volumes.
    pub launch: u64,
    /// For completed tasks and frameworks, and agents that are gone or down.
    pub completed: u64,
}

impl Row for AgentRow {
    fn hashed(&self, out: &mut Vec<u8>) {
        let AgentRow {
            info,
            generation,
            hello,
            epoch,
            incarnation,
            presence,
            free,
            registered,
        } = self;
        let session = (generation, hello, epoch, incarnation, presence);
        append_hashed(&(info.digest(), session, free, registered), out);
    }
}

impl Row for FrameworkRow {}
impl Row for OfferRow {}

impl Row for TaskRow {
    fn hashed(&self, out: &mut Vec<u8>) {
        let TaskRow {
            assignment,
            reported,
            sequence,
            statuses,
            pending,
            kill,
            unreachable_since,
            standing,
            launched,
        } = self;
        let orders = (kill, unreachable_since, standing, launched);
        let reports = (reported, sequence, statuses, pending);
        append_hashed(&(assignment.digest(), reports, orders), out);
    }
}

impl Row for CompletedTask {
    fn hashed(&self, out: &mut Vec<u8>) {
        let rest = (self.state, &self.statuses, self.ended);
        append_hashed(&(self.assignment.digest(), rest), out);
    }
}

impl Row for CompletedFramework {}
impl Row for OperationRow {}
impl Row for ChangeRow {}
impl Row for WeightRow {}
impl Row for ConstraintsRow {}
impl Row for OrdersRow {}
impl Row for LentRow {}
impl Row for GoneAgent {}
impl Row for QuotaRow {}
impl Row for MachineRow {}
impl Row for DownAgent {}
impl Row for InverseRow {}
impl Row for Counters {}

/// The mode of a scheduled machine. Any other machine is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MachineMode {
    /// Maintenance is scheduled, and frameworks may move their tasks.
    Draining,
    /// Maintenance has started.
    Down,
}

#[cfg(test)]
mod tests {
    use shoal_api::{TaskKey, TaskSpec};
    use shoal_ledger::StateHash;

    use super::*;
    use crate::sample::task;

    #[test]
    fn long_messages_are_cut_between_characters() {
        let long: Arc<str> = Arc::from("é".repeat(STATUS_MESSAGE_BYTES));
        assert_eq!(cut(&long).len(), STATUS_MESSAGE_BYTES);
        let odd: Arc<str> = Arc::from(format!("x{long}"));
        assert_eq!(cut(&odd).len(), STATUS_MESSAGE_BYTES - 1);
        let short: Arc<str> = Arc::from("short");
        assert!(Arc::ptr_eq(&cut(&short), &short));
    }

    #[test]
    fn a_task_takes_little_memory() {
        // At this size, a chunk of rows exactly fills its allocation.
        assert!(size_of::<(TaskKey, TaskRow, StateHash)>() <= 192);
        // An `Arc` adds 16 bytes of reference counts.
        assert!(size_of::<Assignment>() + 16 <= 160);
        assert!(size_of::<TaskSpec>() + 16 <= 224);
        let read = |spec: &TaskSpec| -> TaskSpec {
            let bytes = postcard::to_vec(spec).unwrap();
            postcard::from_bytes(&bytes).unwrap()
        };
        for text in ["cpus:1;mem:32", "cpus:1;mem:32;ports:[1-2]", "cpus:2"] {
            let spec = task("t", Resources::parse(text).unwrap());
            let (one, other) = (read(&spec), read(&spec));
            assert_eq!(one, spec);
            let memory = |spec: &TaskSpec| spec.resources.iter().as_slice().as_ptr();
            assert_eq!(memory(&one), memory(&other), "{text}");
        }
    }
}
