//! Inverse offers ask a framework to vacate an agent before maintenance. Responses are only shown to operators.
//!
//! Unlike in Mesos, inverse offers and responses are replicated, so a new leader neither repeats nor forgets them.

use std::collections::BTreeSet;

use shoal_api::maintenance::InverseOffer;
use shoal_api::notice::Notice;
use shoal_api::{AgentId, FrameworkId, Instant, OfferId};

use crate::limits;
use crate::model::{Context, Effect, MachineMode, Outcome};
use crate::state::Offers;
use crate::state::inverse_offers::InverseKey;

impl Offers {
    /// The inverse offers that are due: one for each framework with tasks or offers on an agent of a draining machine,
    /// unless one is outstanding or filtered.
    pub fn due_inverse_offers(&self, now: Instant) -> Vec<(AgentId, FrameworkId)> {
        let mut all = Vec::new();
        let rows = self.machines.iter();
        for (machine, _) in rows.filter(|(_, row)| row.mode == MachineMode::Draining) {
            for agent in self.agents_at(machine) {
                let tasks = self.tasks.live_on(agent);
                let tasks = tasks.map(|task| &task.key.framework);
                let offers = self.offers_on(agent).map(|row| &row.offer.framework);
                let users: BTreeSet<&FrameworkId> = tasks.chain(offers).collect();
                let keys = users
                    .into_iter()
                    .map(|framework| (agent, framework.clone()));
                all.extend(keys.filter(|key| self.can_inverse_offer(key, now)));
            }
        }
        all
    }

    fn can_inverse_offer(&self, key: &InverseKey, now: Instant) -> bool {
        let agent = self.agents.get(&key.0);
        let framework = self.frameworks.get(&key.1);
        agent.is_some_and(|row| row.is_connected())
            && framework.is_some_and(|row| row.stream().is_some())
            && self.unavailability(key.0).is_some()
            && self.inverse.is_due(key, now)
    }

    /// Makes the planned inverse offers that are still valid.
    pub(crate) fn make_inverse_offers(
        &mut self,
        context: &Context<'_>,
        to: Vec<InverseKey>,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let planned = to.len();
        let mut batches: Vec<(FrameworkId, Vec<InverseOffer>)> = Vec::new();
        let mut made = 0;
        for key in to.into_iter().take(limits::OFFERS_PER_COMMAND) {
            if !self.can_inverse_offer(&key, context.now()) {
                continue;
            }
            let id = OfferId {
                origin: context.origin,
                number: self.counters.take(1, |next| &mut next.offer),
            };
            let (agent, framework) = key.clone();
            let row = self.agent(agent).expect("the agent is connected");
            let offer = InverseOffer {
                id,
                framework: framework.clone(),
                agent,
                http: row.info.http.clone(),
                unavailability: self
                    .unavailability(agent)
                    .expect("the inverse offer was validated"),
            };
            self.inverse.insert(key, id, context.now());
            made += 1;
            match batches.iter_mut().find(|(to, _)| *to == framework) {
                Some((_, batch)) => batch.push(offer),
                None => batches.push((framework, vec![offer])),
            }
        }
        for (framework, batch) in batches {
            self.frameworks
                .notify(&framework, effects, |_| Notice::InverseOffers(batch));
        }
        Outcome::OffersMade {
            made,
            skipped: (planned - made as usize) as u32,
        }
    }
}
