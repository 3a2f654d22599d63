//! Per-framework minimum allocatable resources, which override the default minimum. Source: Mesos.
//!
//! Few distinct minimums occur in practice, so clients with the same one are evaluated together.

use shoal_api::{Amount, Amounts, Resource, Resources, Value};

use crate::allocator::agents::is_offerable;
use crate::allocator::bitset::Bitset;

/// Clients that set their own minimum.
///
/// # Invariants
/// - a client in `own` is in exactly one kind, and any other client is in none;
/// - every kind has clients, and no two kinds have the same minimum.
#[derive(Clone, Debug, Default)]
pub(crate) struct Minimums {
    kinds: Vec<Kind>,
    own: Bitset,
}

#[derive(Clone, Debug)]
struct Kind {
    any_of: Vec<Amounts>,
    clients: Bitset,
}

impl Kind {
    fn is_met(&self, resources: &Resources) -> bool {
        let reaches = |amounts: &Amounts| {
            let mut amounts = amounts.iter();
            amounts.all(|(name, least)| quantity(resources, name) >= least)
        };
        !resources.is_empty() && (self.any_of.is_empty() || self.any_of.iter().any(reaches))
    }
}

impl Minimums {
    /// Sets or clears a client's minimum. Returns whether it changed.
    pub(crate) fn set(&mut self, client: u32, any_of: Option<&[Amounts]>) -> bool {
        let before = self.kind_of(client);
        if before.map(|at| self.kinds[at].any_of.as_slice()) == any_of {
            return false;
        }
        if let Some(at) = before {
            self.own.remove(client);
            self.kinds[at].clients.remove(client);
            if self.kinds[at].clients.len() == 0 {
                self.kinds.remove(at);
            }
        }
        let Some(any_of) = any_of else {
            return true;
        };
        self.own.insert(client);
        let same = |kind: &Kind| kind.any_of.as_slice() == any_of;
        let found = self.kinds.iter().position(same);
        let at = found.unwrap_or_else(|| {
            self.kinds.push(Kind {
                any_of: any_of.to_vec(),
                clients: Bitset::default(),
            });
            self.kinds.len() - 1
        });
        self.kinds[at].clients.insert(client);
        true
    }

    fn kind_of(&self, client: u32) -> Option<usize> {
        if !self.own.contains(client) {
            return None;
        }
        let mut kinds = self.kinds.iter();
        kinds.position(|kind| kind.clients.contains(client))
    }

    pub(crate) fn has_own(&self, client: u32) -> bool {
        self.own.contains(client)
    }

    /// Whether the resources meet the client's minimum, or the default if it has none.
    pub(crate) fn is_met_for(&self, client: u32, resources: &Resources) -> bool {
        match self.kind_of(client) {
            Some(at) => self.kinds[at].is_met(resources),
            None => is_offerable(resources),
        }
    }

    /// Whether the resources meet any client's own minimum.
    pub(crate) fn is_any_met(&self, resources: &Resources) -> bool {
        self.kinds.iter().any(|kind| kind.is_met(resources))
    }

    /// Removes the clients whose minimum is not met. The resources must meet at least one minimum.
    pub(crate) fn apply(&self, resources: &Resources, eligible: &mut Bitset) {
        if self.kinds.is_empty() {
            return;
        }
        if !is_offerable(resources) {
            eligible.intersect(&self.own);
        }
        for kind in self.kinds.iter().filter(|kind| !kind.is_met(resources)) {
            eligible.subtract(&kind.clients);
        }
    }

    /// Applies a rule that assumes the default minimum, exempting the clients with their own.
    pub(crate) fn exempt_own<T>(
        &self,
        eligible: &mut Bitset,
        rule: impl FnOnce(&mut Bitset) -> T,
    ) -> T {
        let mut own = self.own.clone();
        own.intersect(eligible);
        let result = rule(eligible);
        eligible.union(&own);
        result
    }
}

/// The quantity of a resource. Each number in a range and each item of a set counts as one.
fn quantity(resources: &Resources, name: &str) -> Amount {
    let one = |resource: &Resource| match &resource.value {
        Value::Scalar(amount) => amount.0,
        Value::Ranges(ranges) => {
            let lengths = ranges.iter().map(|range| range.end - range.begin);
            lengths.fold(0, |sum, length| {
                i64::saturating_add(sum, thousands(length).saturating_add(1_000))
            })
        }
        Value::Set(words) => thousands(words.len() as u64),
    };
    let amounts = resources.named(name).map(one);
    Amount(amounts.fold(0, i64::saturating_add))
}

