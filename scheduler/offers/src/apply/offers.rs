//! Making, declining and rescinding offers; SUPPRESS and REVIVE.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::Filters;
use shoal_api::notice::Notice;
use shoal_api::offer::{Offer, Offered};
use shoal_api::{AgentId, AgentInfo, Bug, FrameworkId, OfferId, Resources, Role, StreamId};

use crate::allocator::NewOffer;
use crate::limits;
use crate::model::{Context, Dropped, Effect, OfferRow, Outcome, Refusal, RescindCause};
use crate::resources::is_for;
use crate::state::Offers;
use crate::state::offers::offer_ids;

/// The new offers of one framework.
type Batch = (FrameworkId, Vec<Offered>);

impl Offers {
    /// An offer as its framework receives it. `None` if its agent is unknown.
    pub fn offered(&self, offer: Offer) -> Option<Offered> {
        let agent = Arc::clone(self.agent(offer.agent)?.info.content());
        Some(self.describe(offer, agent))
    }

    fn describe(&self, offer: Offer, agent: Arc<AgentInfo>) -> Offered {
        Offered {
            unavailability: self.unavailability(offer.agent),
            executors: self.tasks.executors_on(offer.agent, &offer.framework),
            agent,
            offer: Arc::new(offer),
        }
    }

    /// Makes the planned offers that are still valid. The allocator planned them from an older state.
    pub(crate) fn make_offers(
        &mut self,
        context: &Context<'_>,
        plan: Vec<NewOffer>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let planned = plan.len();
        // One for each offer, and two for their framework.
        effects.reserve(planned.min(limits::OFFERS_PER_COMMAND) + 2);
        let mut batches: Vec<Batch> = Vec::new();
        let (first, mut made) = (self.counters.peek().offer, 0_u32);
        let mut quota_limits = self.quota_limits();
        for new in plan.into_iter().take(limits::OFFERS_PER_COMMAND) {
            let Some((framework, info)) = self.revalidate(&new) else {
                continue;
            };
            let admitted = quota_limits.admit(&new.role, &new.resources);
            if !admitted || !self.agents.allocate(new.agent, &new.resources) {
                continue;
            }
            quota_limits.add(&new.role, &new.resources);
            let offer = Offer {
                id: OfferId {
                    origin: context.origin,
                    number: first + u64::from(made),
                },
                framework,
                agent: new.agent,
                role: new.role,
                resources: new.resources,
            };
            made += 1;
            if context.bugs.has(Bug::OfferWithoutReserving) {
                self.agents.release(offer.agent, &offer.resources);
            }
            self.allocations
                .charge(&offer.framework, &offer.role, &offer.resources);
            self.offers.insert(OfferRow {
                offer: offer.clone(),
                made: context.now(),
            });
            effects.push(Effect::AgentChanged { agent: offer.agent });
            let offered = self.describe(offer, info);
            let framework = &offered.offer.framework;
            match batches.iter_mut().find(|(to, _)| to == framework) {
                Some((_, batch)) => batch.push(offered),
                None => batches.push((framework.clone(), vec![offered])),
            }
        }
        self.counters.take(made.into(), |next| &mut next.offer);
        for (framework, batch) in batches {
            self.frameworks
                .notify(&framework, effects, |_| Notice::Offers(batch));
            effects.push(Effect::FrameworkChanged { framework });
        }
        Ok(Outcome::OffersMade {
            made,
            skipped: (planned - made as usize) as u32,
        })
    }

    /// Revalidates a planned offer. Returns the framework id from the row, so that all rows share one string.
    fn revalidate(&self, new: &NewOffer) -> Option<(FrameworkId, Arc<AgentInfo>)> {
        let framework = self.frameworks.get(&new.framework)?;
        let wanted = framework.stream().is_some()
            && framework.info.roles.contains(&new.role)
            && !framework.suppressed.contains(&new.role);
        let agent = self.agents.get(&new.agent)?;
        let fits = wanted
            && agent.has_room()
            && !self.agents.orders().contains(&new.agent)
            && !new.resources.is_empty()
            && is_for(&new.resources, &new.role);
        let id = framework.info.id.clone()?;
        fits.then(|| (id, Arc::clone(agent.info.content())))
    }

