//! Detects diverged replicas by comparing state hashes at the same index.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_api::{Index, Instant, RaftId};
use shoal_ledger::StateHash;

use super::Replica;
use crate::limits::HASHES;
use crate::peer::LedgerMessage;

/// How often a master sends its hash to the others. Ours.
const BROADCAST_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);

/// This replica's recent hashes, and the peers that disagree with them.
#[derive(Debug, Default)]
pub(crate) struct Hashes {
    recent: VecDeque<(Index, StateHash)>,
    ahead: BTreeMap<RaftId, (Index, StateHash)>,
    disagree: BTreeSet<RaftId>,
    share_at: Instant,
    shared: Index,
}

impl Hashes {
    /// Records the hash after the entry at `index`.
    pub(crate) fn note(&mut self, index: Index, hash: StateHash) {
        self.recent.push_back((index, hash));
        if self.recent.len() > HASHES {
            self.recent.pop_front();
        }
    }

    fn at(&self, index: Index) -> Option<StateHash> {
        let at = self
            .recent
            .binary_search_by_key(&index, |(index, _)| *index)
            .ok()?;
        Some(self.recent[at].1)
    }

    /// Sends the newest hash if the index has advanced, and rechecks the hashes of peers that were ahead.
    pub(crate) fn broadcast(&mut self, replica: &mut Replica) {
        if self.share_at > replica.now {
            return;
        }
        self.share_at = replica.now + BROADCAST_INTERVAL;
        let Some((index, hash)) = self.recent.back().copied() else {
            return;
        };
        if index != self.shared {
            self.shared = index;
            for to in replica.status.membership.members() {
                if to != replica.config.raft {
                    replica.send(to, LedgerMessage::Hash { index, hash });
                }
            }
        }
        let ahead = std::mem::take(&mut self.ahead);
        for (from, (index, hash)) in ahead {
            self.compare(replica, from, index, hash);
        }
    }

    /// Compares a peer's hash. This replica halts if a majority of voters disagrees with it, or the only other voter
    /// does.
    pub(crate) fn compare(
        &mut self,
        replica: &mut Replica,
        from: RaftId,
        index: Index,
        hash: StateHash,
    ) {
        if !replica.status.membership.contains(from) {
            replica.stats.bad_messages += 1;
            return;
        }
        match self.at(index) {
            Some(own) if own == hash => {
                self.disagree.remove(&from);
            }
            Some(_) => {
                self.disagree.insert(from);
                let voters = &replica.status.membership.voters;
                let others = voters
                    .iter()
                    .filter(|id| self.disagree.contains(id))
                    .count();
                if others * 2 > voters.len() || (voters.len() == 2 && others == 1) {
                    replica.halt(format!(
                        "at index {index} this replica's state differs from that of {others} of \
                         {} masters; wipe its data directory and start it again",
                        voters.len()
                    ));
                }
            }
            None => {
                if self.recent.back().is_none_or(|(newest, _)| index > *newest) {
                    self.ahead.insert(from, (index, hash));
                }
            }
        }
    }
}
