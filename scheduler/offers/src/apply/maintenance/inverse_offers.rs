//! Inverse offers ask a framework to vacate an agent before maintenance. Responses are only shown to operators.
//!
//! Unlike in Mesos, inverse offers and responses are replicated, so a new leader neither repeats nor forgets them.

use std::collections::BTreeSet;

use shoal_api::call::{Filters, InverseAnswer};
use shoal_api::maintenance::InverseOffer;
use shoal_api::notice::Notice;
use shoal_api::{AgentId, FrameworkId, Instant, OfferId, StreamId, Timestamp};

use crate::limits;
use crate::model::{Context, Effect, InverseRow, MachineMode, Outcome, Refusal, notices};
use crate::state::Offers;

type Key = (AgentId, FrameworkId);

impl Offers {
    /// The inverse offers that are due: one for each framework with tasks or offers on an agent of a draining machine,
    /// unless one is outstanding or filtered.
    pub fn unasked(&self, now: Instant) -> Vec<Key> {
        let mut all = Vec::new();
        let rows = self.machines.iter();
        for (machine, _) in rows.filter(|(_, row)| row.mode == MachineMode::Draining) {
            for agent in self.agents_at(machine) {
                let tasks = self.held_on(agent).filter(|task| task.row.holds());
                let tasks = tasks.map(|task| &task.key.framework);
                let offers = self.offers_on(agent).map(|row| &row.offer.framework);
                let users: BTreeSet<&FrameworkId> = tasks.chain(offers).collect();
                let keys = users
                    .into_iter()
                    .map(|framework| (agent, framework.clone()));
                all.extend(keys.filter(|key| self.may_ask(key, now)));
            }
        }
        all
    }

    fn may_ask(&self, key: &Key, now: Instant) -> bool {
        let agent = self.agents.get(&key.0);
        let framework = self.frameworks.get(&key.1);
        agent.is_some_and(|row| row.is_connected())
            && framework.is_some_and(|row| row.stream().is_some())
            && self.unavailability(key.0).is_some()
            && self
                .inverse
                .get(key)
                .is_none_or(|row| row.out.is_none() && row.until <= now)
    }

    /// Makes the planned inverse offers that are still valid.
    pub(crate) fn make_inverse_offers(
        &mut self,
        context: &Context<'_>,
        to: Vec<Key>,
        effects: &mut Vec<Effect>,
    ) -> Outcome {
        let planned = to.len();
        let mut batches: Vec<(FrameworkId, Vec<InverseOffer>)> = Vec::new();
        let mut made = 0;
        for key in to.into_iter().take(limits::OFFERS_PER_COMMAND) {
            if !self.may_ask(&key, context.now()) {
                continue;
            }
            let id = OfferId {
                origin: context.origin,
                number: self.count(|counters| &mut counters.offer),
            };
            let answer = self.inverse.get(&key).and_then(|row| row.answer);
            let (agent, framework) = key.clone();
            let offer = InverseOffer {
                id,
                framework: framework.clone(),
                agent,
                http: self
                    .agents
                    .get(&agent)
                    .expect("the inverse offer was validated")
                    .info
                    .http
                    .clone(),
                unavailability: self
                    .unavailability(agent)
                    .expect("the inverse offer was validated"),
            };
            let row = InverseRow {
                out: Some(id),
                made: context.now(),
                answer,
                until: Instant::ZERO,
            };
            self.inverse.insert(key, row);
            made += 1;
            match batches.iter_mut().find(|(to, _)| *to == framework) {
                Some((_, batch)) => batch.push(offer),
                None => batches.push((framework, vec![offer])),
            }
        }
        for (framework, batch) in batches {
            let row = self.frameworks.get(&framework);
            notices::tell(&framework, row, effects, |_| Notice::InverseOffers(batch));
        }
        Outcome::OffersMade {
            made,
            skipped: (planned - made as usize) as u32,
        }
    }

