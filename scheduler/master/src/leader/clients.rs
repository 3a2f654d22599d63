//! Returns outcomes to clients that forward commands but have no replica, such as the benchmark.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_api::{RaftId, RequestId};
use shoal_ledger::Sorted;

use crate::limits::OUTSTANDING;
use crate::peer::LedgerMessage;
use crate::replication::Replica;

/// Pending requests and unsent outcomes. A new leader starts with none.
///
/// # Invariants
/// - at most [`OUTSTANDING`] requests are tracked. A client retries an evicted one.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    pending: Sorted<RequestId, RaftId>,
    answers: BTreeMap<RaftId, Vec<(RequestId, Bytes)>>,
}

impl Clients {
    pub(crate) fn track(&mut self, request: RequestId, client: RaftId) {
        if self.pending.len() >= OUTSTANDING
            && let Some((&first, _)) = self.pending.first()
        {
            self.pending.remove(&first);
        }
        self.pending.insert(request, client);
        debug_assert!(self.pending.len() <= OUTSTANDING);
    }

    /// Queues an encoded outcome, if a client waits for it.
    pub(crate) fn applied(&mut self, request: RequestId, outcome: &Bytes) {
        if let Some(client) = self.pending.remove(&request) {
            let answers = self.answers.entry(client).or_default();
            answers.push((request, outcome.clone()));
        }
    }

    /// Sends each client its outcomes in one message.
    pub(crate) fn send_outcomes(&mut self, replica: &mut Replica) {
        for (to, outcomes) in std::mem::take(&mut self.answers) {
            replica.send(to, LedgerMessage::Applied { outcomes });
        }
    }
}
