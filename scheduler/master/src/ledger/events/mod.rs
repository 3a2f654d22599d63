//! Events that describe what an entry changed, for operators and their tools.
//!
//! The master never reads them back. Every replica emits the same events for an entry, so a reader can resume at
//! another master. The shell stores, expires and formats them.

pub(crate) mod offers;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::offer::Offer;
use shoal_api::{
    AgentId, Exit, FrameworkId, Index, NodeId, OfferId, RaftId, Reason, Role, Room, RunId, Source,
    TaskKey, TaskState, Term, Timestamp, UpdateId,
};
use shoal_builtin::services::{DeploymentEvent, InstanceEvent};
use shoal_offers::{DisconnectCause, Operated, RemovalCause, RescindCause};

use super::drains::command::DrainOptions;

/// The position of an event: the index of its entry, and its number within that entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub index: Index,
    /// From 0.
    pub number: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index.0, self.number)
    }
}

/// All events of one entry, in order; the first one has number 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryEvents {
    pub index: Index,
    /// Never empty.
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The leader's wall clock. Absent for Raft's own entries.
    pub wall: Option<Timestamp>,
    pub what: EventKind,
}

/// The origin of a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KilledBy {
    /// Its framework.
    Framework,
    /// An operator, for this task.
    Operator,
    /// The task's run was killed.
    Run,
    /// The task's service stopped it.
    Service,
    /// The runs of the task's job were stopped.
    Job,
    /// Its framework was removed.
    Removal,
    /// The task's agent is draining.
    Drain,
}

/// An operator's command for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ordered {
    /// It takes no new work, and its tasks are killed.
    Drain {
        /// The longest time between TERM and KILL.
        grace: Option<Duration>,
        /// Whether it is marked gone once it is empty.
        mark_gone: bool,
    },
    /// It takes no new work.
    Deactivate,
    /// It takes new work again.
    Reactivate,
    /// Its service instances migrate, and then its remaining tasks stop.
    Migrate(DrainOptions),
}

