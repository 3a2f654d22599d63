//! What the leader records about members, round by round.

use std::collections::VecDeque;

use shoal_api::{Generation, Name};

use super::*;
use crate::Deadlines;
use MemberStatus::{Alive, Failed, Left, Suspect};

#[derive(Debug, Default)]
struct Gossip {
    members: Arc<[Member]>,
    evicted: Option<NodeId>,
}

impl Source for Gossip {
    fn members(&self) -> Arc<[Member]> {
        Arc::clone(&self.members)
    }

    fn describe(&self, member: &Member) -> Option<KnownMember> {
        Some(KnownMember {
            name: member.name.as_ref()?.to_string(),
            gossip: member.gossip.to_string(),
            generation: member.generation.0,
            ..KnownMember::default()
        })
    }

    fn evictions(&self, _: &Records) -> Inputs {
        Inputs::default().value(self.evicted)
    }

    fn is_evicted(&self, _: &Records, node: NodeId) -> bool {
        self.evicted == Some(node)
    }
}

fn member(id: u128, name: &str, status: MemberStatus) -> Member {
    Member {
        id: NodeId(id),
        generation: Generation(2),
        name: Some(Name::new(name).unwrap()),
        gossip: ([10, 0, 0, 1], 7946).into(),
        status,
        tags: Default::default(),
    }
}

fn db(status: MemberStatus) -> [Member; 1] {
    [member(1, "db", status)]
}

struct Leader {
    controller: Members<Gossip>,
    view: View,
    now: Instant,
}

impl Leader {
    /// A leader that has recorded the live member `db`.
    fn new() -> Leader {
        let mut leader = Leader {
            controller: Members::new(Gossip::default()),
            view: crate::machine::tests::view(1),
            now: Instant::ZERO,
        };
        assert_eq!(leader.sees(&db(Alive)), 1);
        leader
    }

    /// Runs rounds until one writes nothing, and returns the number of transactions.
    fn sees(&mut self, members: &[Member]) -> usize {
        self.controller.source.members = members.into();
        let mut transactions = 0;
        loop {
            let mut round = Round {
                view: self.view.clone(),
                now: self.now,
                calendar: Timestamp::from_nanos(0),
                requests: VecDeque::new(),
                effects: Vec::new(),
                wake: Deadlines::default(),
            };
            self.controller.reconcile(&mut round);
            let Some((Request::ChangeRecords(writes), _)) = round.requests.pop_front() else {
                return transactions;
            };
            assert!(Arc::make_mut(&mut self.view.state).records.apply(writes));
            transactions += 1;
        }
    }

    fn known(&self) -> Vec<KnownMember> {
        let known = self.view.state.records.list::<KnownMember>();
        known.map(|it| it.1).collect()
    }

    fn failed(&self) -> Vec<String> {
        failed_plain(&self.view).map(|it| it.1.name).collect()
    }
}

#[test]
fn a_failure_outlasts_gossip_and_leaders_until_the_node_returns() {
    let mut leader = Leader::new();
    assert_eq!(leader.sees(&db(Alive)) + leader.sees(&db(Suspect)), 0);
    assert_eq!(leader.sees(&db(Failed)), 1);
    assert_eq!(leader.sees(&[]), 0);
    leader.controller.reset();
    assert_eq!(leader.sees(&[]) + leader.sees(&db(Suspect)), 0);
    assert_eq!(leader.failed(), ["db"]);
    assert_eq!(leader.sees(&db(Alive)), 1);
    assert!(leader.failed().is_empty());
}

#[test]
fn a_new_leader_waits_before_it_blames_a_node_that_it_has_not_seen() {
    let mut leader = Leader::new();
    leader.controller.reset();
    assert_eq!(leader.sees(&[]) + leader.sees(&db(Failed)), 0);
    leader.now = leader.now + MEMBER_SETTLE;
    assert_eq!(leader.sees(&[]), 1);
    assert_eq!(leader.failed(), ["db"]);
}

#[test]
fn a_node_that_leaves_is_forgotten_but_not_for_an_earlier_leave() {
    let mut leader = Leader::new();
    let mut earlier = db(Left);
    earlier[0].generation = Generation(1);
    leader.sees(&earlier);
    assert_eq!(leader.failed(), ["db"]);
    leader.sees(&db(Left));
    // A master whose gossip lags must not bring the record back.
    assert_eq!((leader.sees(&db(Failed)), leader.known()), (0, vec![]));
}

#[test]
fn a_node_with_a_new_id_or_address_replaces_its_record() {
    let mut leader = Leader::new();
    leader.sees(&db(Failed));
    let mut new = member(2, "db", Alive);
    leader.sees(&[member(1, "db", Failed), new.clone()]);
    assert_eq!((leader.known().len(), leader.failed().len()), (1, 0));
    new.gossip.set_port(1);
    leader.sees(&[new]);
    let addresses = Vec::from_iter(leader.known().into_iter().map(|it| it.gossip));
    assert_eq!(addresses, ["10.0.0.1:1"]);
}

#[test]
fn an_evicted_node_is_forgotten_even_while_it_gossips() {
    let mut leader = Leader::new();
    leader.controller.source.evicted = Some(NodeId(1));
    assert_eq!((leader.sees(&db(Alive)), leader.known()), (1, vec![]));
}

#[test]
fn new_members_do_not_displace_a_failure() {
    let mut leader = Leader::new();
    let ids = 2..KNOWN_MEMBERS as u128 + 10;
    let many = Vec::from_iter(ids.map(|id| member(id, &format!("n{id}"), Alive)));
    assert_eq!(leader.sees(&many), KNOWN_MEMBERS.div_ceil(MEMBER_WRITES));
    assert_eq!(leader.known().len(), KNOWN_MEMBERS);
    assert_eq!(leader.failed(), ["db"]);
}

#[test]
fn no_round_starts_below_the_level() {
    let (leader, calendar) = (Leader::new(), Timestamp::from_nanos(0));
    assert_eq!(leader.controller.inputs(&leader.view, calendar), None);
}
