//! Oversubscription: resources that are allocated but unused are offered again as revocable. Source: Mesos.
//!
//! The agent's estimate becomes part of its total, so offers and tasks use it like any other resource. If the estimate
//! drops below what tasks hold, none of it is free. The agent measures usage and evicts revocable tasks by itself, with
//! or without a master.

use std::sync::Arc;

use shoal_api::offer::Offer;
use shoal_api::session::{Hello, TaskReport};
use shoal_api::{AgentId, Resource, Resources, Terms, Value};

use crate::apply::agents::registration::Registration;
use crate::model::{AgentRow, Effect, Lent, Outcome, Refusal};
use crate::state::Offers;
use crate::state::offers::offer_ids;

impl Offers {
    /// Whether the ledger already has this estimate for the agent.
    pub fn lends(&self, agent: AgentId, estimate: &Resources) -> bool {
        let known = self.oversubscribed(agent);
        self.agents.get(&agent).is_some_and(|row| {
            let lent = capped_estimate(estimate, row);
            known.map_or(lent.is_empty(), |known| *known == lent)
        })
    }

    /// Records an agent's estimate. A lower one rescinds the offers of revocable resources.
    pub(crate) fn oversubscribe(
        &mut self,
        lent: &Lent,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let (agent, estimate) = (lent.agent, &lent.resources);
        let row = self.agents.in_session(agent, lent.epoch)?;
        if self.lends(agent, estimate) {
            return Ok(Outcome::Done);
        }
        let resources = capped_estimate(estimate, row);
        let is_less = |before: &Resources| !resources.contains(before);
        let less = self.oversubscribed(agent).is_some_and(is_less);
        self.agents.set_estimate(agent, resources);
        if less {
            self.rescind_revocable(agent, effects);
        }
        self.agents.sync_revocable(agent);
        effects.push(Effect::AgentChanged { agent });
        Ok(Outcome::Done)
    }

    fn rescind_revocable(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let is_revocable = |offer: &Offer| offer.resources.iter().any(Resource::is_revocable);
        for id in offer_ids(self.offers_on(agent), is_revocable) {
            self.rescind_one(id, effects);
        }
    }

    /// Drops a registering agent's estimate if it has restarted or its resources have changed.
    pub(crate) fn expire_estimate(
        &mut self,
        agent: AgentId,
        hello: &Hello,
        plan: &Registration,
        effects: &mut Vec<Effect>,
    ) {
        let same = |row: &AgentRow| {
            row.generation == hello.generation && row.info.resources.non_revocable() == plan.total
        };
        let is_valid = self.agents.get(&agent).is_some_and(same);
        if !is_valid && self.agents.set_estimate(agent, Resources::new()).is_some() {
            self.rescind_revocable(agent, effects);
        }
    }

    /// Adds to `total` the revocable resources of the agent's offers, known tasks and newly reported tasks.
    pub(crate) fn with_revocable<'a>(
        &self,
        agent: AgentId,
        mut total: Resources,
        unknown: impl Iterator<Item = &'a TaskReport>,
    ) -> Resources {
        let unknown = unknown.filter(|report| !report.state.is_terminal());
        let unknown = unknown.map(|report| &report.assignment.spec.resources);
        for held in self.held_resources(agent).chain(unknown) {
            if !held.is_plain() {
                total
                    .add(&held.revocable())
                    .expect("revocable resources were validated");
            }
        }
        total
    }
}

/// The plain scalars of an estimate as revocable resources, capped at the agent's total.
fn capped_estimate(estimate: &Resources, row: &AgentRow) -> Resources {
    let own = row.info.resources.non_revocable();
    let terms = Terms {
        revocable: true,
        ..Terms::default()
    };
    let lent = estimate.iter().filter_map(|resource| match resource.value {
        Value::Scalar(amount) if resource.terms.is_none() => {
            let amount = amount.min(own.scalar(&resource.name));
            let name = Arc::clone(&resource.name);
            Some(Resource::on(name, Value::Scalar(amount), terms.clone()))
        }
        Value::Scalar(_) | Value::Ranges(_) | Value::Set(_) => None,
    });
    Resources::from_list(lent).expect("names are distinct and amounts are not negative")
}
