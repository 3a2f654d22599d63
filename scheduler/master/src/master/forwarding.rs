//! Forwards pending commands to the leader, and receives those of other masters.

use bytes::Bytes;
use shoal_api::{NodeId, RaftId};
use shoal_ledger::Entry;
use shoal_offers::Refusal;

use super::Master;
use crate::leader::admission::Verdict;
use crate::leader::queue::batch_len;
use crate::ledger::refusal::Refused;
use crate::ledger::state::Outcome;
use crate::limits::{COMMANDS_PER_FORWARD, ENTRY_BYTES};
use crate::peer::{Forwarded, LedgerMessage};

impl Master {
    /// Sends the unsent commands to the leader, which may be this master.
    pub(super) fn send_proposals(&mut self) {
        if !self.replica.proposals.has_unsent() {
            return;
        }
        let Some(leader) = self.replica.status.leader else {
            return;
        };
        let lowest = self.replica.proposals.lowest();
        let mut commands = self.replica.proposals.take_unsent(self.replica.now);
        if leader == self.replica.config.raft {
            for forwarded in commands {
                self.enqueue(leader, forwarded, lowest);
            }
            return;
        }
        while !commands.is_empty() {
            let lengths = commands.iter().map(|forwarded| forwarded.body.len());
            let rest = commands.split_off(batch_len(lengths, COMMANDS_PER_FORWARD, ENTRY_BYTES));
            self.replica
                .send(leader, LedgerMessage::Forward { lowest, commands });
            commands = rest;
        }
    }

    /// Commands of another master, or of the bench.
    pub(super) fn on_forward(
        &mut self,
        from: RaftId,
        node: NodeId,
        lowest: u64,
        commands: Vec<Forwarded>,
    ) {
        let applies = self.replica.state.charter.master(from).is_some();
        for forwarded in commands {
            let request = forwarded.request;
            if request.node != node || request.counter == 0 {
                self.replica.stats.bad_messages += 1;
                continue;
            }
            let known = match applies {
                true => None,
                false => self.replica.state.encoded_outcome_of(&request),
            };
            let Some(leader) = &mut self.leader else {
                continue;
            };
            if !applies {
                leader.clients.track(request, from);
            }
            if let Some(outcome) = known {
                leader.clients.applied(request, outcome);
                continue;
            }
            self.enqueue(from, forwarded, lowest);
        }
    }

    /// As leader: queues a command if every master can apply it. This is the only way into the log.
    fn enqueue(&mut self, from: RaftId, forwarded: Forwarded, lowest: u64) {
        let request = forwarded.request;
        let Some(leader) = &mut self.leader else {
            return;
        };
        match leader.validate(&mut self.replica, &forwarded) {
            Verdict::Propose(level) => leader.queue.push(forwarded, lowest, level),
            Verdict::Defer => {}
            Verdict::Undecodable if from == self.replica.config.raft => {
                if let Some(outstanding) = self.replica.proposals.settle(request) {
                    self.settle(request, outstanding.waiter, Outcome::Malformed);
                }
            }
            Verdict::Undecodable => {
                let refused = Refused::Offers(Refusal::Malformed);
                self.replica
                    .send(from, LedgerMessage::Refused { request, refused });
            }
        }
    }

    /// Handles a proposal that Raft has dropped.
    pub(super) fn entry_dropped(&mut self, data: &Bytes) {
        if let (Some(leader), Ok(entry)) = (&mut self.leader, Entry::decode(data)) {
            leader.queue.entry_dropped(&entry);
        }
    }
}
