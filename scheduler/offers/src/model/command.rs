//! The commands as they are stored in the log. Variants may only be appended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::call::{AgentName, Filters, FrameworkUpdate, InverseAnswer, Launch, Subscribe};
use shoal_api::constraint::OfferConstraints;
use shoal_api::executor::Dismissal;
use shoal_api::operation::{Change, ReconcileOperation, Step};
use shoal_api::session::Hello;
use shoal_api::{
    AgentId, Amounts, Epoch, FrameworkId, Instant, Machine, NodeId, OfferId, Principal, Quota,
    Resources, Role, Room, StatusUpdate, StreamId, UpdateId, Weight, Window,
};

use crate::allocator::NewOffer;
use crate::model::Refusal;

/// One change of agents, frameworks, offers or tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffersCommand {
    /// An agent registers with a master, which may command it once this is applied.
    SessionOpened {
        /// Not validated yet.
        hello: Box<Hello>,
        /// The master that the agent is connected to.
        master: NodeId,
    },
    /// A session closed. The lease keeps running.
    SessionClosed {
        agent: AgentId,
        /// The session's epoch. A stale one is refused.
        epoch: Epoch,
        /// The lease extension that the agent requested for a planned restart.
        restarting: Option<Duration>,
    },
    /// A disconnected agent's lease expired, so its tasks become unreachable.
    LeaseEnded {
        agent: AgentId,
        /// The epoch of its last session. The command is refused if the agent has a newer one.
        epoch: Epoch,
    },
    /// SUBSCRIBE. The holder sends the framework all further notices.
    Subscribed {
        /// Not validated yet.
        subscribe: Box<Subscribe>,
        /// The master that holds the stream.
        holder: NodeId,
    },
    /// A framework's stream closed.
    Disconnected {
        framework: FrameworkId,
        /// The command is refused if the framework has a newer stream.
        stream: StreamId,
        cause: DisconnectCause,
    },
    /// Removes a framework permanently and kills its tasks.
    FrameworkRemoved {
        framework: FrameworkId,
        /// Validated against the framework's row.
        cause: RemovalCause,
    },
    /// An allocator's plan. Each offer is validated again.
    OffersMade {
        /// At most [`crate::limits::OFFERS_PER_COMMAND`].
        offers: Vec<NewOffer>,
    },
    /// ACCEPT with launches only, which are applied in order.
    Accepted {
        framework: FrameworkId,
        stream: StreamId,
        /// `Err` holds a string that does not parse as an offer id.
        offers: Vec<Result<OfferId, Arc<str>>>,
        launches: Vec<Launch>,
        /// Applies to the unused resources.
        filters: Filters,
        /// Refers to a row of another module. This module ignores it.
        claim: Option<Bytes>,
    },
    /// DECLINE.
    Declined {
        framework: FrameworkId,
        stream: StreamId,
        /// Unknown ones are ignored.
        offers: Vec<OfferId>,
        filters: Filters,
    },
    /// Rescinds offers or inverse offers.
    Rescinded {
        /// Unknown ones are ignored.
        offers: Vec<OfferId>,
        cause: RescindCause,
    },
    /// SUPPRESS: stops offers for these roles.
    Suppressed {
        framework: FrameworkId,
        stream: StreamId,
        /// Empty means all roles. The call is dropped if the framework lacks any of them.
        roles: BTreeSet<Role>,
    },
    /// REVIVE: resumes offers for these roles and clears their decline filters.
    Revived {
        framework: FrameworkId,
        stream: StreamId,
        /// Empty means all roles. The call is dropped if the framework lacks any of them.
        roles: BTreeSet<Role>,
    },
    /// KILL.
    Kill {
        framework: FrameworkId,
        /// `None` if an operator kills the task.
        stream: Option<StreamId>,
        /// Not validated yet.
        task: Arc<str>,
        /// The call is dropped if the task is on another agent.
        agent: Option<AgentName>,
        /// Overrides the task's kill grace period.
        grace: Option<Duration>,
    },
    /// Status updates from an agent.
    TaskStatus {
        agent: AgentId,
        /// The session's epoch. A stale one is refused.
        epoch: Epoch,
        /// Oldest first.
        updates: Vec<StatusUpdate>,
    },
    /// ACKNOWLEDGE.
    Acknowledged {
        framework: FrameworkId,
        stream: StreamId,
        /// Not validated yet.
        agent: AgentName,
        /// Not validated yet.
        task: Arc<str>,
        /// The call is dropped unless this is the outstanding update.
        update: UpdateId,
    },
    /// ACCEPT with operations and launches, which are applied in order.
    Operated {
        framework: FrameworkId,
        stream: StreamId,
        /// `Err` holds a string that does not parse as an offer id.
        offers: Vec<Result<OfferId, Arc<str>>>,
        steps: Vec<Step>,
        /// Applies to the unused resources.
        filters: Filters,
        /// Refers to a row of another module. This module ignores it.
        claim: Option<Bytes>,
    },
    /// ACKNOWLEDGE_OPERATION_STATUS.
    OperationAcknowledged {
        framework: FrameworkId,
        stream: StreamId,
        /// Not validated yet.
        operation: Arc<str>,
        /// The call is dropped unless this is the outstanding status.
        update: UpdateId,
    },
    /// RECONCILE_OPERATIONS.
    OperationsReconciled {
        framework: FrameworkId,
        stream: StreamId,
        /// Empty means all.
        operations: Vec<ReconcileOperation>,
    },
    /// An operator changes an agent's reservations or volumes.
    AgentOperated {
        agent: AgentId,
        change: Change,
        /// The operator, if known.
        principal: Option<Principal>,
    },
    /// UPDATE_WEIGHTS.
    WeightsUpdated {
        /// Other roles keep their weights. If a role is listed twice, the last entry wins.
        weights: Vec<(Role, Weight)>,
    },
    /// UPDATE_FRAMEWORK.
    FrameworkUpdated {
        framework: FrameworkId,
        stream: StreamId,
        /// Refused if it changes an immutable field.
        update: Box<FrameworkUpdate>,
    },
    /// [`OffersCommand::Subscribed`] with offer constraints.
    SubscribedWith {
        /// Not validated yet.
        subscribe: Box<Subscribe>,
        /// The master that holds the stream.
        holder: NodeId,
        /// Never empty.
        constraints: OfferConstraints,
    },
    /// Drains, deactivates or reactivates an agent, or marks it gone.
    AgentOrdered(AgentOrder),
    /// An operator changes quotas of roles.
    QuotasChanged(QuotaChange),
    /// An agent reports whether it can start tasks. Every session begins as `Room::Free`.
    Room {
        agent: AgentId,
        /// The session's epoch. A stale one is refused.
        epoch: Epoch,
        room: Room,
    },
    Maintenance(MaintenanceCommand),
    /// An agent reports its oversubscribed resources: those allocated to tasks but unused.
    Lends(Lent),
    /// SHUTDOWN of an executor.
    Dismissed(Dismissal),
}

