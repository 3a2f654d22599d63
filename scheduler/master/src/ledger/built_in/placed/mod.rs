//! The command that offers agents to a built-in framework and accepts the offers, in one commit.
//!
//! The leader builds the tasks, so their construction can change without a format level. Apply runs the checks of any
//! offer and any accept, and produces the same events.

mod wire;

use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{Filters, Launch};
use shoal_api::notice::Notice;
use shoal_api::operation::{Change, Operation, Step};
use shoal_api::{AgentId, FrameworkId, OfferId, StreamId};
use shoal_ledger::ModuleNumber;
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Effect, OffersCommand, Refusal};

use super::is_built_in;
use crate::ledger::apply::Applier;
use crate::ledger::state::Outcome;

/// The module number of [`Placed`]. The module has no tables.
pub(crate) const PLACED_MODULE: ModuleNumber = ModuleNumber(12);

/// Tasks of built-in frameworks on several agents. Each agent's tasks are launched or refused on their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placed(pub Vec<(NewOffer, Accept)>);

/// What a built-in framework does with one offer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accept {
    /// The rows that get the tasks; see [`crate::state::claim_of`]. The accept is refused if one of them does not wait.
    pub claim: Bytes,
    /// Reservations and volumes, which precede the launches.
    pub changes: Vec<Change>,
    pub launches: Vec<Launch>,
}

impl Accept {
    /// The call that accepts an offer of the ledger. The rest of the offer is free at once.
    pub(crate) fn call(
        self,
        framework: FrameworkId,
        stream: StreamId,
        offer: OfferId,
    ) -> OffersCommand {
        let (offers, claim) = (vec![Ok(offer)], Some(self.claim));
        let filters = Filters {
            refuse: Duration::ZERO,
        };
        if self.changes.is_empty() {
            return OffersCommand::Accepted {
                framework,
                stream,
                offers,
                launches: self.launches,
                filters,
                claim,
            };
        }
        let changes = self.changes.into_iter().map(|change| {
            Step::Operation(Operation {
                id: None,
                change: Ok(change),
                allocated: None,
            })
        });
        let launches = self.launches.into_iter();
        let launches = launches.map(|launch| Step::Launch(Box::new(launch)));
        OffersCommand::Operated {
            framework,
            stream,
            offers,
            steps: changes.chain(launches).collect(),
            filters,
            claim,
        }
    }
}

impl Applier<'_> {
    /// An offer that no longer fits its agent or its role's quota is not made, and its rows keep waiting.
    pub(crate) fn apply_placed(&mut self, placed: Placed) -> Outcome {
        let (offers, accepts): (Vec<NewOffer>, Vec<Accept>) = placed.0.into_iter().unzip();
        let agents: Vec<AgentId> = offers.iter().map(|offer| offer.agent).collect();
        let mut accepts = std::collections::BTreeMap::from_iter(agents.iter().zip(accepts));
        if accepts.len() < offers.len() || !offers.iter().all(|it| is_built_in(&it.framework)) {
            return Outcome::Offers(Err(Refusal::Malformed));
        }
        let from = self.applied.effects.len();
        let outcome = self.offers(OffersCommand::OffersMade { offers });
        let mut calls = Vec::with_capacity(accepts.len());
        for effect in &self.applied.effects[from..] {
            if let Effect::Notice { stream, notice, .. } = effect
                && let Notice::Offers(made) = &**notice
            {
                calls.extend(made.iter().filter_map(|it| {
                    let (offer, accept) = (&it.offer, accepts.remove(&it.offer.agent)?);
                    Some(accept.call(offer.framework.clone(), *stream, offer.id))
                }));
            }
        }
        for call in calls {
            self.apply_offers_command(call);
        }
        Outcome::Offers(outcome)
    }
}
