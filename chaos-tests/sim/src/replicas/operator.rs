//! The operator of this world, who replaces the old identities of replicas that have new disks.

use shoal_api::RaftId;
use shoal_quorum::{Input, MembershipChange, Quorum};

use super::{REPLICAS, Replicas};
use crate::bug::Bug;
use crate::network::Host;

impl Replicas {
    /// Whether a disk may be lost. All other replicas must be intact, or the whole cluster would be
    /// lost.
    pub(super) fn may_wipe(&self) -> bool {
        self.lost.is_empty()
    }

    /// Requests the next missing membership change from the leader.
    pub(super) fn operate(&mut self) {
        let leader = (0..REPLICAS).find(|&at| {
            self.hosts.get(Host(at)).up
                && self.nodes[at]
                    .machine
                    .as_ref()
                    .is_some_and(Quorum::is_leader)
        });
        let Some(leader) = leader else { return };
        let machine = self.nodes[leader]
            .machine
            .as_ref()
            .expect("a leader has a machine");
        let membership = machine.status().membership.clone();
        if membership.is_joint() {
            return;
        }
        self.lost.retain(|id| membership.contains(*id));
        let Some(&old) = self.lost.first() else {
            return;
        };
        if self.bug == Some(Bug::WipedKeepsId) {
            self.lost.clear();
            return;
        }
        let new = RaftId(old.0 + 100);
        let change = if membership.learners.contains(&new) {
            MembershipChange::Replace { old, new }
        } else {
            MembershipChange::AddLearner { id: new }
        };
        self.step(Host(leader), Input::Change(change));
    }
}