/// An agent's estimate of its oversubscribed resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lent {
    pub agent: AgentId,
    /// The session's epoch. A stale one is refused.
    pub epoch: Epoch,
    /// Not validated yet.
    pub resources: Resources,
}

/// An operator's change to quotas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuotaChange {
    /// UPDATE_QUOTA, applied atomically.
    Update {
        /// Other roles keep their quotas. A default quota removes the role's quota.
        quotas: Vec<(Role, Quota)>,
        /// Skips the checks against cluster capacity and current consumption.
        force: bool,
    },
    /// The legacy SET_QUOTA, for a role without a quota.
    Set {
        role: Role,
        /// Both the guarantee and the limit.
        amounts: Amounts,
        /// Skips the check against cluster capacity.
        force: bool,
    },
    /// The legacy REMOVE_QUOTA.
    Remove { role: Role },
}

/// The first byte of an encoded [`OffersCommand::OffersMade`]: its variant index.
const OFFERS_MADE: u8 = 6;
/// The variant index of [`OffersCommand::Declined`].
const DECLINED: u8 = 8;
/// The variant index of [`OffersCommand::TaskStatus`].
const TASK_STATUS: u8 = 13;

/// How a framework's stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DisconnectCause {
    /// The framework closed it, or the network did.
    StreamClosed,
    /// The master that held it died or lost its leader.
    HolderDied,
}

/// Why a framework is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovalCause {
    /// The framework called TEARDOWN.
    Teardown {
        /// Must be its current stream.
        stream: StreamId,
    },
    /// It was disconnected for longer than its failover timeout.
    FailoverTimeout {
        /// Must match the framework's row. A different deadline means that it resubscribed meanwhile.
        deadline: Instant,
    },
    /// An operator tore it down.
    Operator,
}

/// Why an offer is rescinded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RescindCause {
    /// The offer timeout expired.
    Timeout,
    /// An operator or the allocator needs the resources.
    Wanted,
    /// Its framework left the role.
    RoleGivenUp,
    /// Its framework left it unanswered while others waited for the resources.
    Hoarded,
}

impl OffersCommand {
    /// Encodes the body of a ledger command.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(256);
        shoal_ledger::hash::append_postcard(self, &mut out);
        Bytes::from(out)
    }

    /// Whether an encoded command is a decline. Reads only the first byte, because other commands can be large.
    pub fn is_decline(body: &[u8]) -> bool {
        body.first() == Some(&DECLINED)
    }

    /// Whether a body of this module carries an agent's status updates.
    pub fn is_status(body: &[u8]) -> bool {
        body.first() == Some(&TASK_STATUS)
    }

    /// Whether an encoded command makes or declines offers.
    pub fn is_offering(body: &[u8]) -> bool {
        body.first() == Some(&OFFERS_MADE) || OffersCommand::is_decline(body)
    }

    /// Reads a body.
    ///
    /// # Errors
    /// [`Refusal::Malformed`]: the same on every replica, nothing changed.
    pub fn decode(body: &Bytes) -> Result<OffersCommand, Refusal> {
        match postcard::take_from_bytes(body) {
            Ok((command, [])) => Ok(command),
            Ok(_) | Err(_) => Err(Refusal::Malformed),
        }
    }
}

