//! Relays tunnel requests and framework messages to an agent, through the master that holds its session.
//!
//! Delivery is best effort. A requester retries a tunnel, and a message to an executor can be lost, as in Mesos.

use shoal_api::AgentId;
use shoal_api::session::{MasterMessage, Tunnel};

use crate::input::Output;
use crate::master::Master;
use crate::peer::{LedgerMessage, PeerMessage};

impl Master {
    /// Has an agent open a connection, if it has a session anywhere.
    pub(crate) fn open_tunnel(&mut self, agent: AgentId, tunnel: Tunnel) {
        if self.open_tunnel_here(agent, tunnel.clone()) {
            return;
        }
        let holder = self.state.session_holder(agent);
        if let Some(holder) = holder.filter(|it| it.node != self.config.node) {
            let to = holder.raft;
            let message = PeerMessage::Ledger(LedgerMessage::OpenTunnel { agent, tunnel });
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// The same for a session on this master. Returns false if there is none.
    pub(crate) fn open_tunnel_here(&mut self, agent: AgentId, tunnel: Tunnel) -> bool {
        let Some(conn) = self.sessions.conn_of(agent) else {
            return false;
        };
        self.tell_agent(conn, MasterMessage::OpenTunnel(tunnel));
        true
    }
}
