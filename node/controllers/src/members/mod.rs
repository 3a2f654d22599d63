//! Remembers the nodes that gossip has shown alive, so that a failure stays visible after gossip has forgotten it.
//!
//! The ledger has no row for a plain member, no API address of an agent's node, and cannot tell a graceful stop from a
//! crash. A [`KnownMember`] holds these facts. It serves monitoring only: nothing is scheduled or trusted by it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Feature, Instant, NodeId, Timestamp};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{Answer, Request, View};

use crate::limits::{KNOWN_MEMBERS, MEMBER_SETTLE, MEMBER_TICK, MEMBER_WRITES};
use crate::{Controller, Inputs, Round};

/// A node that has been alive, and has neither left nor been removed. The record's name is the node's id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KnownMember {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its roles as in gossip, such as `master,agent` or `member`.
    #[prost(string, tag = "2")]
    pub roles: String,
    /// The address of its API, as `HOST:PORT`. Empty if it announces none.
    #[prost(string, tag = "3")]
    pub http: String,
    /// Its gossip address.
    #[prost(string, tag = "4")]
    pub gossip: String,
    /// The generation in which it was last alive.
    #[prost(uint64, tag = "5")]
    pub generation: u64,
    /// Whether a leader has found it failed.
    #[prost(bool, tag = "6")]
    pub is_failed: bool,
}

impl Record for KnownMember {
    const KIND: u32 = 86;
}

impl KnownMember {
    /// Whether gossip shows that the node has left on purpose since it was last alive.
    pub fn has_left(&self, member: &Member) -> bool {
        matches!(member.status, MemberStatus::Leaving | MemberStatus::Left)
            && member.generation.0 >= self.generation
    }

    fn is_agent(&self) -> bool {
        self.roles.split(',').any(|role| role == "agent")
    }
}

/// The failed nodes that are neither an agent nor in the quorum, so that no other row of the ledger reports them.
pub fn failed_plain(view: &View) -> impl Iterator<Item = (NodeId, KnownMember)> {
    let known = view.state.records.list::<KnownMember>();
    let failed = known.filter(|(_, it)| it.is_failed);
    let failed = failed.filter_map(|(id, it)| Some((id.parse().ok()?, it)));
    failed.filter(|(node, _)| !has_role(view, *node))
}

fn has_role(view: &View, node: NodeId) -> bool {
    let mut masters = view.state.charter.masters();
    view.state.offers.agent_of(node).is_some()
        || masters.any(|it| it.node == node && view.membership.contains(it.raft))
}

/// What the controller reads besides its own records.
pub trait Source: std::fmt::Debug {
    /// The members in this master's gossip.
    fn members(&self) -> Arc<[Member]>;
    /// The record of a live member. `None` until its name and tags have arrived.
    fn describe(&self, member: &Member) -> Option<KnownMember>;
    /// The fingerprint of the records that [`Source::is_evicted`] reads.
    fn evictions(&self, records: &Records) -> Inputs;
    /// Whether the node's certificate is revoked.
    fn is_evicted(&self, records: &Records, node: NodeId) -> bool;
}

/// What the shell logs.
#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// The node with this name is recorded as alive.
    Alive(String),
    /// The node with this name is recorded as failed.
    Failed(String),
    /// A live node is not recorded, because there are [`KNOWN_MEMBERS`] records.
    Full,
}

/// The controller.
///
/// - Only a live member gets a record, so a removed node stays removed while gossip lists it as failed.
/// - Only a live member clears a failure, so a leader that knows nothing yet changes nothing.
/// - A node that this leader has not seen alive counts as failed only after [`MEMBER_SETTLE`].
#[derive(Debug)]
pub struct Members<S> {
    source: S,
    term: Option<TermState>,
}

#[derive(Debug)]
struct TermState {
    /// When this leader's gossip has had the time to find every live node.
    settled: Instant,
    /// The recorded nodes that this leader has seen alive.
    seen: BTreeSet<NodeId>,
    /// Whether an agent is down, whose removal from the ledger must start a round.
    has_down_agent: bool,
    is_full: bool,
}

impl<S: Source> Members<S> {
    /// A controller that has seen no member.
    pub fn new(source: S) -> Members<S> {
        Members { source, term: None }
    }

    /// The records of the live members.
    fn alive(&self, members: &[Member], records: &Records) -> BTreeMap<NodeId, KnownMember> {
        let alive = members.iter().filter(|it| it.status == MemberStatus::Alive);
        let trusted = alive.filter(|it| !self.source.is_evicted(records, it.id));
        trusted
            .filter_map(|it| Some((it.id, self.source.describe(it)?)))
            .collect()
    }
}

