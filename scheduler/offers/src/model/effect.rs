//! The ordered consequences of a command, for sessions, streams and the allocator.
//!
//! Effects are not stored. A new leader derives its work from the state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::notice::Notice;
use shoal_api::operation::OperationKind;
use shoal_api::{
    AgentId, FrameworkId, NodeId, Resources, Role, Room, StreamId, TaskKey, TaskState, Terms,
};

use crate::model::Report;

/// The result of an offer operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operated {
    /// `None` for an operator's request.
    pub framework: Option<FrameworkId>,
    /// `None` if the offers were invalid.
    pub agent: Option<AgentId>,
    pub kind: OperationKind,
    /// Set if the framework wants operation feedback.
    pub id: Option<Arc<str>>,
    /// The error, if the operation failed.
    pub refused: Option<Arc<str>>,
}

/// One consequence of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// An agent's session opened or closed, or its lease expired. Its row has the new state.
    SessionChanged { agent: AgentId },
    /// The desired state of these tasks changed; see [`crate::Offers::desired_of`]. For the master that holds the
    /// session.
    AgentRunsChanged { agent: AgentId, tasks: Vec<TaskKey> },
    /// A status update is committed, so the agent can stop resending it.
    UpdateDurable {
        agent: AgentId,
        task: TaskKey,
        /// Covers all earlier updates too.
        sequence: u64,
    },
    /// To be sent to a framework, by the master that holds its stream.
    Notice {
        framework: FrameworkId,
        /// The notice is dropped if this stream has closed.
        stream: StreamId,
        /// The master that holds the stream.
        holder: NodeId,
        /// Boxed, because it is much larger than the other variants.
        notice: Box<Notice>,
    },
    /// Closes a stream after the preceding notices are sent.
    StreamEnded {
        framework: FrameworkId,
        stream: StreamId,
        /// The master that holds the stream.
        holder: NodeId,
    },
    /// A framework's connection, roles, suppression or allocation changed.
    FrameworkChanged { framework: FrameworkId },
    /// A framework was removed permanently.
    FrameworkGone { framework: FrameworkId },
    /// An agent's free resources, total or session changed, so the allocator should revisit it.
    AgentChanged { agent: AgentId },
    /// An agent lost or regained the ability to start tasks.
    AgentRoom { agent: AgentId, room: Room },
    /// Weights or quotas of roles changed: the allocator reads them again.
    RolesChanged,
    /// Installs a decline filter.
    Refused {
        framework: FrameworkId,
        role: Role,
        agent: AgentId,
        resources: Resources,
        /// Never zero.
        refuse: Duration,
    },
    /// An unanswered offer was rescinded because other frameworks were waiting.
    Hoarded {
        framework: FrameworkId,
        agent: AgentId,
        resources: Resources,
    },
    /// Clears a framework's decline filters for these roles.
    Revived {
        framework: FrameworkId,
        /// Empty means all roles.
        roles: BTreeSet<Role>,
    },
    /// A task was added or changed state. In a terminal state, its resources are free.
    TaskChanged {
        task: TaskKey,
        agent: AgentId,
        /// As a partition-aware framework sees it.
        state: TaskState,
        /// The RUNNING report. The row keeps only the latest, and one command may carry several.
        running: Option<Box<Report>>,
    },
    /// A volume was destroyed: its agent removes the data.
    VolumeDestroyed {
        agent: AgentId,
        /// Identifies the volume.
        terms: Arc<Terms>,
    },
    /// An operation finished or failed. Informational.
    Operated(Operated),
    /// A task group was launched. Informational.
    GroupLaunched { tasks: u32 },
    /// An agent was removed, because another replaced it or its machine is down.
    AgentGone {
        agent: AgentId,
        /// The replacement, which has the same name and address.
        by: Option<AgentId>,
    },
    /// A terminal task's row was removed, after any required acknowledgement.
    TaskGone { task: TaskKey, agent: AgentId },
}

impl Effect {
    pub(crate) fn framework_changed(framework: &FrameworkId) -> Effect {
        let framework = framework.clone();
        Effect::FrameworkChanged { framework }
    }
}
