//! Sends the ledger's pending trash moves to agents, and commits their confirmations.
//!
//! An agent of release 0.1 has no trash. Its moves stay pending, and its data stays in place, until it is upgraded.
//! The same holds for diverged data on an agent before 0.4, whose trash would let it expire.

use shoal_api::AgentId;
use shoal_api::session::MasterMessage;
use shoal_api::trash::{OwnedVolume, VolumeKey};
use shoal_builtin::ServicesCommand;

use super::connections::Phase;
use crate::input::Conn;
use crate::ledger::state::LedgerCommand;
use crate::master::Master;

impl Master {
    /// Sends one move, if this master commands the agent and the agent has a trash.
    pub(crate) fn trash_volume(&mut self, agent: AgentId, volume: OwnedVolume) {
        let Some(epoch) = self.commanded(agent) else {
            return;
        };
        let (fence, volume) = (self.fence(epoch), Box::new(volume));
        let moves = &self.state.services.volumes.trash;
        let message = match moves.is_diverged(agent, &volume.terms) {
            true => MasterMessage::TrashDiverged { fence, volume },
            false => MasterMessage::TrashVolume { fence, volume },
        };
        if let Some((conn, _)) = self.sessions.of(agent, epoch)
            && self.protocols.allows(conn, message.protocol())
        {
            self.tell_agent(conn, message);
        }
    }

    /// Sends every move that the agent on this connection has not confirmed.
    pub(crate) fn resend_trash_moves(&mut self, conn: Conn) {
        let phase = self.sessions.get(conn).map(|session| session.phase);
        let Some(Phase::Open { agent, .. }) = phase else {
            return;
        };
        let pending: Vec<OwnedVolume> = self.state.services.volumes.trash.pending(agent).collect();
        for volume in pending {
            self.trash_volume(agent, volume);
        }
    }

    pub(crate) fn volume_trashed(&mut self, agent: AgentId, volume: VolumeKey) {
        let moves = &self.state.services.volumes.trash;
        if moves.pending_for(agent, volume.clone()).is_some() {
            let command = ServicesCommand::VolumeTrashed { agent, volume };
            self.submit_repeated(LedgerCommand::Services(command));
        }
    }
}