fn thousands(count: u64) -> i64 {
    i64::try_from(count)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::Prng;

    use super::*;
    use crate::allocator::Allocator;
    use crate::allocator::quota_tests::quota;
    use crate::allocator::tests::{Fake, pass, seconds, takers};

    type Wanted = &'static [&'static [(&'static str, i64)]];

    fn amounts(list: &[(&str, i64)]) -> Amounts {
        let all = list.iter();
        all.map(|(name, amount)| (Arc::from(*name), Amount(*amount)))
            .collect()
    }

    fn all(any_of: Wanted) -> Vec<Amounts> {
        any_of.iter().map(|list| amounts(list)).collect()
    }

    #[test]
    fn ranges_and_sets_count_their_items() {
        let some = Resources::parse("cpus:0.5;ports:[1-3,7-7];names:{a,b}").unwrap();
        let quantities = ["cpus", "ports", "names", "mem"].map(|name| quantity(&some, name).0);
        assert_eq!(quantities, [500, 4_000, 2_000, 0]);
        let all = Resources::parse(&format!("ports:[0-{}]", i64::MAX)).unwrap();
        assert_eq!(quantity(&all, "ports"), Amount(i64::MAX));
    }

    /// Mesos' FrameworkMinAllocatable and FrameworkEmptyMinAllocatable.
    #[test]
    fn a_framework_minimum_overrides_the_default() {
        let mut fake = Fake::default();
        let small = fake.add_agent(1, "cpus:0.005;mem:16");
        let id = fake.add_framework("a", &["*"]);
        let mut allocator = Allocator::new(Prng::new(1), &fake);
        let plan = pass(&mut allocator, seconds(0), &mut fake);
        assert_eq!((plan.offers.len(), plan.report.too_small), (0, 1));
        let cases: [(Wanted, usize); 4] = [
            (&[&[("gpus", 1_000)], &[("cpus", 3), ("mem", 16_000)]], 1),
            (&[], 1),
            (&[&[("cpus", 6)]], 0),
            (&[&[("cpus", 5), ("mem", 17_000)]], 0),
        ];
        for (any_of, offers) in cases {
            fake.ask(&id, "*", all(any_of));
            allocator.framework_changed(&id);
            let explained = allocator.explain(&id, seconds(1), &fake).unwrap();
            let agents = explained.roles[0].agents;
            assert_eq!(agents.offerable as usize, offers, "{any_of:?}");
            assert_eq!(agents.too_small as usize, 1 - offers, "{any_of:?}");
            let plan = pass(&mut allocator, seconds(1), &mut fake);
            assert_eq!(plan.offers.len(), offers, "{any_of:?}");
            for offer in &plan.offers {
                fake.give_back(offer);
                allocator.touch(small);
            }
        }
        // An agent that meets the default minimum can miss a higher one.
        let large = fake.add_agent(2, "cpus:4;mem:100");
        allocator.touch(large);
        fake.ask(&id, "*", all(&[&[("cpus", 5_000)]]));
        allocator.framework_changed(&id);
        assert!(
            pass(&mut allocator, seconds(2), &mut fake)
                .offers
                .is_empty()
        );
        let other = fake.add_framework("b", &["*"]);
        allocator.framework_changed(&other);
        assert_eq!(takers(&pass(&mut allocator, seconds(3), &mut fake)), ["b"]);
    }

    #[test]
    fn the_explanation_counts_agents_below_the_framework_minimum() {
        let mut fake = Fake::default();
        fake.add_agent(1, "cpus:4;mem:100");
        fake.add_agent(2, "cpus:0.005;mem:16");
        fake.add_agent(3, "cpus(b):4;mem:100");
        fake.add_agent(4, "cpus(b):4;mem(b):100");
        let id = fake.add_framework("a", &["a"]);
        let mut allocator = Allocator::new(Prng::new(1), &fake);
        let mut counts = |fake: &Fake| {
            allocator.framework_changed(&id);
            let explained = allocator.explain(&id, seconds(0), fake).unwrap();
            let agents = explained.roles[0].agents;
            let small = (agents.too_small, agents.below_own_minimum);
            (agents.offerable, small, agents.reserved)
        };
        assert_eq!(counts(&fake), (2, (1, 0), 1));
        fake.ask(&id, "a", all(&[&[("cpus", 4_000)]]));
        assert_eq!(counts(&fake), (1, (1, 1), 1));
        fake.ask(&id, "a", all(&[&[("cpus", 5_000)]]));
        assert_eq!(counts(&fake), (0, (1, 2), 1));
    }

    #[test]
    fn a_small_quota_is_offered_to_a_framework_with_a_small_minimum() {
        let mut fake = Fake::default();
        fake.add_agent(1, "cpus:4;mem:100");
        fake.add_framework("much", &["a"]);
        let little = fake.add_framework("little", &["a"]);
        quota(&mut fake, "a", "", "cpus:0.008;mem:8");
        let mut allocator = Allocator::new(Prng::new(1), &fake);
        assert!(
            pass(&mut allocator, seconds(0), &mut fake)
                .offers
                .is_empty()
        );
        fake.ask(&little, "a", all(&[&[("cpus", 8)]]));
        allocator.framework_changed(&little);
        let plan = pass(&mut allocator, seconds(1), &mut fake);
        assert_eq!(takers(&plan), ["little"]);
        assert_eq!(plan.offers[0].resources.to_string(), "cpus:0.008; mem:8");
    }

    #[test]
    fn clients_with_equal_minimums_are_grouped() {
        let mut minimums = Minimums::default();
        let (one, other) = ([amounts(&[("cpus", 1)])], [amounts(&[("mem", 1)])]);
        assert!(minimums.set(1, Some(&one)) && minimums.set(2, Some(&one)));
        assert!(!minimums.set(2, Some(&one)) && !minimums.set(3, None));
        assert_eq!(minimums.kinds.len(), 1);
        assert!(minimums.set(1, Some(&other)) && minimums.set(2, Some(&other)));
        assert_eq!(minimums.kinds.len(), 1);
        assert!(minimums.set(1, None) && minimums.set(2, None));
        assert!(minimums.kinds.is_empty() && minimums.own.len() == 0);
    }
}
