//! The latest gossip state of each node.
//!
//! Gossip is a hint. Only the Raft configuration makes a node a master.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::member::{DISK_FULL_TAG, Member, MemberEvent, MemberStatus};
use shoal_api::{FormatLevel, Incarnation, Instant, Name, NodeId, RaftId};
use shoal_quorum::{ChangeRefusal, MembershipChange, PeerProgress};

use super::proposals::{Decision, Waiter};
use super::upgrade::Process;
use crate::input::{Answer, Ask, Output};
use crate::ledger::metadata::CharterCommand;
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::limits;
use crate::limits::MEMBERS_MOST;
use crate::master::Master;
use crate::peer::{LedgerMessage, PeerMessage};

/// The most entries by which a caught-up learner may lag. Ours.
const CAUGHT_UP: u64 = 1_000;
/// The interval between attempts to change the membership. Ours.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// The tag that carries a node's voter id, in decimal.
pub const RAFT_TAG: &str = "raft_id";
/// The tag that carries a node's cluster, in hexadecimal; empty while it belongs to none.
pub const CLUSTER_TAG: &str = "cluster";

#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) status: MemberStatus,
    pub(crate) name: Option<Name>,
    pub(crate) raft: Option<RaftId>,
    pub(crate) cluster: Option<String>,
    pub(crate) process: Process,
}

#[derive(Debug, Default)]
pub(crate) struct Members {
    by_node: BTreeMap<NodeId, Seen>,
    /// Since when each voter has had no live node. Every master tracks this, so that the timer survives a change of
    /// leader.
    missing: BTreeMap<RaftId, Instant>,
    /// The nodes that carry [`DISK_FULL_TAG`].
    full: BTreeSet<NodeId>,
    /// A change that an operator asked for and that has no answer yet.
    pub(crate) asked: Option<(MembershipChange, Ask)>,
    try_at: Instant,
}

impl Members {
    /// `None` if gossip does not know the node.
    pub(crate) fn status(&self, node: NodeId) -> Option<MemberStatus> {
        self.by_node.get(&node).map(|seen| seen.status)
    }

    /// Suspect and leaving nodes count as alive.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        match self.status(node) {
            Some(MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving) => true,
            Some(MemberStatus::Left | MemberStatus::Failed) | None => false,
        }
    }

    /// Whether a node has failed or left. An unknown node has not.
    pub(crate) fn has_failed(&self, node: NodeId) -> bool {
        self.by_node.contains_key(&node) && !self.is_alive(node)
    }

    /// The process on a node; `None` if gossip does not know the node.
    pub(crate) fn process(&self, node: NodeId) -> Option<Process> {
        self.by_node.get(&node).map(|seen| seen.process)
    }

    /// The newest level that the master with this voter id supported when gossip last saw it.
    pub(crate) fn level_of(&self, raft: RaftId) -> Option<FormatLevel> {
        let mut seen = self.by_node.values();
        Some(seen.find(|seen| seen.raft == Some(raft))?.process.level)
    }

    /// Whether a live node advertises this voter id.
    fn carries(&self, raft: RaftId) -> bool {
        self.by_node
            .iter()
            .any(|(node, seen)| seen.raft == Some(raft) && self.is_alive(*node))
    }

    /// The name of the node with this voter id, alive or not.
    fn name_of(&self, raft: RaftId) -> Option<&Name> {
        let mut seen = self.by_node.values();
        seen.find(|seen| seen.raft == Some(raft))?.name.as_ref()
    }

    /// How long a voter has had no live node. `None` while it has one.
    pub(crate) fn missing_for(&self, raft: RaftId, now: Instant) -> Option<Duration> {
        self.missing.get(&raft).map(|since| now.since(*since))
    }

    /// Names the other living voters with a full disk, if the remaining voters are no majority.
    pub(crate) fn blocking_disks(&self, voters: &[RaftId], own: RaftId) -> Option<Arc<str>> {
        let full = self.full.iter().filter(|node| self.is_alive(**node));
        let full: Vec<String> = full
            .filter_map(|node| {
                let seen = self.by_node.get(node)?;
                let raft = seen.raft.filter(|id| *id != own && voters.contains(id))?;
                let name = seen.name.as_ref();
                Some(name.map_or_else(|| raft.to_string(), Name::to_string))
            })
            .collect();
        let writable = voters.len().saturating_sub(self.missing.len() + full.len());
        let noun = if full.len() == 1 { "master" } else { "masters" };
        (!full.is_empty() && writable <= voters.len() / 2)
            .then(|| Arc::from(format!("{noun} {}", full.join(", "))))
    }

    /// Starts or stops the timer of each voter.
    fn look_for(&mut self, voters: &[RaftId], own: RaftId, now: Instant) {
        self.missing.retain(|raft, _| voters.contains(raft));
        for raft in voters {
            if *raft == own || self.carries(*raft) {
                self.missing.remove(raft);
            } else {
                self.missing.entry(*raft).or_insert(now);
            }
        }
    }
}

