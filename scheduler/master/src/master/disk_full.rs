//! Sheds load while a disk is full.
//!
//! A master that cannot append to its log applies nothing, so its agents and frameworks would miss what other masters
//! commit.

use std::sync::Arc;

use shoal_offers::DisconnectCause;

use super::Master;
use crate::input::Output;
use crate::ledger::refusal::Refused;

impl Master {
    /// Whether the disk is full and other voters can take this master's clients.
    pub(crate) fn stands_aside(&self) -> bool {
        self.disk_full && self.status.membership.voters.len() > 1
    }

    /// Why a request must be refused at once, if this master's disk is full or full disks cost the quorum its
    /// majority.
    pub(crate) fn disk_refusal(&self) -> Option<Refused> {
        match self.disk_full {
            true => Some(Refused::NoRoom),
            false => self.full_disks.clone().map(Refused::QuorumDiskFull),
        }
    }

    /// Whether this master is the only voter and cannot write. Its state is then current without a read index.
    pub(crate) fn is_read_only(&self) -> bool {
        self.disk_full && self.status.membership.voters == [self.config.raft] && self.is_known()
    }

    /// Checks by gossip whether full disks on other masters block the quorum.
    pub(crate) fn watch_disks(&mut self) {
        let voters = &self.status.membership.voters;
        self.full_disks = self.members.blocking_disks(voters, self.config.raft);
        if let Some(masters) = self.full_disks.clone() {
            self.refuse_waiting(masters);
        }
    }

    /// Answers the requests that would otherwise wait for a full disk until they time out.
    fn refuse_waiting(&mut self, masters: Arc<str>) {
        let refused = Refused::StalledByFullDisk(masters);
        for outstanding in self.proposals.take_asked() {
            self.refuse(outstanding.waiter, refused.clone());
        }
        self.retry_reads();
    }

    /// Disconnects agents and frameworks, so that they fail over as if this master had died.
    pub(crate) fn step_aside(&mut self) {
        self.disk_full = true;
        self.refuse_waiting(Arc::from(format!("master {}", self.config.name)));
        if !self.stands_aside() {
            return;
        }
        for conn in self.sessions.conns() {
            self.drop_session(conn);
        }
        self.drop_streams();
    }

    /// Closes all streams. Their frameworks get the same time to resubscribe as after a master's failure.
    pub(crate) fn drop_streams(&mut self) {
        for conn in self.streams.conns() {
            let Some(held) = self.streams.remove(conn) else {
                continue;
            };
            self.outputs.push_back(Output::CloseStream(conn));
            self.disconnect(held.framework, held.stream, DisconnectCause::HolderDied);
        }
    }
}
