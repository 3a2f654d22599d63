//! The final phase, after convergence. One agent dies, and its failure must be detected in time.
//! Then every framework is torn down, and must be served again under a new id.

use std::time::Duration;

use shoal_api::Instant;
use shoal_api::member::MemberStatus;
use shoal_offers::Presence;

use super::{AGENTS, ASK, Cluster, MASTERS, NODES};
use crate::disk::Loss;
use crate::invariants::Fact;
use crate::network::{Death, Host};

/// The deadline for a dead agent to be failed for all members and unreachable in the ledger. Gossip
/// takes at most 10 s, and the lease another 6 s.
const MISSED: Duration = Duration::from_secs(40);
/// The deadline for every framework to run another task.
const SERVED: Duration = Duration::from_secs(150);

impl Cluster {
    pub(super) fn encore(&mut self) {
        let lost = Host(MASTERS + self.crash_rng.below(AGENTS as u64) as usize);
        self.crash(lost, Death::Machine, Loss::UnderWay);
        let end = self.queue.now() + MISSED;
        self.run_until(end);
        if let Some(what) = self.unnoticed(lost) {
            self.tell(&Fact::Unnoticed(what));
        }
        self.start(lost);
        for framework in &mut self.frameworks {
            framework.play_again(self.queue.now());
        }
        let end = self.queue.now() + SERVED;
        if let Some(what) = self.settle(end) {
            self.tell(&Fact::Unsettled(format!("in the encore: {what}")));
        }
    }

    /// Runs until the cluster has converged, or until `end`. Returns what has not converged.
    pub(super) fn settle(&mut self, end: Instant) -> Option<String> {
        self.settle_by(end, Cluster::unsettled)
    }

    /// Like `settle`, with a custom convergence check.
    pub(super) fn settle_by(
        &mut self,
        end: Instant,
        unsettled: fn(&Cluster) -> Option<String>,
    ) -> Option<String> {
        while self.watch.violation().is_none() && self.queue.now() < end {
            let next = self.queue.now() + ASK;
            self.run_until(next);
            unsettled(self)?;
        }
        unsettled(self)
    }

    /// Describes an observer that has not detected a node's death.
    fn unnoticed(&self, lost: Host) -> Option<String> {
        let (_, node) = self.identity(lost);
        for host in (0..NODES).map(Host).filter(|host| *host != lost) {
            let status = self.status_at(host, node);
            if status != Some(MemberStatus::Failed) {
                let (host, lost) = (host.0, lost.0);
                return Some(format!("host {host} takes dead host {lost} for {status:?}"));
            }
        }
        let mut rows = self.newest.1.offers.agents();
        let row = rows.find(|(_, row)| row.info.node == node);
        let presence = row.map(|(_, row)| row.presence);
        match presence {
            Some(Presence::Unreachable { .. }) => None,
            Some(
                Presence::Connected { .. }
                | Presence::Full { .. }
                | Presence::ReadOnly { .. }
                | Presence::ShuttingDown { .. }
                | Presence::Disconnected { .. },
            )
            | None => Some(format!("the agent on dead host {} is {presence:?}", lost.0)),
        }
    }
}
