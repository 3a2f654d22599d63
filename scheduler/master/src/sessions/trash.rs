//! Sends the ledger's pending trash moves to agents, and commits their confirmations.
//!
//! An agent of release 0.1 has no trash. Its moves stay pending, and its data stays in place, until it is upgraded.
//! The same holds for diverged data on an agent before 0.4, whose trash would let it expire.

use std::sync::Arc;

use shoal_api::session::MasterMessage;
use shoal_api::trash::{OwnedVolume, VolumeKey};
use shoal_api::{AgentId, Terms};
use shoal_builtin::ServicesCommand;

use super::connections::Phase;
use super::{SessionManager, current_fence, session_epoch};
use crate::input::Conn;
use crate::ledger::state::LedgerCommand;
use crate::replication::Replica;

impl SessionManager {
    /// Sends one move, if this master commands the agent and the agent has a trash.
    fn trash_volume(&mut self, replica: &mut Replica, agent: AgentId, volume: OwnedVolume) {
        let Some(epoch) = session_epoch(replica, agent) else {
            return;
        };
        let (fence, volume) = (current_fence(replica, epoch), Box::new(volume));
        let moves = &replica.state.services.volumes.trash;
        let message = match moves.is_diverged(agent, &volume.terms) {
            true => MasterMessage::TrashDiverged { fence, volume },
            false => MasterMessage::TrashVolume { fence, volume },
        };
        if let Some((conn, _)) = self.connections.of(agent, epoch)
            && self.protocols.allows(conn, message.protocol())
        {
            replica.send_agent(conn, message);
        }
    }

    /// Sends every move that the agent on this connection has not confirmed.
    pub(super) fn resend_trash_moves(&mut self, replica: &mut Replica, conn: Conn) {
        let phase = self.connections.get(conn).map(|session| session.phase);
        let Some(Phase::Open { agent, .. }) = phase else {
            return;
        };
        let trash = &replica.state.services.volumes.trash;
        for volume in Vec::from_iter(trash.pending(agent)) {
            self.trash_volume(replica, agent, volume);
        }
    }

    /// Asks the agent to delete a destroyed volume. If the session breaks first, the data stays on disk, but no later
    /// volume exposes it. The volume of a removed service moves to the trash.
    pub(crate) fn remove_volume(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        terms: Arc<Terms>,
    ) {
        let moves = &replica.state.services.volumes.trash;
        let key = terms.volume().map(VolumeKey::of);
        if let Some(volume) = key.and_then(|key| moves.pending_for(agent, key)) {
            return self.trash_volume(replica, agent, volume);
        }
        let Some(epoch) = session_epoch(replica, agent) else {
            return;
        };
        let fence = current_fence(replica, epoch);
        if let Some((conn, _)) = self.connections.of(agent, epoch) {
            replica.send_agent(conn, MasterMessage::RemoveVolume { fence, terms });
        }
    }
}

pub(crate) fn volume_trashed(replica: &mut Replica, agent: AgentId, volume: VolumeKey) {
    let moves = &replica.state.services.volumes.trash;
    if moves.pending_for(agent, volume.clone()).is_some() {
        let command = ServicesCommand::VolumeTrashed { agent, volume };
        replica.submit_repeated(LedgerCommand::Services(command));
    }
}

/// Commits the report of a written provisional copy, which its agent repeats.
pub(crate) fn volume_written(replica: &mut Replica, agent: AgentId, volume: OwnedVolume) {
    if replica.state.is_undecided(agent, &volume) {
        let command = ServicesCommand::VolumeWritten { agent, volume };
        replica.submit_repeated(LedgerCommand::Services(command));
    }
}
