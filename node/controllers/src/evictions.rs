//! Completes evictions: removes a master from the quorum, then revokes it, and marks the agent of a revoked node gone.
//!
//! Each step follows from the records and the quorum alone, so a new leader resumes it.

use std::time::Duration;

use shoal_api::{NodeId, RaftId, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};
use shoal_offers::AgentOrder;

use crate::limits::LEADER_TICK;
use crate::{Controller, Inputs, Round};

/// Reads and writes the records of nodes. The implementation supplies the cryptography.
pub trait NodeStore: std::fmt::Debug {
    /// The fingerprint of the records.
    fn inputs(&self, records: &Records) -> Inputs;
    /// The nodes whose eviction was requested.
    fn evictions(&self, records: &Records) -> Vec<(NodeId, Stage)>;
    /// The node of a quorum member according to gossip.
    fn advertised(&self, raft: RaftId) -> Option<NodeId>;

    /// The transaction that revokes a master and replaces the keys that it knows.
    ///
    /// # Errors
    /// A key cannot be used.
    fn revoke(
        &self,
        node: NodeId,
        records: &Records,
        now: Timestamp,
    ) -> Result<Transaction, String>;
}

/// How far an eviction has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A master is to leave the quorum.
    Leaving,
    /// The node's certificate is revoked.
    Revoked,
}

/// The controller.
#[derive(Debug)]
pub struct Evictions<S> {
    store: S,
    /// The result of [`NodeStore::evictions`], with the fingerprint of its records.
    known: Option<(Inputs, Vec<(NodeId, Stage)>)>,
}

impl<S: NodeStore> Evictions<S> {
    /// A controller that has read no record.
    pub fn new(store: S) -> Evictions<S> {
        Evictions { store, known: None }
    }

    /// The members of the quorum. Gossip counts only for a new one that the ledger does not know yet.
    fn members(&self, view: &View) -> Vec<(RaftId, Option<NodeId>)> {
        let mut all = Vec::new();
        for raft in view.membership.members() {
            let known = view.state.charter.master(raft).map(|info| info.node);
            all.push((raft, known.or_else(|| self.store.advertised(raft))));
        }
        all
    }
}

impl<S: NodeStore> Controller for Evictions<S> {
    const INTERVAL: Duration = LEADER_TICK;
    /// The master that the request revokes.
    type Purpose = Option<NodeId>;
    /// A master that was revoked, or the error of the store.
    type Effect = Result<NodeId, String>;
    type Report = std::convert::Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let (inputs, offers) = (self.store.inputs(&view.state.records), &view.state.offers);
        Some(
            match self.known.as_ref().is_some_and(|it| !it.1.is_empty()) {
                true => inputs
                    .value(self.members(view))
                    .tables(offers.agents_hash()),
                false => inputs,
            },
        )
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (records, offers) = (&round.view.state.records, &round.view.state.offers);
        let (members, version) = (self.members(&round.view), self.store.inputs(records));
        self.known.take_if(|it| it.0 != version);
        let (_, evictions) = self
            .known
            .get_or_insert_with(|| (version, self.store.evictions(records)));
        for &(node, stage) in &*evictions {
            // A leader that is asked to remove itself refuses, and hands over to another master.
            let member = members.iter().find(|it| it.1 == Some(node));
            round
                .requests
                .extend(member.map(|it| (Request::RemoveMaster(it.0), None)));
            match stage {
                Stage::Leaving if member.is_some() => {}
                Stage::Leaving => match self.store.revoke(node, records, round.calendar) {
                    Ok(writes) => round
                        .requests
                        .push_back((Request::ChangeRecords(writes), Some(node))),
                    Err(error) => {
                        round.effects.push(Err(error));
                        round.wake.soon();
                    }
                },
                Stage::Revoked => {
                    let down = || Some(offers.down_agents().find(|it| it.1.node == node)?.0);
                    let gone = offers
                        .agent_of(node)
                        .or_else(down)
                        .map(|agent| AgentOrder::Gone { agent });
                    round
                        .requests
                        .extend(gone.map(|it| (Request::OrderAgent(it), None)));
                }
            }
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, revoked: Option<NodeId>, answer: Answer) {
        round
            .effects
            .extend(revoked.filter(|_| matches!(answer, Answer::Done)).map(Ok));
    }

    fn reset(&mut self) -> Vec<Self::Effect> {
        self.known = None;
        Vec::new()
    }
}