/// The kind of an event, and its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The first entry of a leader was committed.
    LeaderElected {
        term: Term,
    },
    /// The Raft configuration has changed to these voters and learners.
    QuorumChanged {
        voters: Vec<RaftId>,
        learners: Vec<RaftId>,
    },
    /// The cluster was bootstrapped.
    ClusterFounded,
    /// A master joined, left or changed its address.
    MastersChanged,
    /// A master restarted, which closes its earlier sessions and streams.
    MasterRestarted {
        node: NodeId,
    },
    /// An agent opened a session.
    AgentConnected {
        agent: AgentId,
        /// The node of the master that holds it.
        master: NodeId,
        /// Whether this is a reconnection.
        again: bool,
    },
    /// An agent's session closed. Its lease continues.
    AgentDisconnected {
        agent: AgentId,
        /// The lease extension that it requested for a planned restart.
        restarting: Option<Duration>,
    },
    /// An agent's lease expired.
    AgentUnreachable {
        agent: AgentId,
    },
    /// An agent's disk became unwritable, or recovered.
    AgentRoom {
        agent: AgentId,
        /// Unless there is room, it takes no new work.
        room: Room,
    },
    /// An agent was removed, because another replaced it or its machine is down for maintenance.
    AgentRemoved {
        agent: AgentId,
        /// The new agent with the same name and address.
        by: Option<AgentId>,
    },
    /// An agent was marked as permanently gone.
    AgentGone {
        agent: AgentId,
    },
    /// An operator drained, deactivated or reactivated an agent.
    AgentOrdered {
        agent: AgentId,
        order: Ordered,
    },
    FrameworkSubscribed {
        framework: FrameworkId,
        /// For display only.
        name: Arc<str>,
        /// The node of the master that holds its stream.
        holder: NodeId,
        /// Whether this is a resubscription.
        again: bool,
    },
    /// A framework lost its stream.
    FrameworkDisconnected {
        framework: FrameworkId,
        cause: DisconnectCause,
    },
    /// A framework was permanently removed.
    FrameworkRemoved {
        framework: FrameworkId,
        cause: RemovalCause,
    },
    /// A framework suppressed offers for these roles. An empty list means all roles.
    FrameworkSuppressed {
        framework: FrameworkId,
        roles: Vec<Role>,
    },
    /// A framework revived offers for these roles. An empty list means all roles.
    FrameworkRevived {
        framework: FrameworkId,
        roles: Vec<Role>,
    },
    OfferMade(Arc<Offer>),
    /// A framework sent an accept, which may have failed.
    OffersAccepted {
        framework: FrameworkId,
        /// The well-formed offer ids, in the order of the call.
        offers: Arc<[OfferId]>,
        /// The number of tasks launched.
        launched: u32,
        /// The number of task groups among them.
        groups: u32,
        /// The number of tasks in those groups.
        grouped: u32,
        /// The number of tasks refused.
        refused: u32,
    },
    OffersDeclined {
        framework: FrameworkId,
        /// The declined offers that were outstanding.
        offers: Arc<[OfferId]>,
        /// The duration of the decline filter.
        refuse: Duration,
    },
    OfferRescinded {
        framework: FrameworkId,
        offer: OfferId,
        /// Absent if the offer's agent went away.
        cause: Option<RescindCause>,
    },
    TaskLaunched {
        task: TaskKey,
        agent: AgentId,
        /// The offers that supplied its resources.
        offers: Arc<[OfferId]>,
    },
    /// A launch was refused.
    TaskRefused {
        framework: FrameworkId,
        /// The id as the framework sent it, which may be invalid.
        task: Arc<str>,
        /// The state that was reported to the framework.
        state: TaskState,
        reason: Option<Reason>,
        /// For display only.
        message: Arc<str>,
    },
    /// A task's state changed.
    TaskStatus {
        task: TaskKey,
        agent: AgentId,
        /// As a partition-aware framework sees it.
        state: TaskState,
        /// Absent if a master inferred the state.
        report: Option<Box<Reported>>,
    },
    /// A framework acknowledged a task's pending status update.
    TaskAcknowledged {
        framework: FrameworkId,
        task: Arc<str>,
        update: UpdateId,
    },
    TaskKillOrdered {
        task: TaskKey,
        agent: AgentId,
        by: KilledBy,
        /// The time between TERM and KILL, if the kill specified one.
        grace: Option<Duration>,
    },
    RunCreated {
        run: RunId,
        /// For display only.
        name: Arc<str>,
        /// The number of tasks.
        count: u32,
    },
    RunKillOrdered {
        run: RunId,
    },
    /// A framework's `FrameworkInfo` has changed.
    FrameworkUpdated {
        framework: FrameworkId,
    },
    /// A deployment started, progressed or ended.
    Deployment(Box<DeploymentEvent>),
    /// The state or the health of a service instance has changed.
    Instance(Box<InstanceEvent>),
    /// An operation on an agent's resources was done, or refused.
    Operation(Operated),
}

/// The details of an agent's status update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    /// The id that the framework acknowledges.
    pub update: UpdateId,
    pub source: Source,
    pub reason: Option<Reason>,
    /// For display. It may be empty.
    pub message: Arc<str>,
    /// By the wall clock of the source.
    pub timestamp: Timestamp,
    /// How the process ended.
    pub exit: Option<Exit>,
}

