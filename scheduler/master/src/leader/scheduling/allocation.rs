//! Drives the allocator: feeds it the effects of apply, proposes its offers, and rescinds unanswered ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::offer::Offer;
use shoal_api::{AgentId, FrameworkId, Instant, OfferId, Prng, RequestId, Role};
use shoal_offers::allocator::{Allocator, Explanation, NewOffer, limits};
use shoal_offers::{Effect, MaintenanceCommand, OffersCommand, RescindCause};

use crate::config::Config;
use crate::ledger::built_in::is_built_in;
use crate::ledger::state::{LedgerCommand, State};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// The allocator, and the agents that are withheld from it until their offers are applied.
#[derive(Debug, Default)]
pub(crate) struct Allocation {
    /// Absent until the leader has applied all entries of earlier terms.
    allocator: Option<Allocator>,
    /// The agents that return to the allocator when a command has been applied.
    promised: BTreeMap<RequestId, Vec<AgentId>>,
    /// Whether agents have returned to the allocator without a commit, which would otherwise start its next pass.
    has_released: bool,
}

impl Allocation {
    pub(crate) fn start(&mut self, config: &Config, state: &State, rng: Prng) {
        debug_assert!(self.allocator.is_none(), "one allocator per term");
        let region = config.domain.as_ref().map(|it| Arc::clone(&it.region));
        let allocator = Allocator::new(rng, &state.offers).in_region(region);
        let allocator = allocator.without_shares_of(&config.tuning.unshared);
        self.allocator = Some(allocator.with_bugs(config.bugs));
    }

    /// Whether the next pass is due at once.
    pub(crate) fn has_released(&self) -> bool {
        self.has_released
    }

    pub(crate) fn filters(&self) -> Option<BTreeMap<Role, usize>> {
        self.allocator.as_ref().map(Allocator::filters_by_role)
    }

    /// Withholds agents until [`Allocation::applied`] is called for this request.
    pub(super) fn promise(&mut self, request: RequestId, agents: Vec<AgentId>) {
        let earlier = self.promised.insert(request, agents);
        debug_assert!(earlier.is_none(), "request ids are unique");
    }

    pub(crate) fn applied(&mut self, request: RequestId) {
        if let Some((agents, allocator)) =
            self.promised.remove(&request).zip(self.allocator.as_mut())
        {
            allocator.settled(agents);
        }
    }

    /// Observes an effect of apply. Effects arrive in log order.
    pub(crate) fn follow(&mut self, effect: &Effect, now: Instant) {
        let Some(allocator) = &mut self.allocator else {
            return;
        };
        match effect {
            Effect::SessionChanged { agent }
            | Effect::AgentChanged { agent }
            | Effect::AgentGone { agent, .. } => allocator.touch(*agent),
            Effect::FrameworkChanged { framework } | Effect::FrameworkGone { framework } => {
                allocator.framework_changed(framework)
            }
            Effect::Refused {
                framework,
                role,
                agent,
                resources,
                refuse,
            } => allocator.declined(framework, role, *agent, resources, *refuse, now),
            Effect::Hoarded {
                framework,
                agent,
                resources,
            } => allocator.hoarded(framework, *agent, resources, now),
            Effect::RolesChanged => allocator.roles_changed(),
            Effect::Revived { framework, roles } => allocator.revived(framework, roles),
            Effect::Notice { .. }
            | Effect::AgentRunsChanged { .. }
            | Effect::AgentRoom { .. }
            | Effect::UpdateDurable { .. }
            | Effect::StreamEnded { .. }
            | Effect::TaskChanged { .. }
            | Effect::VolumeDestroyed { .. }
            | Effect::Operated(_)
            | Effect::GroupLaunched { .. }
            | Effect::TaskGone { .. } => {}
        }
    }

    /// Returns the agents of held offers to the allocator.
    pub(crate) fn release(&mut self, agents: impl IntoIterator<Item = AgentId>) {
        if let Some(allocator) = &mut self.allocator {
            allocator.settled(agents.into_iter().inspect(|_| self.has_released = true));
        }
    }

    /// The same, and filters the offers as a committed decline would.
    pub(crate) fn decline(&mut self, offers: &[Offer], refuse: Duration, now: Instant) {
        if let Some(allocator) = &mut self.allocator {
            for it in offers {
                allocator.declined(
                    &it.framework,
                    &it.role,
                    it.agent,
                    &it.resources,
                    refuse,
                    now,
                );
            }
        }
        self.release(offers.iter().map(|offer| offer.agent));
    }

