//! One task's attempt to get and keep a lease.
//!
//! It probes until a claim would succeed, like Raft's pre-vote, so a task that cannot win collects no promises.

use std::collections::BTreeMap;

use shoal_api::{Instant, NodeId};

use super::message::{Kind, Request, Vote};
use super::voter::Voter;
use super::{Wait, Want};
use crate::limits;

#[derive(Debug)]
pub(super) struct Claim {
    pub want: Want,
    pub number: u64,
    /// Since when it asks for promises. `None` while it probes.
    pub claiming_since: Option<Instant>,
    /// When its next request is due.
    pub next: Instant,
    /// When its processes must be dead. It never falls.
    pub until: Instant,
    /// The newest answer of each voter.
    answers: BTreeMap<NodeId, Answer>,
    /// Until when each voter's promise can be relied on.
    grants: BTreeMap<NodeId, (Instant, Vote)>,
}

#[derive(Clone, Copy, Debug)]
struct Answer {
    sent: Instant,
    members: u64,
    vote: Vote,
}

impl Claim {
    pub fn new(want: Want, number: u64, next: Instant) -> Claim {
        Claim {
            want,
            number,
            claiming_since: None,
            next,
            until: Instant::ZERO,
            answers: BTreeMap::new(),
            grants: BTreeMap::new(),
        }
    }

    /// Takes in an answer. `lasts_until` is the end of the promise, if the answer makes one.
    pub fn count(
        &mut self,
        from: NodeId,
        request: &Request,
        (vote, members): (Vote, u64),
        lasts_until: Instant,
    ) {
        let sent = Instant::from_nanos(request.sent);
        if self
            .answers
            .get(&from)
            .is_none_or(|known| known.sent <= sent)
        {
            self.answers.insert(
                from,
                Answer {
                    sent,
                    members,
                    vote,
                },
            );
        }
        let is_longer = self
            .grants
            .get(&from)
            .is_none_or(|(known, _)| *known < lasts_until);
        if request.kind() == Kind::Claim && vote.holder.is_none() && is_longer {
            self.grants.insert(from, (lasts_until, vote));
        }
    }

    /// Extends the lease as far as a quorum backs it, and begins to claim if that would succeed.
    pub fn advance(&mut self, now: Instant, voter: &Voter) {
        self.answers
            .retain(|_, it| now < it.sent + limits::LEASE_ANSWER);
        let ends = self.grants.values().map(|(until, _)| *until);
        let backed = ends.filter(|end| {
            let vote = |node| Some(self.grants.get(&node).filter(|(until, _)| until >= end)?.1);
            *end > self.until && self.is_quorum(now, voter, vote)
        });
        self.until = backed.max().unwrap_or(self.until);
        let willing = |node| self.vote_of(node).filter(|vote| vote.holder.is_none());
        if self.claiming_since.is_none()
            && (self.want.has_process || self.is_quorum(now, voter, willing))
        {
            (self.claiming_since, self.next) = (Some(now), now);
        }
    }

    /// Whether it must return its promises, because the vote was split.
    pub fn has_failed(&self, now: Instant) -> bool {
        let is_late = self
            .claiming_since
            .is_some_and(|since| since + limits::LEASE_ANSWER <= now);
        is_late && !self.want.has_process && self.until <= now
    }

    /// Whether every member has confirmed the voter's newest membership.
    pub fn is_confirmed_by_all(&self, voter: &Voter) -> bool {
        let digest = voter.digest();
        let confirms = |it: &Answer| it.vote.confirms && it.members == digest;
        !self.answers.is_empty()
            && voter
                .members()
                .all(|node| self.answers.get(&node).is_some_and(confirms))
    }

    pub fn kind(&self, now: Instant, voter: &Voter) -> Kind {
        match () {
            () if self.claiming_since.is_some() => Kind::Claim,
            () if !self.is_quorum(now, voter, |node| self.vote_of(node)) => Kind::Probe,
            () if self.want.asks_hand_back => Kind::HandBack,
            () => Kind::Contend,
        }
    }

    pub fn wait(&self, now: Instant, voter: &Voter) -> Wait {
        let mut silent = Vec::from_iter(voter.electorate());
        if silent.is_empty() {
            return Wait::TooFewMembers;
        }
        silent.retain(|node| {
            self.vote_of(*node)
                .is_none_or(|vote| voter.needs_all() && !vote.is_informed)
        });
        match self.answers.values().find_map(|it| it.vote.holder) {
            _ if voter.needs_all() && !silent.is_empty() => Wait::Unconfirmed(silent),
            _ if !self.is_quorum(now, voter, |node| self.vote_of(node)) => Wait::NoMajority(silent),
            Some(holder) => Wait::Held(holder.into()),
            None => Wait::Voting,
        }
    }

    fn vote_of(&self, node: NodeId) -> Option<Vote> {
        Some(self.answers.get(&node)?.vote)
    }

    /// A forgotten promise is harmless if all members agree, or if this claim holds the lease already.
    fn is_quorum(
        &self,
        now: Instant,
        voter: &Voter,
        vote: impl Fn(NodeId) -> Option<Vote>,
    ) -> bool {
        // The plan can drop `exclusive` before the first membership is confirmed, and the holder still needs renewals.
        let is_renewal = now < self.until;
        let is_unanimous = voter
            .members()
            .all(|node| vote(node).is_some_and(|it| it.is_informed || is_renewal));
        let counts = |it: Vote| !it.is_new || is_unanimous || is_renewal;
        (is_unanimous || !voter.needs_all())
            && voter.is_majority(|node| vote(node).is_some_and(counts))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn members_whose_plan_dropped_the_service_renew_a_first_lease_but_grant_none() {
        let (nodes, mut voter) = ([1, 2, 3].map(NodeId), Voter::default());
        voter.adopt(&nodes, Instant::ZERO);
        let at = |seconds: u64| Instant::ZERO + Duration::from_secs(seconds);
        let want = Want {
            service: "/db".to_owned(),
            task: "db.1".to_owned(),
            duration: Duration::from_secs(20),
            has_process: true,
            asks_hand_back: false,
        };
        let mut claim = Claim::new(want, 1, Instant::ZERO);
        let mut round = |now: u64, is_informed: bool| {
            let request = Request {
                sent: at(now).as_nanos(),
                kind: Kind::Claim.into(),
                ..Request::default()
            };
            let vote = Vote {
                is_informed,
                ..Vote::default()
            };
            for node in nodes {
                claim.count(node, &request, (vote, voter.digest()), at(now + 18));
            }
            claim.advance(at(now), &voter);
            claim.until
        };
        assert_eq!(round(1, false), Instant::ZERO);
        assert_eq!(round(2, true), at(20));
        assert_eq!(round(3, false), at(21));
    }
}