impl<S: Source> Controller for Members<S> {
    const INTERVAL: Duration = MEMBER_TICK;
    type Purpose = Vec<Effect>;
    type Effect = Effect;
    type Report = std::convert::Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let (state, records) = (&view.state, &view.state.records);
        if !state.level().supports(Feature::KnownMembers) {
            return None;
        }
        let mut inputs = self.source.evictions(records);
        for it in &*self.source.members() {
            inputs = inputs.value((it.id, it.generation, it.status, &it.name, &it.tags));
        }
        if self.term.as_ref().is_some_and(|it| it.has_down_agent) {
            let quorum = (&view.membership.voters, &view.membership.learners);
            inputs = inputs.tables(state.offers.agents_hash()).value(quorum);
        }
        Some(inputs.records::<KnownMember>(records))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (view, records) = (&round.view, &round.view.state.records);
        let members = self.source.members();
        let mut alive = self.alive(&members, records);
        let names = BTreeSet::from_iter(alive.values().map(|it| it.name.clone()));
        let gossip = BTreeMap::from_iter(members.iter().map(|it| (it.id, it)));
        let term = self.term.get_or_insert_with(|| TermState {
            settled: round.now + MEMBER_SETTLE,
            seen: BTreeSet::new(),
            has_down_agent: false,
            is_full: false,
        });
        let known = records.list::<KnownMember>();
        let known = BTreeMap::from_iter(known.filter_map(|(id, it)| Some((id.parse().ok()?, it))));
        term.seen.retain(|node| known.contains_key(node));
        term.seen.extend(alive.keys());
        term.has_down_agent = false;
        let (mut room, mut changes) = (KNOWN_MEMBERS.saturating_sub(known.len()), Vec::new());
        let mut removed_agents = None;
        for (node, mut old) in known {
            if let Some(new) = alive.remove(&node) {
                changes.extend((new != old).then_some((node, Some(new))));
                continue;
            }
            let member = gossip.get(&node);
            let is_up = member
                .is_some_and(|it| matches!(it.status, MemberStatus::Alive | MemberStatus::Suspect));
            term.has_down_agent |= old.is_agent();
            let mut is_gone = || {
                let removed = removed_agents.get_or_insert_with(|| removed_agents_of(view));
                removed.contains(&node) && !has_role(view, node)
            };
            if member.is_some_and(|it| old.has_left(it))
                || self.source.is_evicted(records, node)
                || !is_up && (names.contains(&old.name) || old.is_agent() && is_gone())
            {
                changes.push((node, None));
            } else if !is_up && !old.is_failed {
                old.is_failed = term.seen.contains(&node) || term.settled <= round.now;
                match old.is_failed {
                    true => changes.push((node, Some(old))),
                    false => round.wake.at(term.settled),
                }
            }
        }
        room += changes.iter().filter(|it| it.1.is_none()).count();
        let was_full = std::mem::replace(&mut term.is_full, alive.len() > room);
        round
            .effects
            .extend((term.is_full && !was_full).then_some(Effect::Full));
        changes.extend(alive.into_iter().take(room).map(|it| (it.0, Some(it.1))));
        round.requests.extend(request(records, changes));
    }

    fn answered(&mut self, round: &mut Round<Self>, effects: Vec<Effect>, answer: Answer) {
        if matches!(answer, Answer::Done) {
            round.effects.extend(effects);
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.term = None;
        Vec::new()
    }
}

/// The nodes of the agents that an operator has marked gone, or has taken down for maintenance.
fn removed_agents_of(view: &View) -> BTreeSet<NodeId> {
    let offers = &view.state.offers;
    let gone = offers.gone_agents().map(|(_, it)| it.node);
    gone.chain(offers.down_agents().map(|(_, it)| it.node))
        .collect()
}

/// The transaction with the first [`MEMBER_WRITES`] changes. A change without a record is a deletion.
fn request(
    records: &Records,
    changes: Vec<(NodeId, Option<KnownMember>)>,
) -> Option<(Request, Vec<Effect>)> {
    let (mut writes, mut effects) = (Transaction::new(records), Vec::new());
    for (node, record) in changes.into_iter().take(MEMBER_WRITES) {
        match record {
            Some(record) => {
                writes.put(&node.to_string(), &record);
                effects.push(match record.is_failed {
                    true => Effect::Failed(record.name),
                    false => Effect::Alive(record.name),
                });
            }
            None => writes.delete::<KnownMember>(&node.to_string()),
        }
    }
    (!writes.is_empty()).then_some((Request::ChangeRecords(writes), effects))
}

#[cfg(test)]
mod tests;
