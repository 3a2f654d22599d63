//! Backups of the ledger, and the restore of all masters from one while the agents keep running.

use std::time::Duration;

use shoal_api::{Incarnation, Index, NodeId, RaftId, Term};
use shoal_builtin::services::FoundVolumes;
use shoal_controllers::snapshots::inventory::lacks_volumes_of;
use shoal_master::{State, incarnation};
use shoal_quorum::{EntryKind, HardState, LogEntry, Membership, Recovered, Snapshot};

use super::master::MasterNode;
use super::operator::{DESK, Order};
use super::{Cluster, Event, MASTERS, Packet};
use crate::disk::Loss;
use crate::invariants::Fact;
use crate::log::LogImage;
use crate::network::{Death, Host, between};

/// The longest time between the loss of the masters and the start of a restored one.
const OUTAGE: Duration = Duration::from_secs(6);

/// The ledger at an index.
pub(super) type Backup = (Index, State);

impl Cluster {
    /// Sends the reports that new volumes wait for after a restore. They list no volumes.
    pub(super) fn report_volumes(&mut self) {
        let state = &self.newest.1;
        let agents = state.offers.agents().map(|(agent, _)| agent);
        let due = agents.filter(|it| state.has_session(*it) && lacks_volumes_of(state, *it));
        for agent in Vec::from_iter(due) {
            let order = Order::Services(FoundVolumes::command(agent, Vec::new()));
            if let Some(leader) = self.leader() {
                self.send_datagram(DESK, leader, Packet::Order(order));
            }
        }
    }

    /// Destroys all masters and replaces them with new ones that start from the backup.
    ///
    /// `shoal restore` creates one voter, which the operator then adds others to. Here all three start as voters.
    pub(super) fn restore(&mut self, (index, state): Backup, incarnation: Incarnation) {
        let now = self.queue.now();
        for host in (0..MASTERS).map(Host) {
            self.crash(host, Death::Machine, Loss::UnderWay);
        }
        let ids: Vec<RaftId> = (0..MASTERS as u64)
            .map(|at| RaftId(incarnation.0 * 10_000 + at))
            .collect();
        let (term, next) = (Term(2), Index(index.0 + 1));
        let wall = self.hosts.calendar(Host(0), now);
        let mut membership = Membership::of(&ids);
        self.lost_masters
            .extend(self.masters.iter().map(|master| master.raft));
        membership.removed.clone_from(&self.lost_masters);
        let disk = Recovered {
            hard_state: HardState {
                term,
                vote: None,
                commit: next,
            },
            snapshot: Some(Snapshot {
                index,
                term: Term(1),
                membership,
                chunks: state.write(),
            }),
            entries: vec![LogEntry {
                index: next,
                term,
                kind: EntryKind::Data,
                data: incarnation::entry(incarnation, None, wall),
            }],
        };
        for (at, raft) in ids.into_iter().enumerate() {
            let node = NodeId(0x3000_0000_0000 + u128::from(raft.0) * 0x1_0000);
            let image = LogImage::of(disk.clone());
            self.masters[at] = MasterNode::with(node, raft, image, self.bug);
            let back = now + between(&mut self.rng, Duration::ZERO, OUTAGE);
            self.queue.push(back, Event::Start { host: Host(at) });
        }
        self.note(format_args!(
            "restore of the ledger time {}",
            state.charter.time()
        ));
        self.wiped = None;
        if self.kv.is_some() {
            // A restore ends all sessions and undoes writes, so the clients start again.
            self.add_kv_clients();
        }
        self.watch.forget_ledger();
        self.tell(&Fact::Restored(&state));
        self.newest = (index, state);
    }
}