impl Master {
    pub(crate) fn member_changed(&mut self, event: MemberEvent) {
        match event {
            MemberEvent::Joined(member)
            | MemberEvent::StatusChanged(member)
            | MemberEvent::Updated(member) => self.member_seen(member),
            MemberEvent::Reaped(node) => {
                self.members.by_node.remove(&node);
                self.members.full.remove(&node);
            }
        }
    }

    fn member_seen(&mut self, member: Member) {
        match member.tags.contains_key(DISK_FULL_TAG) {
            true => self.members.full.insert(member.id),
            false => self.members.full.remove(&member.id),
        };
        let tag = |name: &str| member.tags.get(name).map(|value| value.to_string());
        let seen = Seen {
            status: member.status,
            raft: tag(RAFT_TAG).and_then(|text| text.parse().ok()).map(RaftId),
            cluster: tag(CLUSTER_TAG).filter(|cluster| !cluster.is_empty()),
            process: Process::of(&member),
            name: member.name,
        };
        self.members.by_node.insert(member.id, seen);
    }

    /// Records which voters have no live node.
    pub(crate) fn watch_voters(&mut self) {
        let voters = &self.status.membership.voters;
        self.members.look_for(voters, self.config.raft, self.now);
    }

    /// As leader: proposes at most one membership change. A new learner must support `level`.
    pub(crate) fn keep_quorum(&mut self) {
        if self.members.try_at > self.now {
            return;
        }
        self.members.try_at = self.now + TRY_EVERY;
        self.forget_removed();
        self.tell_removed();
        let membership = &self.status.membership;
        if membership.is_joint() {
            return;
        }
        let progress = self.quorum.progress();
        let change = self.replacement(&progress).or_else(|| self.newcomer());
        if let Some(change) = change {
            self.quorum
                .step(self.now, shoal_quorum::Input::Change(change));
        }
    }

    /// Deletes the ledger's rows of masters that were removed from the quorum.
    fn forget_removed(&mut self) {
        let removed: Vec<RaftId> = self
            .state
            .charter
            .masters()
            .map(|info| info.raft)
            .filter(|raft| self.status.membership.removed.contains(raft))
            .collect();
        for raft in removed {
            let command = LedgerCommand::Charter(CharterCommand::MasterRemoved(raft));
            self.submit(command, Waiter::Decision(Decision::Other));
        }
    }

    /// Notifies removed masters that are still running. Raft ignores them, so they would otherwise wait for a leader
    /// forever.
    fn tell_removed(&mut self) {
        let ours = self.config.cluster.to_string();
        let incarnation = self.state.incarnation();
        for (node, seen) in &self.members.by_node {
            if let Some(to) = seen.raft
                && self.status.membership.removed.contains(&to)
                && seen.cluster.as_ref() == Some(&ours)
                && self.members.is_alive(*node)
            {
                let message = LedgerMessage::Removed {
                    raft: to,
                    incarnation,
                };
                let message = PeerMessage::Ledger(message);
                self.outputs.push_back(Output::Send { to, message });
            }
        }
    }

