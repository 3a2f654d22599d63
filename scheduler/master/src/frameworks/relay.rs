//! Relays the messages of executors to their frameworks. As in Mesos, a message is lost if the session or the stream
//! closes.

use shoal_api::AgentId;
use shoal_api::executor::Words;
use shoal_api::notice::Notice;
use shoal_api::session::MasterMessage;

use crate::input::Output;
use crate::master::Master;
use crate::peer::{LedgerMessage, PeerMessage, Via};

impl Master {
    /// Delivers or relays a framework's message to an executor.
    pub(crate) fn say_to_executor(&mut self, via: Via, agent: AgentId, words: Words) {
        if let Some(conn) = self.sessions.conn_of(agent) {
            self.tell_agent(conn, MasterMessage::Words(words));
            return;
        }
        let to = self.state.session_holder(agent);
        if let Some(to) = to.map(|info| info.raft).filter(|_| via == Via::Here) {
            let message = PeerMessage::Ledger(LedgerMessage::ToExecutor { agent, words });
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Delivers or relays an executor's message to its framework.
    pub(crate) fn say_to_framework(&mut self, via: Via, agent: AgentId, words: Words) {
        let row = self.state.offers.framework(&words.framework);
        let Some((stream, holder)) = row.and_then(|row| row.stream()) else {
            return;
        };
        if holder == self.config.node {
            let framework = words.framework.clone();
            self.notify(&framework, stream, Notice::Words { agent, words });
            return;
        }
        let to = self.state.charter.master_on(holder).map(|info| info.raft);
        if let Some(to) = to.filter(|_| via == Via::Here) {
            let message = PeerMessage::Ledger(LedgerMessage::ToFramework { agent, words });
            self.outputs.push_back(Output::Send { to, message });
        }
    }
}
