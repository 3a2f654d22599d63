//! Keeps the cluster metadata current: the bootstrap, the hash ring and the masters' region.

use std::time::Duration;

use shoal_api::{FormatLevel, NodeId};

use super::Leader;
use crate::ledger::metadata::CharterCommand;
use crate::ledger::state::LedgerCommand;
use crate::replication::Replica;
use crate::replication::proposals::{Decision, Waiter};
use crate::replication::upgrade::other_masters;

/// How long the first leader waits for gossip to report the versions of the other founders. Ours.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(2);

impl Leader {
    /// Proposes the identity and the format level of a new cluster, once per leadership.
    pub(super) fn bootstrap(&mut self, replica: &mut Replica) {
        let Some(level) = self
            .bootstrap_level(replica)
            .filter(|_| !self.is_bootstrapping)
        else {
            return;
        };
        self.is_bootstrapping = true;
        let cluster = replica.config.cluster;
        let command = LedgerCommand::Charter(CharterCommand::Founded { cluster });
        replica.submit_decision(command, Decision::Other);
        if level > FormatLevel::FIRST {
            let command = LedgerCommand::LevelRaised(level);
            let _ = replica.submit_at_any_level(command, Waiter::Decision(Decision::Other));
        }
    }

    /// The level of a new cluster: the lowest that its founders support.
    /// `None` while gossip may still report a founder.
    pub(super) fn bootstrap_level(&self, replica: &Replica) -> Option<FormatLevel> {
        let since = self.since;
        let unreported = (replica.now.since(since) >= BOOTSTRAP_WAIT).then_some(FormatLevel::FIRST);
        other_masters(replica).try_fold(FormatLevel::NEWEST, |lowest, raft| {
            Some(lowest.min(replica.members.level_of(raft).or(unreported)?))
        })
    }
}

/// Keeps the hash ring equal to the voters that are alive in gossip.
pub(super) fn sync_ring(replica: &mut Replica) {
    let membership = &replica.status.membership;
    let mut nodes: Vec<NodeId> = replica
        .state
        .charter
        .masters()
        .filter(|info| membership.voters.contains(&info.raft))
        .map(|info| info.node)
        .filter(|node| *node == replica.config.node || replica.members.is_alive(*node))
        .collect();
    nodes.sort_unstable();
    if !nodes.is_empty() && replica.state.charter.ring().ne(nodes.iter().copied()) {
        let command = LedgerCommand::Charter(CharterCommand::RingSet(nodes));
        replica.submit_decision(command, Decision::Other);
    }
}

/// Records the leader's region in the ledger.
pub(super) fn sync_region(replica: &mut Replica) {
    let own = replica.config.domain.as_ref().map(|domain| &domain.region);
    if own.map(|region| &**region) == replica.state.charter.region() {
        return;
    }
    let command = LedgerCommand::Charter(CharterCommand::RegionSet(own.cloned()));
    if command.required_level() <= replica.state.level() {
        replica.decide(command, Decision::Other);
    }
}