    /// A framework answers; what is not out to it is ignored.
    pub(crate) fn answer_inverse_offers(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        stream: StreamId,
        offers: &[OfferId],
        answer: InverseAnswer,
        filters: Filters,
    ) -> Result<Outcome, Refusal> {
        self.check_stream(framework, stream)?;
        let offers: BTreeSet<OfferId> = offers.iter().copied().collect();
        let is_out = |row: &InverseRow| row.out.is_some_and(|id| offers.contains(&id));
        for key in self.inverse_keys(|key, row| key.1 == *framework && is_out(row)) {
            self.inverse.update(&key, |row| {
                row.out = None;
                row.answer = Some((answer, context.wall()));
                row.until = context.now() + filters.refuse.min(limits::REFUSE_MOST);
            });
        }
        Ok(Outcome::Done)
    }

    fn inverse_keys(&self, wanted: impl Fn(&Key, &InverseRow) -> bool) -> Vec<Key> {
        let rows = self.inverse.iter().filter(|(key, row)| wanted(key, row));
        rows.map(|(key, _)| key.clone()).collect()
    }

    /// Takes inverse offers back and says so; what was answered stays.
    fn recall(&mut self, keys: Vec<Key>, effects: &mut Vec<Effect>) {
        for key in keys {
            let out = self.inverse.update(&key, |row| row.out.take()).flatten();
            let Some(id) = out else { continue };
            let framework = self.frameworks.get(&key.1);
            notices::tell(&key.1, framework, effects, |_| Notice::RescindInverse(id));
            self.drop_empty(&key);
        }
    }

    fn drop_empty(&mut self, key: &Key) {
        let empty = |row: &InverseRow| row.out.is_none() && row.answer.is_none();
        if self.inverse.get(key).is_some_and(empty) {
            self.inverse.remove(key);
        }
    }

    /// Takes one back, if it is out.
    pub(crate) fn recall_inverse_offer(&mut self, id: OfferId, effects: &mut Vec<Effect>) {
        let keys = self.inverse_keys(|_, row| row.out == Some(id));
        self.recall(keys, effects);
    }

    /// Takes those about an agent back.
    pub(crate) fn recall_inverse_offers_on(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let keys = self.inverse_keys(|key, _| key.0 == agent);
        self.recall(keys, effects);
    }

    /// What was said of an agent is of another time, or of an agent that is not there.
    pub(crate) fn forget_answers_on(&mut self, agent: AgentId) {
        for key in self.inverse_keys(|key, _| key.0 == agent) {
            self.inverse.remove(&key);
        }
    }

    /// A framework lost its stream: it is asked again on the next one.
    pub(crate) fn withdraw_inverse_offers_of(&mut self, framework: &FrameworkId) {
        for key in self.inverse_keys(|key, _| key.1 == *framework) {
            self.inverse.update(&key, |row| {
                row.out = None;
                row.until = Instant::ZERO;
            });
            self.drop_empty(&key);
        }
    }

    /// A framework wants to see everything again.
    pub(crate) fn ask_again(&mut self, framework: &FrameworkId) {
        for key in self.inverse_keys(|key, _| key.1 == *framework) {
            self.inverse.update(&key, |row| row.until = Instant::ZERO);
        }
    }

    /// A framework is gone for ever.
    pub(crate) fn forget_answers_of(&mut self, framework: &FrameworkId) {
        for key in self.inverse_keys(|key, _| key.1 == *framework) {
            self.inverse.remove(&key);
        }
    }

    /// The inverse offer state of every agent and framework that has any.
    pub fn inverse_offers(&self) -> impl Iterator<Item = (AgentId, &FrameworkId, &InverseRow)> {
        self.inverse
            .iter()
            .map(|((agent, framework), row)| (*agent, framework, row))
    }

    /// The frameworks' latest responses to inverse offers for an agent.
    pub fn answers_on(
        &self,
        agent: AgentId,
    ) -> impl Iterator<Item = (&FrameworkId, InverseAnswer, Timestamp)> {
        let rows = self.inverse_offers().filter(move |(on, _, _)| *on == agent);
        rows.filter_map(|(_, framework, row)| {
            let (answer, at) = row.answer?;
            Some((framework, answer, at))
        })
    }
}
