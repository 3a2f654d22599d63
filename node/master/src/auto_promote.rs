//! Promotes spare masters to voters while this master leads, so that the number of voters grows to 3 and then 5.
//!
//! Each step depends only on the current membership, so a new leader completes what its predecessor began.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::RaftId;
use shoal_api::member::MemberStatus;
use shoal_gossip_shell::tags;
use shoal_host::stop::Stop;
use shoal_master::{Answer, Request};
use shoal_quorum::{Membership, PeerProgress};
use tokio::time::sleep;

use crate::drive::mailbox::Mailbox;
use crate::limits::{PROMOTE_CHECKS, PROMOTE_INTERVAL, PROMOTE_LAG, PROMOTE_VOTERS};
use crate::status_cache::Board;

/// For each healthy spare, the number of consecutive checks that it has passed.
#[derive(Debug, Default)]
struct Spares(BTreeMap<RaftId, u32>);

/// Runs until the node stops.
pub async fn run(board: Arc<Board>, master: Mailbox, mut stop: Stop) {
    let promoting = async {
        let mut spares = Spares::default();
        loop {
            sleep(PROMOTE_INTERVAL).await;
            let has_spares = board
                .leadership()
                .is_some_and(|now| now.leading && !now.membership.learners.is_empty());
            match has_spares {
                // The second of two promotions follows at once: an even number of voters is fragile.
                true => while step(&board, &master, &mut spares).await {},
                false => spares.0.clear(),
            }
        }
    };
    tokio::select! {
        () = promoting => {}
        () = stop.wanted() => {}
    }
}

/// Checks the spares, and returns whether one was promoted.
async fn step(board: &Board, master: &Mailbox, spares: &mut Spares) -> bool {
    let Answer::State(view) = master.ask(Request::ReadStale).await else {
        return false;
    };
    let membership = &view.membership;
    let is_current = |peer: &&PeerProgress| {
        peer.active && !peer.snapshot && peer.matched.0 + PROMOTE_LAG >= view.index.0
    };
    let current = view.progress.iter().filter(is_current).map(|peer| peer.id);
    let healthy = current.filter(|id| is_eligible(board, membership, *id));
    let healthy: Vec<RaftId> = healthy.chain(view.leader).collect();
    let Some(spare) = spares.next(membership, &healthy) else {
        return false;
    };
    let voters = membership.voters.len() + 1;
    drop(view);
    let answer = master.ask(Request::PromoteMaster(spare)).await;
    let is_done = matches!(answer, Answer::Done);
    match is_done {
        true => tracing::info!(raft_id = %spare, voters, "promoted a master to voter"),
        false => tracing::debug!(raft_id = %spare, ?answer, "promotion postponed"),
    }
    is_done
}

/// Whether a master is alive and has disk space. A spare with the name of a voter is that voter after a loss of its
/// disk: it replaces the voter and must not be added beside it.
fn is_eligible(board: &Board, membership: &Membership, id: RaftId) -> bool {
    let masters = board.masters();
    let Some(own) = masters.iter().find(|info| info.raft == id) else {
        return false;
    };
    let mut others = masters.iter().filter(|info| info.raft != id);
    let is_returning = others.any(|it| it.name == own.name && membership.votes(it.raft));
    let members = board.members();
    let member = members.iter().find(|member| member.id == own.node);
    !is_returning
        && member.is_some_and(|member| {
            member.status == MemberStatus::Alive && !member.tags.contains_key(tags::DISK_FULL)
        })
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
