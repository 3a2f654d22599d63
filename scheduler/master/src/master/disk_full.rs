//! Sheds load while a disk is full.
//!
//! A master that cannot append to its log applies nothing, so its agents and frameworks would miss what other masters
//! commit.

use std::sync::Arc;

use super::Master;
use crate::ledger::refusal::Refused;

impl Master {
    /// Answers the requests that would otherwise wait for a full disk until they time out.
    pub(super) fn refuse_waiting(&mut self, masters: Arc<str>) {
        let refused = Refused::StalledByFullDisk(masters);
        for outstanding in self.replica.proposals.take_requests() {
            self.refuse(outstanding.waiter, refused.clone());
        }
        self.retry_reads();
    }

    /// Refuses the pending requests. If the cluster has several voters, it also disconnects agents and frameworks, so
    /// that they fail over as if this master had died.
    pub(super) fn on_disk_full(&mut self) {
        self.replica.disk_full = true;
        self.refuse_waiting(Arc::from(format!("master {}", self.replica.config.name)));
        if !self.replica.sheds_clients() {
            return;
        }
        self.sessions.drop_sessions(&mut self.replica);
        self.frameworks.drop_streams(&mut self.replica);
    }
}
