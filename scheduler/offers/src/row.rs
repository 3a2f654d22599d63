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
use shoal_api::task::{Assignment, Exit};
use shoal_api::{
    AgentId, AgentInfo, Epoch, FrameworkInfo, Generation, HostPort, Incarnation, Instant, Machine,
    Name, NodeId, OfferId, Quota, Reason, Resources, Role, Source, StatusUpdate, StreamId,
    TaskState, Timestamp, Unavailability, UpdateId, Weight,
};
use shoal_ledger::{Row, Sealed, append_hashed};

use crate::command::{DisconnectCause, RemovalCause};
use crate::maintenance::MachineMode;

/// An agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRow {
    /// What it is and has.
    pub info: Sealed<AgentInfo>,
    /// The life that opened its newest session.
    pub generation: Generation,
    /// The number of the hello that did, in that life.
    pub hello: u64,
    /// Of its newest session.
    pub epoch: Epoch,
    /// The life of the cluster in which that session was opened.
    pub incarnation: Incarnation,
    /// Whether it has a session.
    pub presence: Presence,
    /// Neither offered nor allocated.
    pub free: Resources,
    /// When it was first seen.
    pub registered: Timestamp,
}

/// Whether an agent has a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// It has one with this master, the only one that may command it.
    Connected {
        /// Which.
        master: NodeId,
        /// Since when.
        since: Timestamp,
    },
    /// It had one; its lease goes on and its tasks count as running.
    Disconnected {
        /// In ledger time.
        since: Instant,
        /// It said that it would come back, and wants that much more time.
        restarting: Option<Duration>,
    },
    /// Its lease ended; its tasks are unreachable.
    Unreachable {
        /// By the calendar.
        since: Timestamp,
    },
    /// It has one, and its disk is full: what runs goes on, and it takes no new work.
    Full {
        /// The master that may command it.
        master: NodeId,
        /// Since when the session is open.
        since: Timestamp,
    },
    /// It has one, and may not write to its disk, which is as if that were full.
    ReadOnly {
        /// The master that may command it.
        master: NodeId,
        /// Since when the session is open.
        since: Timestamp,
    },
    /// It has one, and is stopping its tasks because its machine shuts down. Since level 3.
    ShuttingDown {
        /// The master that may command it.
        master: NodeId,
        /// When the session opened.
        since: Timestamp,
    },
}

impl Presence {
    /// The node of the master that holds its session, the only one that may command it.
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

    /// Whether it could start something: it has a session, and room on its disk.
    pub fn has_room(&self) -> bool {
        matches!(self.presence, Presence::Connected { .. })
    }

    /// Whether its lease ended.
    pub fn is_unreachable(&self) -> bool {
        matches!(self.presence, Presence::Unreachable { .. })
    }
}

/// A framework, from its first subscription to its removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkRow {
    /// As subscribed last, with its id.
    pub info: Sealed<FrameworkInfo>,
    /// Its stream, or how long it may stay away.
    pub connection: Connection,
    /// A subset of its roles that wants no offers.
    pub suppressed: BTreeSet<Role>,
    /// Of its first subscription.
    pub registered: Timestamp,
    /// Of its newest subscription.
    pub subscribed: Timestamp,
}

/// Whether a framework has a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connection {
    /// It has one.
    Connected {
        /// Which.
        stream: StreamId,
        /// The master that holds it.
        holder: NodeId,
    },
    /// It has none.
    Disconnected {
        /// By the calendar.
        since: Timestamp,
        /// In ledger time: when it is removed.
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

/// An offer that is out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferRow {
    /// What was offered to whom.
    pub offer: Offer,
    /// In ledger time.
    pub made: Instant,
}

/// A task, from its launch until its end is acknowledged.
///
/// # Invariants
/// - its resources are allocated exactly while its state is not terminal;
/// - `pending` is in the order of the reports; a terminal one is the last;
/// - an unreachable task is not terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRow {
    /// What runs where, in whose name.
    pub assignment: Sealed<Assignment>,
    /// What its agent reported last; see [`TaskRow::state_seen`].
    pub reported: TaskState,
    /// Of the newest report of its agent; 0 before the first.
    pub sequence: u64,
    /// Distinct states in order, the newest last; at most [`crate::limits::STATUSES_PER_TASK`].
    pub statuses: Vec<Report>,
    /// Reports that its framework did not acknowledge; the first of them is out.
    pub pending: Vec<Report>,
    /// It was told to end; see [`TaskRow::kill_order`]. Most tasks are not, so this is not in the row.
    pub kill: Option<Box<KillOrder>>,
    /// Since when its agent is unreachable.
    pub unreachable_since: Option<Timestamp>,
    /// Who answers for it.
    pub standing: Standing,
    /// When it was launched, or found.
    pub launched: Timestamp,
}

/// Who answers for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// Its framework, which launched it.
    Launched,
    /// Its agent reported it and the ledger did not know it: kept, and shown as an orphan.
    Orphan,
    /// Nobody: its framework was removed, and it ends as soon as its agent says so.
    Abandoned,
}

/// A task is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillOrder {
    /// Overrides the task's own.
    pub grace: Option<Duration>,
    /// When it was first ordered.
    pub since: Timestamp,
}

/// One report of a task's state: a [`StatusUpdate`] without its task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Of the agent; 0 for the ledger's own.
    pub sequence: u64,
    /// What the framework acknowledges.
    pub id: UpdateId,
    /// The state.
    pub state: TaskState,
    /// Who says so.
    pub source: Source,
    /// Why.
    pub reason: Option<Reason>,
    /// For people; may be empty.
    #[serde(deserialize_with = "shoal_api::text::repeated")]
    pub message: Arc<str>,
    /// When.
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

