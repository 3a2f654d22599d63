//! Relays the messages of executors to their frameworks. As in Mesos, a message is lost if the session or the stream
//! closes.

use shoal_api::AgentId;
use shoal_api::executor::Words;
use shoal_api::notice::Notice;

use super::Frameworks;
use crate::peer::{LedgerMessage, Via};
use crate::replication::Replica;

impl Frameworks {
    /// Delivers or relays an executor's message to its framework.
    pub(crate) fn relay(&mut self, replica: &mut Replica, via: Via, agent: AgentId, words: Words) {
        let row = replica.state.offers.framework(&words.framework);
        let Some((stream, holder)) = row.and_then(|row| row.stream()) else {
            return;
        };
        if holder == replica.config.node {
            let framework = words.framework.clone();
            self.notify(replica, &framework, stream, Notice::Words { agent, words });
            return;
        }
        let holder = replica.state.charter.master_on(holder);
        if let Some(to) = holder.map(|info| info.raft).filter(|_| via == Via::Here) {
            replica.send(to, LedgerMessage::ToFramework { agent, words });
        }
    }
}