    /// Halts if a notice of this master's removal is credible.
    ///
    /// A member of its own quorum is trusted. Any other sender needs a newer incarnation, as after a restore, and this
    /// master must have had no leader for [`limits::ABANDONED`]. A false notice from outside therefore cannot halt a
    /// working cluster.
    pub(crate) fn told_removed(&mut self, from: RaftId, raft: RaftId, incarnation: Incarnation) {
        let own = self.state.incarnation();
        let trusted = self.status.membership.contains(from);
        let abandoned =
            self.status.leader.is_none() && self.now.since(self.leader_heard) >= limits::ABANDONED;
        let believed = trusted || (incarnation > own && abandoned);
        if raft != self.config.raft || incarnation < own || !believed {
            self.stats.bad_messages += 1;
            return;
        }
        if incarnation == own {
            self.halt("it was removed from the quorum".to_owned());
        } else {
            self.halt(format!(
                "the cluster was recovered or restored without it as incarnation {}, and its own ledger is from \
                 incarnation {}",
                incarnation.0, own.0
            ));
        }
    }

    /// Adds a live master outside the quorum as a learner, if it supports the format level.
    fn newcomer(&self) -> Option<MembershipChange> {
        let membership = &self.status.membership;
        if membership.members().len() >= MEMBERS_MOST {
            return None;
        }
        let ours = self.config.cluster.to_string();
        let fits = |seen: &Seen| seen.cluster.as_ref().is_none_or(|cluster| *cluster == ours);
        self.members
            .by_node
            .iter()
            .filter(|(node, seen)| self.members.is_alive(**node) && fits(seen))
            .filter(|(_, seen)| seen.process.level >= self.admission_level())
            .filter_map(|(_, seen)| seen.raft)
            .find(|raft| !membership.contains(*raft) && !membership.removed.contains(raft))
            .map(|id| MembershipChange::AddLearner { id })
    }

    /// A caught-up learner replaces a missing voter of the same name, or else a dead one.
    fn replacement(&self, progress: &[PeerProgress]) -> Option<MembershipChange> {
        let commit = self.quorum.commit();
        let caught_up = |id: &RaftId| {
            progress
                .iter()
                .any(|peer| peer.id == *id && peer.active && peer.matched.0 + CAUGHT_UP >= commit.0)
        };
        for new in self
            .status
            .membership
            .learners
            .iter()
            .filter(|id| caught_up(id))
        {
            let name = self.members.name_of(*new);
            let voters = &self.status.membership.voters;
            let older_self = voters.iter().find(|old| {
                name.is_some() && self.name_of(**old) == name && !self.members.carries(**old)
            });
            let dead = || voters.iter().find(|old| self.is_dead(**old, progress));
            if let Some(old) = older_self.or_else(dead) {
                return Some(MembershipChange::Replace {
                    old: *old,
                    new: *new,
                });
            }
        }
        None
    }

    /// A voter's name from the ledger, or from gossip if it failed before it registered.
    fn name_of(&self, voter: RaftId) -> Option<&Name> {
        let row = self.state.charter.master(voter);
        row.map(|row| &row.name)
            .or_else(|| self.members.name_of(voter))
    }

    /// Whether a voter is inactive in Raft and has been missing from gossip for `replace_dead`.
    fn is_dead(&self, voter: RaftId, progress: &[PeerProgress]) -> bool {
        let silent = progress.iter().any(|peer| peer.id == voter && !peer.active);
        let missing = self.members.missing_for(voter, self.now);
        silent && missing.is_some_and(|missing| missing >= self.config.tuning.replace_dead)
    }

    pub(crate) fn change_refused(&mut self, change: MembershipChange, reason: &ChangeRefusal) {
        if let Some((asked, ask)) = self.members.asked
            && asked == change
        {
            self.members.asked = None;
            let why = std::sync::Arc::from(reason.to_string());
            self.answer(ask, Answer::Refused(Refused::Quorum(why)));
        }
    }

    /// Answers the operator's request if the new membership fulfils it.
    pub(crate) fn membership_applied(&mut self) {
        self.watch_voters();
        let Some((change, ask)) = self.members.asked else {
            return;
        };
        let membership = &self.status.membership;
        let done = match change {
            MembershipChange::Remove { id } => !membership.contains(id),
            MembershipChange::Promote { id } => membership.voters.contains(&id),
            MembershipChange::AddLearner { id } => membership.contains(id),
            MembershipChange::Replace { old, new } => {
                membership.voters.contains(&new) && !membership.contains(old)
            }
        };
        if done {
            self.members.asked = None;
            self.answer(ask, Answer::Done);
        }
    }
}