/// The message within its bound.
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

    /// What it was told, if it was told to end.
    pub fn kill_order(&self) -> Option<KillOrder> {
        self.kill.as_deref().copied()
    }

    /// What its checks found last.
    pub fn findings(&self) -> Findings {
        let last = self.statuses.last();
        last.map_or_else(Findings::default, |report| report.source.findings())
    }

    /// The networks that it is in, if it has any of its own.
    pub fn networks(&self) -> &[Joined] {
        let last = self.statuses.last();
        last.map_or(&[][..], |report| report.source.networks())
    }

    /// Whether its resources are allocated.
    pub fn holds(&self) -> bool {
        !self.reported.is_terminal()
    }
}

/// A task that ended, kept for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedTask {
    /// What ran where.
    pub assignment: Sealed<Assignment>,
    /// Its end.
    pub state: TaskState,
    /// Its states in order.
    pub statuses: Vec<Report>,
    /// When its row went.
    pub ended: Timestamp,
}

/// A framework that was removed: kept for people, its id is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedFramework {
    /// As subscribed last.
    pub info: Sealed<FrameworkInfo>,
    /// Ascends with every removal: the oldest makes room.
    pub order: u64,
    /// Why it was removed.
    pub cause: RemovalCause,
    /// Of its first subscription.
    pub registered: Timestamp,
    /// When it was removed.
    pub ended: Timestamp,
}

/// An operation that is done and whose framework did not acknowledge that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRow {
    /// Where.
    pub agent: AgentId,
    /// What the framework acknowledges.
    pub update: UpdateId,
    /// When it was done.
    pub finished: Timestamp,
}

/// What a done operation changed, for whoever lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRow {
    /// In whose name.
    pub role: Role,
    /// As the framework wrote it.
    pub change: Change,
}

impl OperationRow {
    /// What its framework is told.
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

/// What an operator said of a role's share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightRow {
    /// How much more than others it may have.
    pub weight: Weight,
}

/// Of which agents a framework wants offers; one that wants any has no row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConstraintsRow {
    /// Never empty.
    pub constraints: OfferConstraints,
}

/// What operators ordered of an agent that takes no new work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersRow {
    /// It is to become empty, too.
    pub drain: Option<Drain>,
}

/// An agent is to become empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// At most so much between TERM and KILL.
    pub grace: Option<Duration>,
    /// It is gone as soon as it is empty.
    pub mark_gone: bool,
    /// When it was ordered first, by the calendar; ends that it ordered bear the same time.
    pub since: Timestamp,
}

/// What an agent lends out; one that lends nothing has no row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentRow {
    /// Revocable scalars, never nothing. Tasks may hold more of it than is lent since.
    pub resources: Resources,
}

/// An agent that never comes back: kept for people, its id is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneAgent {
    /// The node it ran on.
    pub node: NodeId,
    /// The node's label.
    pub name: Name,
    /// Where its API was.
    pub http: HostPort,
    /// When it was marked.
    pub since: Timestamp,
    /// Ascends with every one: the oldest makes room.
    pub order: u64,
}

/// A machine in the schedule of maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRow {
    /// As an operator wrote it.
    pub machine: Machine,
    /// Of its window in the schedule.
    pub window: u32,
    /// Of the machine in its window.
    pub place: u32,
    /// When it is away.
    pub unavailability: Unavailability,
    /// Whether it is.
    pub mode: MachineMode,
}

/// What a framework was asked about an agent whose machine will be away, and what it said.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseRow {
    /// The inverse offer that is out.
    pub out: Option<OfferId>,
    /// When the newest was made, in ledger time.
    pub made: Instant,
    /// What the framework said last, and when by the calendar.
    pub answer: Option<(InverseAnswer, Timestamp)>,
    /// In ledger time: it is not asked again before.
    pub until: Instant,
}

/// An agent that was removed when its machine was taken down, and has not come back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownAgent {
    /// The node it ran on.
    pub node: NodeId,
    /// The node's label.
    pub name: Name,
    /// Where its API was.
    pub http: HostPort,
    /// Where it is, folded.
    pub machine: Machine,
    /// The life of the cluster in which it was removed.
    pub incarnation: Incarnation,
    /// Of its last session in that life: what it ran by then is lost.
    pub epoch: Epoch,
    /// What it had: reservations and volumes wait for it.
    pub resources: Resources,
    /// When it was removed.
    pub since: Timestamp,
    /// Ascends with every one: the oldest makes room.
    pub order: u64,
}

/// What an operator said of what a role may have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaRow {
    /// Never one that says nothing.
    pub quota: Quota,
}

/// The next numbers to assign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// For agents.
    pub agent: u64,
    /// For frameworks.
    pub framework: u64,
    /// For offers.
    pub offer: u64,
    /// For launches.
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
        // Chunks of rows fill their memory at this size and not at the next.
        assert!(size_of::<(TaskKey, TaskRow, StateHash)>() <= 192);
        // The counters of an Arc stand before it.
        assert!(size_of::<Assignment>() + 16 <= 160);
        assert!(size_of::<TaskSpec>() + 16 <= 224);
        let read = |spec: &TaskSpec| -> TaskSpec {
            let bytes = postcard::to_allocvec(spec).unwrap();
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
