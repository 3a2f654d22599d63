//! Promotes spare masters to voters, so that the number of voters grows to 3 and then 5.
//!
//! Each step depends only on the current membership, so a new leader completes what its predecessor began.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{Instant, NodeId, RaftId, Timestamp};
use shoal_master::{Answer, Request, View};
use shoal_quorum::{Membership, PeerProgress};

use crate::limits::{PROMOTE_CHECKS, PROMOTE_INTERVAL, PROMOTE_LAG, PROMOTE_VOTERS};
use crate::{Controller, Inputs, Round};

/// What gossip knows about a master.
pub trait Liveness: std::fmt::Debug {
    /// Whether the node is alive and has disk space.
    fn is_usable(&self, node: NodeId) -> bool;
}

/// The controller.
#[derive(Debug)]
pub struct Promotions<L> {
    liveness: L,
    spares: Spares,
    next_check: Instant,
}

/// For each healthy spare, the number of consecutive checks that it has passed.
#[derive(Debug, Default)]
struct Spares(BTreeMap<RaftId, u32>);

impl<L: Liveness> Controller for Promotions<L> {
    /// The second of two promotions follows quickly, because an even number of voters is fragile.
    const INTERVAL: Duration = Duration::from_millis(50);
    type Purpose = RaftId;
    /// A master that was promoted, and the new number of voters.
    type Effect = (RaftId, usize);
    type Report = std::convert::Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let Membership {
            voters, learners, ..
        } = &view.membership;
        let needed = 1 + voters.len() % 2;
        let can_grow = learners.len() >= needed && voters.len() + needed <= PROMOTE_VOTERS;
        can_grow.then(|| Inputs::default().value((voters, learners)))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        if self.next_check <= round.now {
            self.next_check = round.now + PROMOTE_INTERVAL;
            let view = &round.view;
            let is_current = |peer: &&PeerProgress| {
                peer.active && !peer.snapshot && peer.matched.0 + PROMOTE_LAG >= view.index.0
            };
            let current = view.progress.iter().filter(is_current).map(|peer| peer.id);
            let healthy = Vec::from_iter(
                current
                    .filter(|id| self.is_eligible(view, *id))
                    .chain(view.leader),
            );
            if let Some(spare) = self.spares.next(&view.membership, &healthy) {
                round
                    .requests
                    .push_back((Request::PromoteMaster(spare), spare));
            }
        }
        round.wake.at(self.next_check);
    }

    fn answered(&mut self, round: &mut Round<Self>, spare: RaftId, answer: Answer) {
        if matches!(answer, Answer::Done) {
            self.next_check = round.now;
            round
                .effects
                .push((spare, round.view.membership.voters.len() + 1));
        }
    }

    fn reset(&mut self) -> Vec<Self::Effect> {
        self.spares.0.clear();
        Vec::new()
    }
}

impl<L: Liveness> Promotions<L> {
    /// A controller that has checked no spare.
    pub fn new(liveness: L) -> Promotions<L> {
        Promotions {
            liveness,
            spares: Spares::default(),
            next_check: Instant::ZERO,
        }
    }

    /// A spare with the name of a voter is that voter after a loss of its disk. It replaces the voter, and must not be
    /// added beside it.
    fn is_eligible(&self, view: &View, id: RaftId) -> bool {
        let charter = &view.state.charter;
        charter.master(id).is_some_and(|own| {
            let mut others = charter.masters().filter(|it| it.raft != id);
            !others.any(|it| it.name == own.name && view.membership.votes(it.raft))
                && self.liveness.is_usable(own.node)
        })
    }
}

impl Spares {
    /// Records one check, and returns the spare to promote.
    ///
    /// An even number of voters takes one spare. An odd number grows only if all voters and two spares are healthy:
    /// the step in between raises the majority, and a spare is better used to replace a dead voter.
    fn next(&mut self, membership: &Membership, healthy: &[RaftId]) -> Option<RaftId> {
        let passed = |id: &RaftId| self.0.get(id).map_or(1, |checks| checks.saturating_add(1));
        let spares = membership.learners.iter().filter(|id| healthy.contains(id));
        self.0 = spares.map(|id| (*id, passed(id))).collect();
        let voters = &membership.voters;
        let needed = match voters.len().is_multiple_of(2) {
            true => 1,
            false if voters.iter().all(|id| healthy.contains(id)) => 2,
            false => return None,
        };
        if membership.is_joint() || voters.len() + needed > PROMOTE_VOTERS {
            return None;
        }
        let stable = |(id, checks): (&RaftId, &u32)| (*checks >= PROMOTE_CHECKS).then_some(*id);
        self.0.iter().filter_map(stable).nth(needed - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(voters: u64, masters: u64) -> Membership {
        Membership {
            voters: (1..=voters).map(RaftId).collect(),
            learners: (voters + 1..=masters).map(RaftId).collect(),
            ..Membership::default()
        }
    }

    /// The number of voters that a leader reaches.
    fn settled(voters: u64, masters: u64, down: &[u64]) -> usize {
        let mut membership = membership(voters, masters);
        let healthy = (1..=masters).filter(|id| !down.contains(id));
        let healthy: Vec<RaftId> = healthy.map(RaftId).collect();
        let mut spares = Spares::default();
        for _ in 0..PROMOTE_CHECKS + 10 {
            if let Some(id) = spares.next(&membership, &healthy) {
                assert!(healthy.contains(&id));
                membership.learners.retain(|learner| *learner != id);
                membership.voters.push(id);
            }
        }
        membership.voters.len()
    }

    #[test]
    fn the_voters_grow_in_odd_steps_up_to_five() {
        let voters: Vec<usize> = (1..=7).map(|masters| settled(1, masters, &[])).collect();
        assert_eq!(voters, [1, 1, 3, 3, 5, 5, 5]);
    }

    #[test]
    fn an_even_number_is_completed_by_any_leader() {
        assert_eq!(settled(2, 3, &[]), 3);
        assert_eq!(settled(4, 6, &[2, 5]), 5);
        assert_eq!(settled(2, 3, &[3]), 2);
    }

    #[test]
    fn an_odd_number_waits_while_a_master_is_down() {
        assert_eq!(settled(1, 3, &[3]), 1);
        assert_eq!(settled(3, 5, &[2]), 3);
    }

    #[test]
    fn a_flapping_spare_is_not_promoted() {
        let (membership, mut spares) = (membership(2, 3), Spares::default());
        let all = [1, 2, 3].map(RaftId);
        for check in 1..=3 * PROMOTE_CHECKS {
            let healthy = if check % PROMOTE_CHECKS == 0 { 2 } else { 3 };
            assert_eq!(spares.next(&membership, &all[..healthy]), None);
        }
    }
}
