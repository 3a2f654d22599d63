//! Offer hoarding: finds unanswered offers that waiting frameworks could use, and penalizes their holders.
//!
//! The caller tracks the age of offers and which frameworks wait. Ours; Mesos relies on `--offer_timeout`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::offer::Offer;
use shoal_api::{AgentId, FrameworkId, Instant, OfferId, Resources};

use super::agents::Agent;
use super::bitset::Bitset;
use super::eligibility::quotas;
use super::limits::HOARDING_PENALTY;
use super::{Allocator, Exclusion, NewOffer, View};

/// When each hoarding framework's penalty expires.
#[derive(Clone, Debug, Default)]
pub(super) struct Hoarders(BTreeMap<FrameworkId, Instant>);

impl Hoarders {
    /// The remaining time of a framework's penalty.
    pub(super) fn left(&self, framework: &FrameworkId, now: Instant) -> Option<Duration> {
        let until = self.0.get(framework).filter(|until| **until > now)?;
        Some(until.since(now))
    }

    pub(super) fn forget(&mut self, framework: &FrameworkId) {
        self.0.remove(framework);
    }
}

impl Allocator {
    /// The offers that a waiting framework could use if they were rescinded. Quota does not exclude a framework that
    /// waits in the offer's own top-level role.
    pub fn awaited<'a>(
        &mut self,
        offers: impl Iterator<Item = &'a Offer>,
        waiting: &BTreeSet<FrameworkId>,
        view: &impl View,
    ) -> Vec<OfferId> {
        self.refresh(view);
        self.quotas.refresh(&self.totals);
        let mut clients = Bitset::default();
        for framework in waiting {
            for role in self.frameworks.get(framework).into_iter().flatten() {
                if let Some(client) = self.sorter.find(framework, role) {
                    clients.insert(client);
                }
            }
        }
        clients.intersect(self.sorter.active());
        offers
            .filter(|offer| self.is_awaited(offer, &clients))
            .map(|offer| offer.id)
            .collect()
    }

    fn is_awaited(&self, offer: &Offer, waiting: &Bitset) -> bool {
        let slot = self.agents.find(offer.agent);
        let Some((slot, agent)) = slot.and_then(|slot| Some((slot, self.agents.get(slot)?))) else {
            return false;
        };
        let mut clients = waiting.clone();
        self.constraints.apply(slot, &mut clients);
        self.filters.apply(slot, &offer.resources, &mut clients);
        if !agent.connected || clients.len() == 0 {
            return false;
        }
        let freed = self.with_free(agent, offer.resources.clone());
        let top = offer.role.top();
        clients
            .iter()
            .any(|client| match self.consider(slot, &freed, client) {
                Ok(_) => true,
                Err(Exclusion::Quota(_)) => self.sorter.client(client).role.top() == top,
                Err(
                    Exclusion::Constraints
                    | Exclusion::Gpus
                    | Exclusion::Region
                    | Exclusion::Terms
                    | Exclusion::Filtered,
                ) => false,
            })
    }

    /// What a framework could be offered on each agent, in each of its roles, if these offers were rescinded.
    pub fn offers_without(
        &mut self,
        rescinded: &[&Offer],
        framework: &FrameworkId,
        view: &impl View,
    ) -> Vec<NewOffer> {
        self.refresh(view);
        let actual = self.quotas.clone();
        let mut by_agent: BTreeMap<AgentId, Vec<&Offer>> = BTreeMap::new();
        for offer in rescinded {
            by_agent.entry(offer.agent).or_default().push(offer);
            if let Some(holder) = self.sorter.find(&offer.framework, &offer.role) {
                let unreserved = self.totals.seen(&quotas::unreserved(&offer.resources));
                self.quotas.assume_returned(holder, &unreserved);
            }
        }
        self.quotas.refresh(&self.totals);
        let roles = self.frameworks.get(framework).into_iter().flatten();
        let clients = roles.filter_map(|role| self.sorter.find(framework, role));
        let mut offers = Vec::new();
        for client in clients.filter(|it| self.sorter.active().contains(*it)) {
            offers.extend(by_agent.iter().filter_map(|(agent, held)| {
                Some(NewOffer {
                    resources: self.part_without(*agent, held, client)?,
                    framework: framework.clone(),
                    role: self.sorter.client(client).role.clone(),
                    agent: *agent,
                })
            }));
        }
        self.quotas = actual;
        offers
    }

    /// A client's part of an agent's free and `held` resources.
    fn part_without(&self, agent: AgentId, held: &[&Offer], client: u32) -> Option<Resources> {
        let slot = self.agents.find(agent)?;
        let agent = self.agents.get(slot).filter(|it| it.connected)?;
        let mut free = agent.free.clone();
        for offer in held {
            free.add(&offer.resources).ok()?;
        }
        let freed = self.with_free(agent, free);
        self.consider(slot, &freed, client).ok().map(|it| it.part)
    }

    fn with_free(&self, agent: &Agent, free: Resources) -> Agent {
        Agent {
            is_plain: free.is_plain(),
            unreserved_part: Some(Box::new(self.totals.seen(&quotas::unreserved(&free)))),
            free,
            ..agent.clone()
        }
    }

    /// Penalizes a framework whose hoarded offer was rescinded. It is not offered those resources in any role until it
    /// revives or the penalty expires.
    pub fn hoarded(
        &mut self,
        framework: &FrameworkId,
        agent: AgentId,
        resources: &Resources,
        now: Instant,
    ) {
        for role in self.frameworks.get(framework).cloned().unwrap_or_default() {
            self.declined(framework, &role, agent, resources, HOARDING_PENALTY, now);
        }
        self.hoarders.0.retain(|_, until| *until > now);
        let until = now + HOARDING_PENALTY;
        self.hoarders.0.insert(framework.clone(), until);
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Origin, Prng, Role};

    use super::super::Plan;
    use super::super::quota_tests::quota;
    use super::super::tests::{Fake, pass, role, seconds, takers};
    use super::*;

    fn offers(plan: &Plan) -> Vec<Offer> {
        let offer = |(number, new): (u64, &NewOffer)| Offer {
            id: OfferId {
                origin: Origin(1),
                number,
            },
            framework: new.framework.clone(),
            agent: new.agent,
            role: new.role.clone(),
            resources: new.resources.clone(),
        };
        (0..).zip(&plan.offers).map(offer).collect()
    }

    /// One framework holds offers for the whole cluster, and another waits.
    struct Fixture {
        fake: Fake,
        allocator: Allocator,
        offers: Vec<Offer>,
        plan: Plan,
        waiting: BTreeSet<FrameworkId>,
    }

    impl Fixture {
        fn new(idle: &[&str], busy: &str, agents: [&str; 2]) -> Fixture {
            let mut fake = Fake::default();
            for (number, resources) in (1..).zip(agents) {
                fake.add_agent(number, resources);
            }
            fake.add_framework("idle", idle);
            let mut allocator = Allocator::new(Prng::new(1), &fake);
            let plan = pass(&mut allocator, seconds(0), &mut fake);
            assert_eq!(plan.offers.len(), 2);
            let busy = fake.add_framework("busy", &[busy]);
            allocator.framework_changed(&busy);
            let nothing = pass(&mut allocator, seconds(1), &mut fake);
            assert!(nothing.offers.is_empty(), "all resources are offered");
            Fixture {
                offers: offers(&plan),
                plan,
                fake,
                allocator,
                waiting: BTreeSet::from([busy]),
            }
        }

        fn awaited(&mut self) -> usize {
            let offers = self.offers.iter();
            let found = self.allocator.awaited(offers, &self.waiting, &self.fake);
            found.len()
        }
    }

    #[test]
    fn a_hoarded_offer_goes_to_the_waiting_framework() {
        let mut fixture = Fixture::new(&["a", "other"], "b", ["cpus:4;mem:100"; 2]);
        assert_eq!(fixture.awaited(), 2);
        let idle = fixture.offers[0].framework.clone();
        for (offer, new) in fixture.offers.iter().zip(&fixture.plan.offers) {
            fixture.fake.give_back(new);
            fixture
                .allocator
                .hoarded(&idle, offer.agent, &offer.resources, seconds(200));
            fixture.allocator.touch(offer.agent);
        }
        let plan = pass(&mut fixture.allocator, seconds(200), &mut fixture.fake);
        assert_eq!(
            takers(&plan),
            ["busy", "busy"],
            "the hoarder is filtered in every role"
        );
        let explained = |fixture: &mut Fixture, at: u64| {
            let now = seconds(at);
            let found = fixture.allocator.explain(&idle, now, &fixture.fake);
            found.expect("it is known").hoarded_for
        };
        assert_eq!(
            explained(&mut fixture, 210),
            Some(HOARDING_PENALTY - Duration::from_secs(10))
        );
        // REVIVE ends the penalty.
        fixture.fake.give_back(&plan.offers[0]);
        fixture.allocator.touch(plan.offers[0].agent);
        fixture.allocator.revived(&idle, &BTreeSet::new());
        assert_eq!(explained(&mut fixture, 210), None);
        let plan = pass(&mut fixture.allocator, seconds(210), &mut fixture.fake);
        assert_eq!(takers(&plan), ["idle"]);
    }

    #[test]
    fn offers_that_no_waiting_framework_can_use_are_not_awaited() {
        let mut fixture = Fixture::new(&["a"], "b", ["cpus:4;mem:100", "cpus(a):4;mem(a):100"]);
        assert_eq!(fixture.awaited(), 1, "the other is reserved");
        let busy = fixture.waiting.first().expect("it waits").clone();
        let refused = fixture.offers.clone();
        for offer in &refused {
            let day = Duration::from_secs(86_400);
            let (agent, what) = (offer.agent, &offer.resources);
            fixture
                .allocator
                .declined(&busy, &role("b"), agent, what, day, seconds(2));
        }
        assert_eq!(
            fixture.awaited(),
            0,
            "the waiting framework declined these resources"
        );
        fixture.allocator.revived(&busy, &BTreeSet::new());
        assert_eq!(fixture.awaited(), 1);
        fixture.waiting.clear();
        assert_eq!(fixture.awaited(), 0);
    }

    #[test]
    fn offers_after_a_rescind_respect_reservations_and_limits() {
        let mut fixture = Fixture::new(&["a"], "b", ["cpus:4;mem:100", "cpus(a):4;mem:100"]);
        let busy = fixture.waiting.first().expect("it waits").clone();
        let mut parts = |limit: &str| {
            quota(&mut fixture.fake, "b", "", limit);
            fixture.allocator.roles_changed();
            let held = Vec::from_iter(&fixture.offers);
            let offers = fixture
                .allocator
                .offers_without(&held, &busy, &fixture.fake);
            Vec::from_iter(offers.iter().map(|it| it.resources.to_string()))
        };
        assert_eq!(parts("cpus:9"), ["cpus:4; mem:100", "mem:100"]);
        assert_eq!(parts("cpus:1"), ["cpus:1; mem:100", "mem:100"]);
    }

    #[test]
    fn offers_that_exhaust_a_quota_are_awaited_within_the_role() {
        let mut fixture = Fixture::new(&["a/x"], "a/y", ["cpus:4;mem:100"; 2]);
        quota(&mut fixture.fake, "a", "", "cpus:8;mem:200");
        fixture.allocator.roles_changed();
        assert_eq!(fixture.awaited(), 2);
        fixture.offers[0].role = Role::any();
        assert_eq!(
            fixture.awaited(),
            1,
            "rescinding another role's offer frees no quota"
        );
    }
}
