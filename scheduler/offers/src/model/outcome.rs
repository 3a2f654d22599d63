//! The result of a command. It is stored to answer retries, so variants may only be appended.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::session::SessionRefusal;
use shoal_api::{AgentId, Epoch, FrameworkId, Role, TaskKey};
use thiserror::Error;

/// A command was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    /// The call was well formed but had no effect. As in Mesos, it is dropped silently.
    Dropped(Dropped),
    /// A session is open.
    Session {
        /// Newly assigned, or the id that the caller already had.
        agent: AgentId,
        epoch: Epoch,
    },
    /// A framework is subscribed.
    Subscribed {
        /// Newly assigned, or the id that the caller already had.
        framework: FrameworkId,
    },
    OffersMade {
        made: u32,
        /// Planned offers that had become invalid.
        skipped: u32,
    },
    Accepted {
        launched: Vec<TaskKey>,
        /// Tasks that got TASK_ERROR or TASK_DROPPED.
        refused: u32,
    },
    Updated(Updated),
}

/// The changes that an UPDATE_FRAMEWORK made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updated {
    /// Whether the `FrameworkInfo` changed, apart from suppression.
    pub info: bool,
    /// Newly suppressed roles.
    pub suppressed: Vec<Role>,
    /// Roles whose suppression ended.
    pub revived: Vec<Role>,
}

/// Why a well-formed call had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dropped {
    /// A role that the framework does not have.
    ForeignRole,
    /// The task is not on that agent.
    WrongAgent,
    /// The task has ended.
    AlreadyEnded,
    /// The acknowledged update is not the outstanding one.
    NotOutstanding,
    /// The task is unknown, and the framework was sent a reconciliation update.
    Answered,
}

/// Why a command was refused. The state is unchanged. Mesos clients receive the message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refusal {
    /// The body is not a command of this version.
    #[error("the command is malformed")]
    Malformed,
    /// No such framework.
    #[error("Framework cannot be found")]
    UnknownFramework,
    /// The framework was torn down or timed out. It must subscribe with a new id.
    #[error("Framework has been removed")]
    FrameworkRemoved,
    /// It has no stream.
    #[error("Framework is not subscribed")]
    NotSubscribed,
    /// The call names a stream other than the framework's current one.
    #[error(
        "The stream ID included in this request didn't match the stream ID currently associated with framework ID {0}"
    )]
    OtherStream(FrameworkId),
    /// The `FrameworkInfo` or the offer constraints are invalid.
    #[error("{0}")]
    InvalidFramework(Arc<str>),
    /// A framework keeps the principal that it first subscribed with.
    #[error("Changing framework's principal is not allowed.")]
    PrincipalChanged,
    /// A table has reached its limit.
    #[error("this request would exceed the limit of {limit} {what}")]
    TooMany { what: Arc<str>, limit: u64 },
    /// No such agent.
    #[error("agent {0} is not known")]
    UnknownAgent(AgentId),
    /// The command is stale: the agent has a newer session, or the session's state changed.
    #[error("agent {agent} is at epoch {current}, the command is of an older session")]
    OldSession { agent: AgentId, current: Epoch },
    /// The agent's registration is refused.
    #[error("{0}")]
    Session(SessionRefusal),
    /// The condition that a timer was set for has changed.
    #[error("what the timer was for has changed")]
    OldTimer,
    /// An operation or an operator's request is invalid.
    #[error("{0}")]
    InvalidOperation(Arc<str>),
    /// The resources for an operation are missing or in use.
    #[error("{0}")]
    Conflict(Arc<str>),
    /// An UPDATE_FRAMEWORK changes an immutable field.
    #[error("{0}")]
    InvalidUpdate(Arc<str>),
}

impl Refusal {
    pub(crate) fn too_many(what: &str, limit: usize) -> Refusal {
        let (what, limit) = (Arc::from(what), limit as u64);
        Refusal::TooMany { what, limit }
    }
}

/// Encodes a result for the ledger's window of recent outcomes.
pub fn encode_result(result: &Result<Outcome, Refusal>) -> Bytes {
    let mut out = Vec::with_capacity(64);
    shoal_ledger::hash::append_postcard(result, &mut out);
    Bytes::from(out)
}
