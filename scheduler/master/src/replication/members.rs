//! The latest gossip state of each node.
//!
//! Gossip is a hint. Only the Raft configuration makes a node a master.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::member::{DISK_FULL_TAG, Member, MemberEvent, MemberStatus};
use shoal_api::{FormatLevel, Instant, Name, NodeId, RaftId};

use super::upgrade::Process;

/// The tag that carries a node's voter id, in decimal.
pub const RAFT_TAG: &str = "raft_id";
/// The tag that carries a node's cluster, in hexadecimal; empty while it belongs to none.
pub const CLUSTER_TAG: &str = "cluster";

#[derive(Clone, Debug)]
pub(crate) struct NodeState {
    pub(crate) status: MemberStatus,
    pub(crate) name: Option<Name>,
    pub(crate) raft: Option<RaftId>,
    pub(crate) cluster: Option<String>,
    pub(crate) process: Process,
}

#[derive(Debug, Default)]
pub(crate) struct Members {
    by_node: BTreeMap<NodeId, NodeState>,
    /// Since when each voter has had no live node. Every master tracks this, so that the timer survives a change of
    /// leader.
    missing: BTreeMap<RaftId, Instant>,
    /// The nodes that carry [`DISK_FULL_TAG`].
    full: BTreeSet<NodeId>,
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
    pub(super) fn has_live_node(&self, raft: RaftId) -> bool {
        let mut all = self.by_node.iter();
        all.any(|(node, seen)| seen.raft == Some(raft) && self.is_alive(*node))
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &NodeState> {
        let alive = self.by_node.iter().filter(|it| self.is_alive(*it.0));
        alive.map(|(_, seen)| seen)
    }

    /// The name of the node with this voter id, alive or not.
    pub(super) fn name_of(&self, raft: RaftId) -> Option<&Name> {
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
    pub(super) fn track_voters(&mut self, voters: &[RaftId], own: RaftId, now: Instant) {
        self.missing.retain(|raft, _| voters.contains(raft));
        for raft in voters {
            if *raft == own || self.has_live_node(*raft) {
                self.missing.remove(raft);
            } else {
                self.missing.entry(*raft).or_insert(now);
            }
        }
    }

    pub(crate) fn on_event(&mut self, event: MemberEvent) {
        match event {
            MemberEvent::Joined(member)
            | MemberEvent::StatusChanged(member)
            | MemberEvent::Updated(member) => self.member_seen(member),
            MemberEvent::Reaped(node) => {
                self.by_node.remove(&node);
                self.full.remove(&node);
            }
        }
    }

    fn member_seen(&mut self, member: Member) {
        match member.tags.contains_key(DISK_FULL_TAG) {
            true => self.full.insert(member.id),
            false => self.full.remove(&member.id),
        };
        let tag = |name: &str| member.tags.get(name).map(|value| value.to_string());
        let seen = NodeState {
            status: member.status,
            raft: tag(RAFT_TAG).and_then(|text| text.parse().ok()).map(RaftId),
            cluster: tag(CLUSTER_TAG).filter(|cluster| !cluster.is_empty()),
            process: Process::of(&member),
            name: member.name,
        };
        self.by_node.insert(member.id, seen);
    }
}
