//! Finds the voters that gossip reaches, but that do not replicate the leader's log.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{Index, Instant, RaftId};
use shoal_master::View;

use crate::limits::STATUS_STALLED_VOTER;

/// The leader's record of each voter: its stored index, and when it last kept up or advanced.
#[derive(Debug, Default)]
pub struct Stalls(BTreeMap<RaftId, (Index, Instant)>);

impl Stalls {
    /// Records one view, and returns the stalled voters. Only the leader's view has any.
    ///
    /// A voter that gossip misses is not stalled, and has its full time to catch up when it returns.
    pub fn check(&mut self, now: Instant, view: &View) -> BTreeSet<RaftId> {
        let live = view.progress.iter().filter(|peer| {
            view.membership.votes(peer.id)
                && view.leader != Some(peer.id)
                && view.missing.iter().all(|(id, _)| *id != peer.id)
        });
        let checked = live.map(|peer| {
            let is_current = peer.active && peer.matched >= view.index;
            let known = self.0.get(&peer.id);
            let unchanged = known.filter(|(matched, _)| *matched == peer.matched && !is_current);
            (peer.id, unchanged.copied().unwrap_or((peer.matched, now)))
        });
        self.0 = checked.collect();
        let all = self.0.iter();
        let stalled = all.filter(|(_, (_, since))| now.since(*since) >= STATUS_STALLED_VOTER);
        stalled.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use shoal_quorum::PeerProgress;

    use super::*;

    const PEER: RaftId = RaftId(2);

    /// The first second of a minute in which the peer is stalled. The log has 100 entries.
    fn stalls_at(edit: impl Fn(u64, &mut PeerProgress, &mut View)) -> Option<u64> {
        let mut stalls = Stalls::default();
        (0..60).find(|second| {
            let mut view = crate::machine::tests::view(1);
            (view.index, view.leader) = (Index(100), Some(RaftId(1)));
            view.membership.voters = vec![RaftId(1), PEER];
            let mut peer = PeerProgress {
                id: PEER,
                matched: Index(100),
                active: true,
                snapshot: false,
            };
            edit(*second, &mut peer, &mut view);
            view.progress = vec![peer];
            let now = Instant::ZERO + Duration::from_secs(*second);
            stalls.check(now, &view).contains(&PEER)
        })
    }

    #[test]
    fn a_voter_stalls_if_it_is_silent_or_stores_nothing() {
        assert_eq!(stalls_at(|at, peer, _| peer.active = at <= 5), Some(15));
        assert_eq!(stalls_at(|_, peer, _| peer.matched = Index(99)), Some(10));
    }

    #[test]
    fn an_idle_voter_a_slow_one_and_a_spare_do_not_stall() {
        assert_eq!(stalls_at(|_, _, _| {}), None);
        assert_eq!(stalls_at(|at, peer, _| peer.matched = Index(at / 5)), None);
        let spare = stalls_at(|_, peer, view| {
            peer.active = false;
            view.membership.voters.pop();
        });
        assert_eq!(spare, None);
    }

    #[test]
    fn the_time_of_a_voter_starts_when_gossip_reaches_it() {
        let returning = stalls_at(|at, peer, view| {
            peer.active = false;
            view.missing = Vec::from_iter((at < 30).then_some((PEER, Duration::ZERO)));
        });
        assert_eq!(returning, Some(40));
    }
}
