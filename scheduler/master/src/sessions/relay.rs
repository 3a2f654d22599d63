//! Relays probes, tunnel requests and framework messages to an agent, through the master that holds its session.
//!
//! Delivery is best effort. A requester retries a probe or a tunnel, and a message to an executor can be lost, as in Mesos.

use shoal_api::executor::Words;
use shoal_api::session::{MasterMessage, Tunnel};
use shoal_api::{AgentId, RaftId};

use super::SessionManager;
use crate::input::Conn;
use crate::peer::{LedgerMessage, Via};
use crate::replication::Replica;

impl SessionManager {
    /// Pings an agent for the leader, if it has a session on any master.
    pub(crate) fn probe(&mut self, replica: &mut Replica, leader: RaftId, agent: AgentId) {
        if let Some(conn) = self.connections.conn_of(agent)
            && let Some(session) = self.connections.get_mut(conn)
        {
            session.prober = Some(leader);
            return replica.send_agent(conn, MasterMessage::Ping);
        }
        let holder = replica.state.session_holder(agent).map(|it| it.raft);
        if let Some(holder) = holder.filter(|it| leader == replica.config.raft && *it != leader) {
            replica.send(holder, LedgerMessage::Probe { agent });
        }
    }

    /// The leader whose probe a pong on this connection answers.
    pub(crate) fn take_prober(&mut self, conn: Conn) -> Option<RaftId> {
        self.connections.get_mut(conn)?.prober.take()
    }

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