/// A change to an agent's availability, requested by an operator or by the leader on an operator's behalf.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentOrder {
    /// MARK_AGENT_GONE: its tasks become terminal immediately, and its id cannot register again.
    Gone { agent: AgentId },
    /// As `Gone`, for an agent whose drain with `mark_gone` has completed.
    GoneDrained { agent: AgentId },
    /// Deactivates the agent and kills its tasks.
    Drain {
        agent: AgentId,
        /// Caps each task's grace period between SIGTERM and SIGKILL.
        grace: Option<Duration>,
        /// Whether the agent is marked gone once it is drained.
        mark_gone: bool,
    },
    /// Stops offers for the agent. Its tasks keep running.
    Deactivate { agent: AgentId },
    /// Resumes offers for the agent.
    Reactivate { agent: AgentId },
    /// The last stage of a migrating drain: as `Drain`, even if a maintenance was scheduled since the drain began.
    FinishDrain {
        /// The draining agent.
        agent: AgentId,
        /// Whether it is marked gone once it is empty.
        mark_gone: bool,
    },
    /// Cancels a migrating drain: as `Reactivate`, even while tasks are stopping.
    CancelDrain {
        /// The draining agent.
        agent: AgentId,
    },
}

/// A command about machine maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceCommand {
    /// An operator schedules, starts or ends maintenance.
    Ordered(MaintenanceOrder),
    /// Makes inverse offers. Each is validated again.
    Asked {
        /// At most [`crate::limits::OFFERS_PER_COMMAND`].
        to: Vec<(AgentId, FrameworkId)>,
    },
    /// A framework accepts or declines inverse offers.
    Answered {
        framework: FrameworkId,
        stream: StreamId,
        /// Unknown ones are ignored.
        offers: Vec<OfferId>,
        answer: InverseAnswer,
        /// Delays the next inverse offer for the same agents.
        filters: Filters,
    },
}

/// An operator's maintenance request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceOrder {
    /// Replaces the whole schedule.
    Schedule(Vec<Window>),
    /// Moves these machines to a new window, and keeps the rest of the schedule.
    Plan(Window),
    /// Removes these machines from the schedule.
    Cancel(Vec<Machine>),
    /// Starts maintenance, and removes the machines' agents.
    Down(Vec<Machine>),
    /// Ends maintenance, and removes the machines from the schedule.
    Up(Vec<Machine>),
}

#[cfg(test)]
mod tests {
    use shoal_api::{FrameworkId, StreamId};

    use super::*;

    #[test]
    fn offers_and_declines_are_recognized_by_their_first_byte() {
        let (framework, stream) = (FrameworkId::new("f").unwrap(), StreamId(7));
        let declined = OffersCommand::Declined {
            framework: framework.clone(),
            stream,
            offers: Vec::new(),
            filters: Filters::default(),
        };
        assert!(OffersCommand::is_decline(&declined.encode()));
        assert!(OffersCommand::is_offering(&declined.encode()));
        let made = OffersCommand::OffersMade { offers: Vec::new() };
        assert!(OffersCommand::is_offering(&made.encode()));
        assert!(!OffersCommand::is_decline(&made.encode()));
        let accepted = OffersCommand::Accepted {
            framework,
            stream,
            offers: Vec::new(),
            launches: Vec::new(),
            filters: Filters::default(),
            claim: None,
        };
        assert!(!OffersCommand::is_offering(&accepted.encode()));
    }

    #[test]
    fn status_updates_are_recognized_by_their_first_byte() {
        let status = OffersCommand::TaskStatus {
            agent: AgentId {
                origin: shoal_api::Origin(1),
                number: 2,
            },
            epoch: Epoch(3),
            updates: Vec::new(),
        };
        assert!(OffersCommand::is_status(&status.encode()));
        assert!(!OffersCommand::is_status(&[DECLINED]));
    }

    #[test]
    fn a_body_is_read_whole_or_refused() {
        let command = OffersCommand::Disconnected {
            framework: FrameworkId::new("f").unwrap(),
            stream: StreamId(7),
            cause: DisconnectCause::HolderDied,
        };
        let body = command.encode();
        assert_eq!(OffersCommand::decode(&body), Ok(command));
        for end in 0..body.len() {
            let cut = body.slice(..end);
            assert_eq!(OffersCommand::decode(&cut), Err(Refusal::Malformed));
        }
        let longer: Bytes = [&body[..], &[0]].concat().into();
        assert_eq!(OffersCommand::decode(&longer), Err(Refusal::Malformed));
        let unknown = Bytes::from_static(&[200, 1, 2, 3]);
        assert_eq!(OffersCommand::decode(&unknown), Err(Refusal::Malformed));
    }
}
