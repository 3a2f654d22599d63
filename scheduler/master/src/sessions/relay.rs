//! Relays tunnel requests and framework messages to an agent, through the master that holds its session.
//!
//! Delivery is best effort. A requester retries a tunnel, and a message to an executor can be lost, as in Mesos.

use shoal_api::AgentId;
use shoal_api::executor::Words;
use shoal_api::session::{MasterMessage, Tunnel};

use super::SessionManager;
use crate::peer::{LedgerMessage, Via};
use crate::replication::Replica;

impl SessionManager {
    /// Asks an agent to open a tunnel, if it has a session on any master.
    pub(crate) fn open_tunnel(
        &self,
        replica: &mut Replica,
        via: Via,
        agent: AgentId,
        tunnel: Tunnel,
    ) {
        if let Some(conn) = self.connections.conn_of(agent) {
            return replica.send_agent(conn, MasterMessage::OpenTunnel(tunnel));
        }
        let holder = replica.state.session_holder(agent);
        if let Some(holder) = holder.filter(|it| via == Via::Here && it.node != replica.config.node)
        {
            replica.send(holder.raft, LedgerMessage::OpenTunnel { agent, tunnel });
        }
    }

    /// Delivers or relays a framework's message to an executor.
    pub(crate) fn relay(&self, replica: &mut Replica, via: Via, agent: AgentId, words: Words) {
        if let Some(conn) = self.connections.conn_of(agent) {
            replica.send_agent(conn, MasterMessage::Words(words));
            return;
        }
        let to = replica.state.session_holder(agent);
        if let Some(to) = to.map(|info| info.raft).filter(|_| via == Via::Here) {
            replica.send(to, LedgerMessage::ToExecutor { agent, words });
        }
    }
}
