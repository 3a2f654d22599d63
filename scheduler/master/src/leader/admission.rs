//! The way into the log: checks each command, queues it, and proposes the queue to Raft.

use shoal_api::FormatLevel;
use shoal_offers::OffersCommand;
use shoal_offers::allocator::NewOffer;
use shoal_quorum::Input as RaftInput;

use super::Leader;
use crate::ledger::state::{LedgerCommand, State};
use crate::peer::Forwarded;
use crate::replication::Replica;
use crate::replication::declines::{repeatable_offer, roles_wanting_offers};
use crate::replication::proposals::Decision;
use crate::replication::upgrade::may_raise;

/// The leader's verdict on a command that is to be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Propose it, with this level in its header.
    Propose(FormatLevel),
    /// Drop it; its sender retries. A new leader may not have applied the latest level yet.
    Defer,
    /// Refuse it: no master could apply it.
    Undecodable,
}

/// The most queued declines that the leader examines for offers to repeat. Ours: some frameworks decline one by one,
/// but more than this is not an idle cluster.
const REPEATED: usize = 64;

impl Leader {
    /// Proposes the queued commands as Raft entries.
    pub(crate) fn propose(&mut self, replica: &mut Replica) {
        let time = self.ledger_time(replica.now);
        while let Some(data) = self.queue.next_entry(replica.now, time, replica.wall) {
            replica.stats.proposed += 1;
            replica.step_raft(RaftInput::Propose { data });
        }
    }

    /// In an idle cluster with one interested framework, repeats unfiltered offers in the entry that declines them.
    pub(crate) fn offer_again(&self, replica: &mut Replica) {
        let Some(offers) = self.repeated(&replica.state) else {
            return;
        };
        replica.stats.offers += offers.len() as u64;
        let command = LedgerCommand::Offers(OffersCommand::OffersMade { offers });
        replica.decide(command, Decision::Other);
    }

    /// The offers to repeat, if the queue holds nothing but their declines.
    fn repeated(&self, state: &State) -> Option<Vec<NewOffer>> {
        let waiting = self.queue.peek_if_idle(REPEATED)?;
        let mut offers = Vec::new();
        for forwarded in waiting {
            if !OffersCommand::is_decline(&forwarded.body) {
                return None;
            }
            let command = LedgerCommand::decode(forwarded.module, &forwarded.body)?;
            let LedgerCommand::Offers(OffersCommand::Declined {
                framework,
                stream,
                offers: declined,
                filters,
            }) = command
            else {
                return None;
            };
            let row = state.offers.check_stream(&framework, stream).ok()?;
            if !filters.refuse.is_zero() || !row.wants_offers() {
                return None;
            }
            for id in declined {
                offers.push(repeatable_offer(state, &framework, id)?);
            }
        }
        (!offers.is_empty() && roles_wanting_offers(state) == 1).then_some(offers)
    }

    /// Decodes a command and decides whether it may enter the log.
    pub(crate) fn validate(&mut self, replica: &mut Replica, forwarded: &Forwarded) -> Verdict {
        let Some(command) = LedgerCommand::decode(forwarded.module, &forwarded.body) else {
            replica.stats.undecodable_refused += 1;
            return Verdict::Undecodable;
        };
        let (level, required) = (replica.state.level(), command.required_level());
        if required <= level {
            return Verdict::Propose(level);
        }
        // Checked here as well as on request: a command is resent after a change of leader.
        let raises = matches!(command, LedgerCommand::LevelRaised(_))
            && match replica.state.charter.identity() {
                Some(_) => may_raise(replica).is_ok(),
                None => self.bootstrap_level(replica) == Some(required),
            };
        if !raises {
            return Verdict::Defer;
        }
        self.proposed_level = required;
        Verdict::Propose(required)
    }
}