    /// DECLINE. Ignores unknown offers and those of other frameworks.
    pub(crate) fn decline(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        stream: StreamId,
        offers: &[OfferId],
        filters: Filters,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.check_stream(framework, stream)?;
        for id in offers.iter().take(limits::OFFERS_PER_CALL) {
            if let Some(offer) = self.offers.owned(framework, id) {
                if context.bugs.has(Bug::DeclineTwice) {
                    self.agents.release(offer.agent, &offer.resources);
                }
                self.decline_one(*id, filters, effects);
            }
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn decline_one(&mut self, id: OfferId, filters: Filters, effects: &mut Vec<Effect>) {
        let offer = self.take_offer(id).expect("the offer was found").offer;
        let (framework, role, resources) = (&offer.framework, &offer.role, &offer.resources);
        self.recover(framework, offer.agent, role, resources, filters, effects);
    }

    /// Frees the unused resources of removed offers, and installs a decline filter for them.
    pub(crate) fn recover(
        &mut self,
        framework: &FrameworkId,
        agent: AgentId,
        role: &Role,
        resources: &Resources,
        filters: Filters,
        effects: &mut Vec<Effect>,
    ) {
        if resources.is_empty() {
            return;
        }
        self.agents.release(agent, resources);
        if !filters.refuse.is_zero() {
            effects.push(Effect::Refused {
                framework: framework.clone(),
                role: role.clone(),
                agent,
                resources: resources.clone(),
                refuse: filters.refuse.min(limits::REFUSE_MAX),
            });
        }
        effects.push(Effect::AgentChanged { agent });
        effects.push(Effect::framework_changed(framework));
    }

    /// Rescinds offers and notifies their frameworks.
    pub(crate) fn rescind(
        &mut self,
        offers: &[OfferId],
        cause: RescindCause,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        for id in offers.iter().take(limits::OFFERS_PER_COMMAND) {
            let row = self
                .offers
                .get(id)
                .filter(|_| cause == RescindCause::Hoarded);
            effects.extend(row.map(|row| Effect::Hoarded {
                framework: row.offer.framework.clone(),
                agent: row.offer.agent,
                resources: row.offer.resources.clone(),
            }));
            self.rescind_one(*id, effects);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn rescind_one(&mut self, id: OfferId, effects: &mut Vec<Effect>) {
        let Some(OfferRow { offer, .. }) = self.take_offer(id) else {
            self.inverse
                .rescind(|_, it| it == id, &self.frameworks, effects);
            return;
        };
        self.agents.release(offer.agent, &offer.resources);
        self.frameworks
            .notify(&offer.framework, effects, |_| Notice::Rescind(id));
        effects.push(Effect::AgentChanged { agent: offer.agent });
        effects.push(Effect::framework_changed(&offer.framework));
    }

    /// Rescinds all of an agent's offers and inverse offers.
    pub(crate) fn rescind_offers_on(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        for id in offer_ids(self.offers_on(agent), |_| true) {
            self.rescind_one(id, effects);
        }
        self.inverse
            .rescind(|on, _| on == agent, &self.frameworks, effects);
    }

    /// Removes a framework's offers without RESCIND events, because the stream that received them is gone.
    pub(crate) fn withdraw_offers_of(
        &mut self,
        framework: &FrameworkId,
        effects: &mut Vec<Effect>,
    ) {
        self.inverse.withdraw(framework);
        for id in offer_ids(self.offers_of(framework), |_| true) {
            let offer = self.take_offer(id).expect("indexed offers exist").offer;
            self.agents.release(offer.agent, &offer.resources);
            effects.push(Effect::AgentChanged { agent: offer.agent });
        }
    }

    /// SUPPRESS. Outstanding offers stay valid.
    pub(crate) fn suppress(
        &mut self,
        framework: &FrameworkId,
        stream: StreamId,
        roles: BTreeSet<Role>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self.check_stream(framework, stream)?;
        if !roles.is_subset(&row.info.roles) {
            return Ok(Outcome::Dropped(Dropped::ForeignRole));
        }
        self.frameworks.suppress(framework, roles);
        effects.push(Effect::framework_changed(framework));
        Ok(Outcome::Done)
    }

    /// REVIVE. Also clears the filters on inverse offers.
    pub(crate) fn revive(
        &mut self,
        framework: &FrameworkId,
        stream: StreamId,
        roles: BTreeSet<Role>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let row = self.check_stream(framework, stream)?;
        if !roles.is_subset(&row.info.roles) {
            return Ok(Outcome::Dropped(Dropped::ForeignRole));
        }
        self.frameworks.revive(framework, &roles);
        self.inverse.clear_filters(framework);
        effects.push(Effect::Revived {
            framework: framework.clone(),
            roles,
        });
        effects.push(Effect::framework_changed(framework));
        Ok(Outcome::Done)
    }
}
