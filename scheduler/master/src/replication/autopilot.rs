//! Changes the Raft membership: adds new masters as learners, replaces dead voters, and runs operators' requests.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{FormatLevel, Instant, Name, RaftId};
use shoal_quorum::{ChangeRefusal, Input as RaftInput, MembershipChange, PeerProgress, RaftRole};

use super::Replica;
use super::members::NodeState;
use super::proposals::Decision;
use crate::input::{Answer, Ask};
use crate::ledger::metadata::CharterCommand;
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::limits::MEMBERS_MOST;
use crate::peer::LedgerMessage;

/// The most entries by which a caught-up learner may lag. Ours.
const CAUGHT_UP: u64 = 1_000;

/// The interval between attempts to change the membership. Ours.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// The pending membership change of an operator, and the pace of automatic ones.
#[derive(Debug, Default)]
pub(crate) struct Autopilot {
    pending: Option<(MembershipChange, Ask)>,
    try_at: Instant,
}

impl Autopilot {
    /// Fails the operator's request, whose outcome this master cannot know.
    pub(crate) fn leadership_lost(&mut self, replica: &mut Replica) {
        if let Some((_, ask)) = self.pending.take() {
            replica.refuse(ask, Refused::Unanswered);
        }
    }

    pub(crate) fn change_quorum(
        &mut self,
        replica: &mut Replica,
        ask: Ask,
        change: MembershipChange,
    ) {
        if replica.quorum.status().role != RaftRole::Leader {
            replica.refuse_follower(ask);
            return;
        }
        if let Some((_, earlier)) = self.pending.replace((change, ask)) {
            let why = Arc::from("another change was requested before this one was confirmed");
            replica.refuse(earlier, Refused::Quorum(why));
        }
        replica.step_raft(RaftInput::Change(change));
    }

    /// As leader: proposes at most one membership change. A new learner must support `level`.
    pub(crate) fn tick(&mut self, replica: &mut Replica, level: FormatLevel) {
        if self.try_at > replica.now {
            return;
        }
        self.try_at = replica.now + TRY_EVERY;
        forget_removed(replica);
        notify_removed(replica);
        let membership = &replica.status.membership;
        if membership.is_joint() {
            return;
        }
        let progress = replica.quorum.progress();
        let change = replacement(replica, &progress).or_else(|| new_learner(replica, level));
        if let Some(change) = change {
            replica.step_raft(RaftInput::Change(change));
        }
    }

    pub(crate) fn change_refused(
        &mut self,
        replica: &mut Replica,
        change: MembershipChange,
        reason: &ChangeRefusal,
    ) {
        if let Some((pending, ask)) = self.pending
            && pending == change
        {
            self.pending = None;
            let why = std::sync::Arc::from(reason.to_string());
            replica.refuse(ask, Refused::Quorum(why));
        }
    }

    /// Answers the operator's request if the new membership fulfils it.
    pub(crate) fn membership_applied(&mut self, replica: &mut Replica) {
        replica.watch_voters();
        let Some((change, ask)) = self.pending else {
            return;
        };
        let membership = &replica.status.membership;
        let done = match change {
            MembershipChange::Remove { id } => !membership.contains(id),
            MembershipChange::Promote { id } => membership.voters.contains(&id),
            MembershipChange::AddLearner { id } => membership.contains(id),
            MembershipChange::Replace { old, new } => {
                membership.voters.contains(&new) && !membership.contains(old)
            }
        };
        if done {
            self.pending = None;
            replica.answer(ask, Answer::Done);
        }
    }
}

pub(crate) fn transfer(replica: &mut Replica, ask: Ask, to: Option<RaftId>) {
    if replica.quorum.status().role != RaftRole::Leader {
        replica.refuse_follower(ask);
        return;
    }
    if let Some(to) = to.filter(|to| !replica.status.membership.votes(*to)) {
        let why = Arc::from(format!("{to} is not a voter of this quorum"));
        replica.refuse(ask, Refused::Quorum(why));
        return;
    }
    replica.step_raft(RaftInput::Transfer { to });
    replica.answer(ask, Answer::Done);
}

/// Deletes the ledger's rows of masters that were removed from the quorum.
fn forget_removed(replica: &mut Replica) {
    let known = replica.state.charter.masters().map(|info| info.raft);
    let removed = known.filter(|raft| replica.status.membership.removed.contains(raft));
    for raft in Vec::from_iter(removed) {
        let command = LedgerCommand::Charter(CharterCommand::MasterRemoved(raft));
        replica.submit_decision(command, Decision::Other);
    }
}

/// Notifies removed masters that are still running. Raft ignores them, so they would otherwise wait for a leader
/// forever.
fn notify_removed(replica: &mut Replica) {
    let ours = replica.config.cluster.to_string();
    let incarnation = replica.state.incarnation();
    let alive = replica.members.alive();
    let own = alive.filter(|seen| seen.cluster.as_ref() == Some(&ours));
    for raft in Vec::from_iter(own.filter_map(|seen| seen.raft)) {
        if replica.status.membership.removed.contains(&raft) {
            replica.send(raft, LedgerMessage::Removed { raft, incarnation });
        }
    }
}

/// Adds a live master outside the quorum as a learner, if it supports the format level.
fn new_learner(replica: &Replica, level: FormatLevel) -> Option<MembershipChange> {
    let membership = &replica.status.membership;
    if membership.members().len() >= MEMBERS_MOST {
        return None;
    }
    let ours = replica.config.cluster.to_string();
    let fits = |seen: &NodeState| seen.cluster.as_ref().is_none_or(|cluster| *cluster == ours);
    let alive = replica.members.alive();
    alive
        .filter(|seen| fits(seen) && seen.process.level >= level)
        .filter_map(|seen| seen.raft)
        .find(|raft| !membership.contains(*raft) && !membership.removed.contains(raft))
        .map(|id| MembershipChange::AddLearner { id })
}

/// A caught-up learner replaces a missing voter of the same name, or else a dead one.
fn replacement(replica: &Replica, progress: &[PeerProgress]) -> Option<MembershipChange> {
    let commit = replica.quorum.commit();
    let caught_up = |id: &RaftId| {
        progress
            .iter()
            .any(|peer| peer.id == *id && peer.active && peer.matched.0 + CAUGHT_UP >= commit.0)
    };
    let learners = &replica.status.membership.learners;
    for new in learners.iter().filter(|id| caught_up(id)) {
        let name = replica.members.name_of(*new);
        let voters = &replica.status.membership.voters;
        let same_name = voters.iter().find(|old| {
            name.is_some()
                && name_of(replica, **old) == name
                && !replica.members.has_live_node(**old)
        });
        let dead = || voters.iter().find(|old| is_dead(replica, **old, progress));
        if let Some(old) = same_name.or_else(dead) {
            return Some(MembershipChange::Replace {
                old: *old,
                new: *new,
            });
        }
    }
    None
}

/// A voter's name from the ledger, or from gossip if it failed before it registered.
fn name_of(replica: &Replica, voter: RaftId) -> Option<&Name> {
    let row = replica.state.charter.master(voter);
    row.map(|row| &row.name)
        .or_else(|| replica.members.name_of(voter))
}

/// Whether a voter is inactive in Raft and has been missing from gossip for `replace_dead`.
fn is_dead(replica: &Replica, voter: RaftId, progress: &[PeerProgress]) -> bool {
    let silent = progress.iter().any(|peer| peer.id == voter && !peer.active);
    let missing = replica.members.missing_for(voter, replica.now);
    silent && missing.is_some_and(|missing| missing >= replica.config.tuning.replace_dead)
}
