//! At the end of a run, an agent and a master are evicted while the leader crashes.

use std::time::Duration;

use shoal_api::{NodeId, RaftId, Timestamp};
use shoal_controllers::Inputs;
use shoal_controllers::evictions::{Evictions, NodeStore, Stage};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{Answer, Request};
use shoal_offers::AgentOrder;

use crate::bug::Bug;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::{Cluster, Event, MASTERS};
use crate::disk::Loss;
use crate::invariants::Fact;
use crate::network::{Death, Host, between};

const SECOND: Duration = Duration::from_secs(1);

/// A stand-in for the record of a node whose eviction was requested.
#[derive(Clone, PartialEq, prost::Message)]
struct Eviction {
    #[prost(bool, tag = "1")]
    is_revoked: bool,
}

impl Record for Eviction {
    const KIND: u32 = 1_061;
}

/// Stores [`Eviction`]s.
#[derive(Debug)]
pub(super) struct Nodes;

impl NodeStore for Nodes {
    fn inputs(&self, records: &Records) -> Inputs {
        Inputs::default().records::<Eviction>(records)
    }

    fn evictions(&self, records: &Records) -> Vec<(NodeId, Stage)> {
        let stage = |it: Eviction| {
            if it.is_revoked {
                Stage::Revoked
            } else {
                Stage::Leaving
            }
        };
        records
            .list()
            .map(|(id, it)| (id.parse().expect("it is an id"), stage(it)))
            .collect()
    }

    fn advertised(&self, _: RaftId) -> Option<NodeId> {
        None
    }

    fn revoke(&self, node: NodeId, records: &Records, _: Timestamp) -> Result<Transaction, String> {
        let mut writes = Transaction::new(records);
        writes.put(&node.to_string(), &Eviction { is_revoked: true });
        Ok(writes)
    }
}

pub(in crate::cluster) fn controller() -> impl Simulated {
    Evictions::new(Nodes)
}

impl Simulated for Evictions<Nodes> {
    fn perform(world: &mut Cluster, _: Self::Effect, _: &mut Tasks<Self::Report>) {
        world.count_effect("revoked masters");
    }

    fn requested(world: &mut Cluster, host: Host, request: &Request) {
        let Some(master) = &world.masters[host.0].machine else {
            return;
        };
        let view = master.view();
        let node_of = |raft| {
            world
                .masters
                .iter()
                .find(|it| it.raft == raft)
                .map(|it| it.node)
        };
        let (mut records, mut removed) = (view.state.records.clone(), None);
        if let Request::ChangeRecords(writes) = request {
            let _conflict_revokes_nothing = records.apply(writes.clone());
        } else if let Request::RemoveMaster(raft) = request {
            removed = node_of(*raft);
        } else if let Request::OrderAgent(AgentOrder::Gone { agent }) = request {
            removed = view.state.offers.agent(*agent).map(|it| it.info.node);
        }
        let quorum = Vec::from_iter(view.membership.voters.iter().filter_map(|it| node_of(*it)));
        world.tell(&Fact::Evicts {
            evictions: &Nodes.evictions(&records),
            quorum: &quorum,
            removed,
        });
    }

    fn inject(_: &mut Cluster, bug: Bug, answer: &mut Answer) {
        if let (Bug::RevokeBeforeRemoval, Answer::State(view)) = (bug, answer) {
            view.membership.voters.clear();
        }
    }
}

impl Cluster {
    /// Whether the eviction of a master was requested.
    pub(in crate::cluster) fn is_evicted(&self, host: Host) -> bool {
        self.newest
            .1
            .records
            .get::<Eviction>(&self.masters[host.0].node.to_string())
            .is_some()
    }

    /// Switches the first agent off, and evicts it and any master.
    pub(super) fn evict_nodes(&mut self) {
        let master = self.rng.below(MASTERS as u64) as usize;
        let nodes = [
            (self.agents[0].node, true),
            (self.masters[master].node, false),
        ];
        self.crash(Host(MASTERS), Death::Machine, Loss::UnderWay);
        let end = self.queue.now() + 30 * SECOND;
        while self.newest.1.records.version::<Eviction>().0 == 0 && self.watch.violation().is_none()
        {
            assert!(self.queue.now() < end, "the evictions are not recorded");
            let mut writes = Transaction::new(&self.newest.1.records);
            for (node, is_revoked) in nodes {
                writes.put(&node.to_string(), &Eviction { is_revoked });
            }
            self.ask_leader(Request::ChangeRecords(writes));
            let pause = between(&mut self.rng, SECOND / 20, SECOND);
            self.run_until(self.queue.now() + pause);
        }
        if let Some(host) = self.leader() {
            self.crash(host, Death::Process, Loss::UnderWay);
            self.queue
                .push(self.queue.now() + SECOND, Event::Start { host });
        }
        self.expect_within(60 * SECOND, |world| {
            let state = &world.newest.1;
            let mut all = Nodes.evictions(&state.records).into_iter();
            let open =
                all.find(|it| it.1 == Stage::Leaving || state.offers.agent_of(it.0).is_some())?;
            Some(format!("an eviction does not end: {open:?}"))
        });
    }
}
