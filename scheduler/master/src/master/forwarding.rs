//! Forwards pending commands to the leader, and receives those of other masters.

use bytes::Bytes;
use shoal_api::{NodeId, RaftId};
use shoal_ledger::Entry;
use shoal_offers::Refusal;

use super::Master;
use crate::input::Output;
use crate::leader::queue::together;
use crate::ledger::refusal::Refused;
use crate::ledger::state::Outcome;
use crate::limits::{COMMANDS_PER_FORWARD, ENTRY_BYTES};
use crate::peer::{Forwarded, LedgerMessage, PeerMessage};
use crate::replication::upgrade::Verdict;

impl Master {
    /// Sends the unsent commands to the leader, which may be this master.
    pub(crate) fn send_proposals(&mut self) {
        if !self.proposals.has_unsent() {
            return;
        }
        let Some(leader) = self.status.leader else {
            return;
        };
        let lowest = self.proposals.lowest();
        let mut commands = self.proposals.take_unsent(self.now);
        if leader == self.config.raft {
            for forwarded in commands {
                self.enqueue(leader, forwarded, lowest);
            }
            return;
        }
        while !commands.is_empty() {
            let lengths = commands.iter().map(|forwarded| forwarded.body.len());
            let rest = commands.split_off(together(lengths, COMMANDS_PER_FORWARD, ENTRY_BYTES));
            let message = PeerMessage::Ledger(LedgerMessage::Forward { lowest, commands });
            self.outputs.push_back(Output::Send {
                to: leader,
                message,
            });
            commands = rest;
        }
    }

    /// Commands of another master, or of the bench.
    pub(crate) fn take_forward(
        &mut self,
        from: RaftId,
        node: NodeId,
        lowest: u64,
        commands: Vec<Forwarded>,
    ) {
        let applies = self.state.charter.master(from).is_some();
        for forwarded in commands {
            let request = forwarded.request;
            if request.node != node || request.counter == 0 {
                self.stats.bad_messages += 1;
                continue;
            }
            let known = match applies {
                true => None,
                false => self.state.encoded_outcome_of(&request),
            };
            let Some(lead) = &mut self.lead else { continue };
            if !applies {
                lead.guests.asks(request, from);
            }
            if let Some(outcome) = known {
                lead.guests.applied(request, outcome);
                continue;
            }
            self.enqueue(from, forwarded, lowest);
        }
    }

    /// As leader: queues a command if every master can apply it. This is the only way into the log.
    fn enqueue(&mut self, from: RaftId, forwarded: Forwarded, lowest: u64) {
        let request = forwarded.request;
        match self.vet(&forwarded) {
            Verdict::Propose(level) => {
                if let Some(lead) = &mut self.lead {
                    lead.queue.push(forwarded, lowest, level);
                }
            }
            Verdict::Defer => {}
            Verdict::Undecodable if from == self.config.raft => {
                if let Some(outstanding) = self.proposals.settle(request) {
                    self.settle(request, outstanding, Outcome::Malformed);
                }
            }
            Verdict::Undecodable => {
                let refused = Refused::Offers(Refusal::Malformed);
                let message = PeerMessage::Ledger(LedgerMessage::Refused { request, refused });
                self.outputs.push_back(Output::Send { to: from, message });
            }
        }
    }

    /// Proposes the queued commands as Raft entries.
    pub(crate) fn propose(&mut self) {
        loop {
            let Some(lead) = &mut self.lead else { return };
            let time = lead.ledger_time(self.now);
            let Some(data) = lead.queue.next_entry(self.now, time, self.wall) else {
                return;
            };
            self.stats.proposed += 1;
            self.quorum
                .step(self.now, shoal_quorum::Input::Propose { data });
        }
    }

    /// Handles a proposal that Raft has dropped.
    pub(crate) fn entry_dropped(&mut self, data: &Bytes) {
        if let (Some(lead), Ok(entry)) = (&mut self.lead, Entry::decode(data)) {
            lead.queue.entry_dropped(&entry);
        }
    }
}