/// An event about services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfServices<'a> {
    /// See [`EventKind::Deployment`].
    Deployment(&'a DeploymentEvent),
    /// See [`EventKind::Instance`].
    Instance(&'a InstanceEvent),
}

impl EventKind {
    /// The names of all kinds.
    pub const NAMES: &'static [&'static str] = &[
        "leader_elected",
        "quorum_changed",
        "cluster_founded",
        "masters_changed",
        "master_restarted",
        "agent_connected",
        "agent_disconnected",
        "agent_unreachable",
        "agent_room",
        "agent_removed",
        "agent_gone",
        "agent_ordered",
        "framework_subscribed",
        "framework_disconnected",
        "framework_removed",
        "framework_suppressed",
        "framework_revived",
        "offer_made",
        "offers_accepted",
        "offers_declined",
        "offer_rescinded",
        "task_launched",
        "task_refused",
        "task_status",
        "task_acknowledged",
        "task_kill_ordered",
        "run_created",
        "run_kill_ordered",
        "framework_updated",
        "deployment",
        "instance",
        "operation",
        "agent_shutting_down",
    ];

    /// The name of its kind.
    pub fn name(&self) -> &'static str {
        match self {
            EventKind::LeaderElected { .. } => "leader_elected",
            EventKind::QuorumChanged { .. } => "quorum_changed",
            EventKind::ClusterFounded => "cluster_founded",
            EventKind::MastersChanged => "masters_changed",
            EventKind::MasterRestarted { .. } => "master_restarted",
            EventKind::AgentConnected { .. } => "agent_connected",
            EventKind::AgentDisconnected { .. } => "agent_disconnected",
            EventKind::AgentUnreachable { .. } => "agent_unreachable",
            EventKind::AgentRoom {
                room: Room::ShuttingDown,
                ..
            } => "agent_shutting_down",
            EventKind::AgentRoom { .. } => "agent_room",
            EventKind::AgentRemoved { .. } => "agent_removed",
            EventKind::AgentGone { .. } => "agent_gone",
            EventKind::AgentOrdered { .. } => "agent_ordered",
            EventKind::FrameworkSubscribed { .. } => "framework_subscribed",
            EventKind::FrameworkDisconnected { .. } => "framework_disconnected",
            EventKind::FrameworkRemoved { .. } => "framework_removed",
            EventKind::FrameworkSuppressed { .. } => "framework_suppressed",
            EventKind::FrameworkRevived { .. } => "framework_revived",
            EventKind::OfferMade(_) => "offer_made",
            EventKind::OffersAccepted { .. } => "offers_accepted",
            EventKind::OffersDeclined { .. } => "offers_declined",
            EventKind::OfferRescinded { .. } => "offer_rescinded",
            EventKind::TaskLaunched { .. } => "task_launched",
            EventKind::TaskRefused { .. } => "task_refused",
            EventKind::TaskStatus { .. } => "task_status",
            EventKind::TaskAcknowledged { .. } => "task_acknowledged",
            EventKind::TaskKillOrdered { .. } => "task_kill_ordered",
            EventKind::RunCreated { .. } => "run_created",
            EventKind::RunKillOrdered { .. } => "run_kill_ordered",
            EventKind::FrameworkUpdated { .. } => "framework_updated",
            EventKind::Deployment(_) => "deployment",
            EventKind::Instance(_) => "instance",
            EventKind::Operation(_) => "operation",
        }
    }

    /// The agent that it is about.
    pub fn agent(&self) -> Option<AgentId> {
        match self {
            EventKind::AgentConnected { agent, .. }
            | EventKind::AgentDisconnected { agent, .. }
            | EventKind::AgentUnreachable { agent }
            | EventKind::AgentRoom { agent, .. }
            | EventKind::AgentRemoved { agent, .. }
            | EventKind::AgentGone { agent }
            | EventKind::AgentOrdered { agent, .. }
            | EventKind::TaskLaunched { agent, .. }
            | EventKind::TaskStatus { agent, .. }
            | EventKind::TaskKillOrdered { agent, .. } => Some(*agent),
            EventKind::OfferMade(offer) => Some(offer.agent),
            EventKind::Instance(news) => Some(news.agent),
            EventKind::Operation(operated) => operated.agent,
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::MasterRestarted { .. }
            | EventKind::FrameworkSubscribed { .. }
            | EventKind::FrameworkDisconnected { .. }
            | EventKind::FrameworkRemoved { .. }
            | EventKind::FrameworkSuppressed { .. }
            | EventKind::FrameworkRevived { .. }
            | EventKind::OffersAccepted { .. }
            | EventKind::OffersDeclined { .. }
            | EventKind::OfferRescinded { .. }
            | EventKind::TaskRefused { .. }
            | EventKind::TaskAcknowledged { .. }
            | EventKind::RunCreated { .. }
            | EventKind::FrameworkUpdated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_) => None,
        }
    }

    /// The framework that it is about.
    pub fn framework(&self) -> Option<&FrameworkId> {
        match self {
            EventKind::FrameworkSubscribed { framework, .. }
            | EventKind::FrameworkDisconnected { framework, .. }
            | EventKind::FrameworkRemoved { framework, .. }
            | EventKind::FrameworkUpdated { framework }
            | EventKind::FrameworkSuppressed { framework, .. }
            | EventKind::FrameworkRevived { framework, .. }
            | EventKind::OffersAccepted { framework, .. }
            | EventKind::OffersDeclined { framework, .. }
            | EventKind::OfferRescinded { framework, .. }
            | EventKind::TaskRefused { framework, .. }
            | EventKind::TaskAcknowledged { framework, .. } => Some(framework),
            EventKind::OfferMade(offer) => Some(&offer.framework),
            EventKind::Operation(operated) => operated.framework.as_ref(),
            EventKind::TaskLaunched { task, .. }
            | EventKind::TaskStatus { task, .. }
            | EventKind::TaskKillOrdered { task, .. } => Some(&task.framework),
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::MasterRestarted { .. }
            | EventKind::AgentConnected { .. }
            | EventKind::AgentDisconnected { .. }
            | EventKind::AgentUnreachable { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentRemoved { .. }
            | EventKind::AgentGone { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::RunCreated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_) => None,
        }
    }

    /// The id of the task that it is about.
    pub fn task(&self) -> Option<&str> {
        match self {
            EventKind::TaskLaunched { task, .. }
            | EventKind::TaskStatus { task, .. }
            | EventKind::TaskKillOrdered { task, .. } => Some(task.task.as_str()),
            EventKind::TaskRefused { task, .. } | EventKind::TaskAcknowledged { task, .. } => {
                Some(task)
            }
            EventKind::LeaderElected { .. }
            | EventKind::QuorumChanged { .. }
            | EventKind::ClusterFounded
            | EventKind::MastersChanged
            | EventKind::MasterRestarted { .. }
            | EventKind::AgentConnected { .. }
            | EventKind::AgentDisconnected { .. }
            | EventKind::AgentUnreachable { .. }
            | EventKind::AgentRoom { .. }
            | EventKind::AgentRemoved { .. }
            | EventKind::AgentGone { .. }
            | EventKind::AgentOrdered { .. }
            | EventKind::FrameworkSubscribed { .. }
            | EventKind::FrameworkDisconnected { .. }
            | EventKind::FrameworkRemoved { .. }
            | EventKind::FrameworkSuppressed { .. }
            | EventKind::FrameworkRevived { .. }
            | EventKind::OfferMade(_)
            | EventKind::OffersAccepted { .. }
            | EventKind::OffersDeclined { .. }
            | EventKind::OfferRescinded { .. }
            | EventKind::RunCreated { .. }
            | EventKind::FrameworkUpdated { .. }
            | EventKind::RunKillOrdered { .. }
            | EventKind::Deployment(_)
            | EventKind::Instance(_)
            | EventKind::Operation(_) => None,
        }
    }

    /// The details of a deployment or instance event.
    pub fn of_services(&self) -> Option<OfServices<'_>> {
        if let EventKind::Deployment(story) = self {
            Some(OfServices::Deployment(story))
        } else if let EventKind::Instance(news) = self {
            Some(OfServices::Instance(news))
        } else {
            None
        }
    }
}
