//! The voters and learners (spare masters) of the quorum, and the changes to them.
//!
//! The master or an operator decides when to request a change. Only one runs at a time.

use std::fmt;

use serde::{Deserialize, Serialize};
use shoal_api::RaftId;
use thiserror::Error;

/// The members of the quorum at one index. No list has duplicates, and all but `removed` are
/// sorted.
///
/// Invariants: `learners` is disjoint from `voters` and `outgoing`; `learners_next` is a subset of
/// `outgoing`; `removed` is disjoint from all other lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The voters.
    pub voters: Vec<RaftId>,
    /// The previous voters during a joint change, which needs a majority of both sets.
    pub outgoing: Vec<RaftId>,
    /// The members that replicate the log without a vote.
    pub learners: Vec<RaftId>,
    /// The outgoing voters that become learners when the joint change ends.
    pub learners_next: Vec<RaftId>,
    /// The ids that were permanently removed. The latest [`crate::limits::REMOVED_IDS`] are kept,
    /// in the order of their removal.
    pub removed: Vec<RaftId>,
}

impl Membership {
    /// A membership of these voters alone.
    pub fn of(voters: &[RaftId]) -> Membership {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        voters.dedup();
        Membership {
            voters,
            ..Membership::default()
        }
    }

    /// Whether `id` is a voter, in either half of a joint change.
    pub fn votes(&self, id: RaftId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Whether `id` is a voter or a learner.
    pub fn contains(&self, id: RaftId) -> bool {
        self.votes(id) || self.learners.contains(&id)
    }

    /// Whether a joint change is under way.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// All voters and learners, sorted.
    pub fn members(&self) -> Vec<RaftId> {
        let mut all: Vec<RaftId> = self
            .voters
            .iter()
            .chain(&self.outgoing)
            .chain(&self.learners)
            .copied()
            .collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// One change of the membership. Only the leader can begin one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a master that replicates the log without a vote.
    AddLearner {
        /// The new master.
        id: RaftId,
    },
    /// Makes a caught-up learner an additional voter.
    Promote {
        /// The learner to promote.
        id: RaftId,
    },
    /// Replaces a voter with a caught-up learner in one joint change, and removes that voter
    /// permanently.
    Replace {
        /// The voter to remove.
        old: RaftId,
        /// The learner to promote.
        new: RaftId,
    },
    /// Removes a learner or a voter permanently. The leader must transfer leadership before it can
    /// be removed.
    Remove {
        /// The member to remove.
        id: RaftId,
    },
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MembershipChange::AddLearner { id } => write!(f, "add learner {id}"),
            MembershipChange::Promote { id } => write!(f, "promote learner {id}"),
            MembershipChange::Replace { old, new } => write!(f, "replace {old} by {new}"),
            MembershipChange::Remove { id } => write!(f, "remove {id}"),
        }
    }
}

/// Why a membership change was refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeRefusal {
    /// This replica is not the leader. Retry on the leader.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<RaftId>,
    },
    /// The leader has not yet committed an entry in its term. Retry later.
    #[error("the leader's term has just begun")]
    TermTooYoung,
    /// Another change is in progress. Retry later.
    #[error("another change is in progress")]
    Busy,
    /// A leadership transfer is in progress. Retry on the next leader.
    #[error("leadership is being handed over")]
    Transferring,
    /// The id was removed, and cannot be reused.
    #[error("{id} was removed and cannot rejoin")]
    Removed {
        /// The id that the change named.
        id: RaftId,
    },
    /// The master to add is already a member, or the one to promote is already a voter.
    #[error("{id} is already a member")]
    AlreadyMember {
        /// The id that the change named.
        id: RaftId,
    },
    /// The master to remove is not a member.
    #[error("{id} is not a member")]
    Unknown {
        /// The id that the change named.
        id: RaftId,
    },
    /// Only a learner can get a vote.
    #[error("{id} is not a learner")]
    NotLearner {
        /// The id that the change named.
        id: RaftId,
    },
    /// Only a voter can be replaced.
    #[error("{id} is not a voter")]
    NotVoter {
        /// The id that the change named.
        id: RaftId,
    },
    /// The learner lags too far behind. Retry when it has caught up.
    #[error("{id} has not caught up with the log")]
    NotCaughtUp {
        /// The lagging learner.
        id: RaftId,
    },
    /// The leader cannot remove itself, and has started a leadership transfer. Retry on the next
    /// leader.
    #[error("{id} is the leader and is transferring leadership first; try again in a moment")]
    IsLeader {
        /// The leader's id.
        id: RaftId,
    },
    /// No voter would remain, or no majority of the remaining voters is reachable.
    #[error("too few of the remaining voters are reachable")]
    TooFewVoters,
    /// The quorum has the maximum number of members.
    #[error("there are {limit} members, which is the limit")]
    TooMany {
        /// The maximum number of members.
        limit: usize,
    },
}