    /// Explains a framework's offers. `None` until the allocator has started.
    pub(crate) fn explain(
        &mut self,
        framework: &FrameworkId,
        now: Instant,
        state: &State,
    ) -> Option<Explanation> {
        let allocator = self.allocator.as_mut()?;
        allocator.explain(framework, now, &state.offers)
    }

    /// What a framework could be offered if these offers were rescinded.
    pub(super) fn offers_without(
        &mut self,
        rescinded: &[&Offer],
        framework: &FrameworkId,
        state: &State,
    ) -> Vec<NewOffer> {
        let allocator = self.allocator.as_mut();
        allocator.map_or_else(Vec::new, |it| {
            it.offers_without(rescinded, framework, &state.offers)
        })
    }

    /// Rescinds old unanswered offers that a framework without offers could use.
    pub(crate) fn rescind_hoarded(&mut self, replica: &mut Replica, time: Instant) {
        let offers = &replica.state.offers;
        let waits = |id: &FrameworkId| offers.offers_of(id).next().is_none();
        let wanting = offers.frameworks().filter(|(_, row)| row.wants_offers());
        let waiting = wanting
            .filter(|(id, _)| waits(id))
            .map(|(id, _)| id.clone());
        let waiting: BTreeSet<FrameworkId> = waiting.collect();
        let Some(allocator) = self.allocator.as_mut().filter(|_| !waiting.is_empty()) else {
            return;
        };
        let old = offers.offers().filter(|row| {
            !is_built_in(&row.offer.framework) && time.since(row.made) >= limits::HOARDING_TIMEOUT
        });
        let hoarded = allocator.awaited(old.map(|row| &row.offer), &waiting, offers);
        rescind(replica, hoarded, RescindCause::Hoarded);
    }

    /// Runs the allocator if its inputs have changed or its deadline has passed. `hold` takes out the offers that
    /// need no commit.
    pub(super) fn make_offers(
        &mut self,
        replica: &mut Replica,
        hold: impl FnOnce(&mut Vec<NewOffer>),
    ) {
        let Some(allocator) = &mut self.allocator else {
            return;
        };
        self.has_released = false;
        let due = allocator
            .next_deadline()
            .is_some_and(|due| due <= replica.now);
        if !due && !allocator.is_wanted() || !replica.proposals.has_room() {
            return;
        }
        let mut plan = allocator.allocate(replica.now, &replica.state.offers);
        replica.stats.offers += plan.offers.len() as u64;
        hold(&mut plan.offers);
        if plan.offers.is_empty() {
            return;
        }
        let agents: Vec<AgentId> = plan.agents().collect();
        let command = LedgerCommand::Offers(OffersCommand::OffersMade {
            offers: plan.offers,
        });
        if let Some(request) = replica.decide(command, Decision::Other) {
            self.promise(request, agents);
        }
    }
}

/// Rescinds offers and inverse offers that are older than `offer_timeout`.
pub(crate) fn rescind_overdue(replica: &mut Replica, time: Instant) {
    let Some(timeout) = replica.config.tuning.offer_timeout else {
        return;
    };
    let overdue = |made| time.since(made) >= timeout;
    let offers = replica.state.offers.offers();
    let offers = offers.filter(|row| !is_built_in(&row.offer.framework) && overdue(row.made));
    let inverse = replica.state.offers.inverse_offers();
    let inverse = inverse.filter(|(_, _, row)| overdue(row.made));
    let offers: Vec<_> = offers
        .map(|row| row.offer.id)
        .chain(inverse.filter_map(|(_, _, row)| row.out))
        .collect();
    rescind(replica, offers, RescindCause::Timeout);
}

pub(super) fn rescind(replica: &mut Replica, offers: Vec<OfferId>, cause: RescindCause) {
    if !offers.is_empty() {
        let command = OffersCommand::Rescinded { offers, cause };
        replica.submit_decision(LedgerCommand::Offers(command), Decision::Other);
    }
}

/// Sends inverse offers to the frameworks that use machines with scheduled maintenance.
pub(crate) fn send_inverse_offers(replica: &mut Replica, time: Instant) {
    let mut to = replica.state.offers.due_inverse_offers(time);
    to.retain(|(_, framework)| !is_built_in(framework));
    if !to.is_empty() {
        let command = OffersCommand::Maintenance(MaintenanceCommand::Asked { to });
        replica.decide(LedgerCommand::Offers(command), Decision::Other);
    }
}
