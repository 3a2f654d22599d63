//! Tests that quota limits always hold and that guarantees stay available.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use shoal_api::{Amount, Amounts, Instant, Prng, Role};

use super::limits::HELD_INTERVAL;
use super::tests::{Fake, framework_id, parse, pass, role, seconds};
use super::{Allocator, NewOffer, Plan, QuotaView};

/// Parses `cpus:1;mem:10`, keeping zero amounts.
fn amounts(text: &str) -> Amounts {
    let parts = text.split(';').filter(|part| !part.is_empty());
    let one = |part: &str| {
        let (name, value) = part.split_once(':').expect(text);
        let amount = Amount::from_f64(value.parse().expect(text)).expect(text);
        (Arc::from(name), amount)
    };
    parts.map(one).collect()
}

pub(super) fn quota(fake: &mut Fake, name: &str, guarantees: &str, limits: &str) {
    let view = QuotaView {
        role: role(name),
        guarantees: amounts(guarantees),
        limits: amounts(limits),
        reserved: Amounts::new(),
    };
    fake.quotas.insert(role(name), view);
}

/// Runs passes until one plans no offers.
fn settle(allocator: &mut Allocator, now: Instant, fake: &mut Fake) -> Vec<NewOffer> {
    let mut all = Vec::new();
    loop {
        let plan: Plan = pass(allocator, now, fake);
        if plan.offers.is_empty() {
            return all;
        }
        all.extend(plan.offers);
    }
}

fn cpus(offers: &[NewOffer], name: &str) -> i64 {
    let own = offers
        .iter()
        .filter(|offer| offer.framework.as_str() == name);
    own.map(|offer| offer.resources.scalar("cpus").0).sum()
}

#[test]
fn a_limit_cuts_the_last_offer_and_the_rest_goes_to_others() {
    let mut fake = Fake::default();
    fake.add_agent(1, "cpus:4;mem:100;ports:[1-10]");
    fake.add_framework("a", &["limited/below"]);
    quota(&mut fake, "limited", "", "cpus:1.5");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(offers.len(), 1);
    assert_eq!(offers[0].resources, parse("cpus:1.5;mem:100;ports:[1-10]"));
    fake.add_framework("b", &["free"]);
    allocator.framework_changed(&framework_id("b"));
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!((offers.len(), cpus(&offers, "b")), (1, 2_500));
}

#[test]
fn a_zero_limit_does_not_affect_other_resources() {
    let mut fake = Fake::default();
    fake.add_agent(1, "cpus:4;mem:100");
    fake.add_framework("a", &["limited"]);
    quota(&mut fake, "limited", "", "cpus:0;mem:10");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let plan = pass(&mut allocator, seconds(0), &mut fake);
    assert_eq!(
        (plan.offers.len(), plan.report.held),
        (0, 1),
        "10 MB is below the minimum"
    );
    quota(&mut fake, "limited", "", "cpus:0");
    allocator.roles_changed();
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(offers.len(), 1);
    assert_eq!(offers[0].resources, parse("mem:100"));
}

#[test]
fn headroom_is_withheld_for_an_unmet_guarantee() {
    let mut fake = Fake::default();
    for number in 0..10 {
        fake.add_agent(number, "cpus:1;mem:100");
    }
    fake.add_framework("greedy", &["greedy"]);
    quota(&mut fake, "guaranteed", "cpus:4", "");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&offers, "greedy"), 6_000);
    fake.add_framework("late", &["guaranteed"]);
    allocator.framework_changed(&framework_id("late"));
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&offers, "late"), 4_000);
}

#[test]
fn an_unmet_guarantee_outranks_a_smaller_share() {
    let mut fake = Fake::default();
    for number in 0..4 {
        fake.add_agent(number, "cpus:1;mem:100");
    }
    fake.add_framework("greedy", &["greedy"]);
    let unmet = fake.add_framework("owed", &["owed"]);
    let held = parse("cpus:2;mem:900");
    fake.frameworks
        .get_mut(&unmet)
        .unwrap()
        .used
        .insert(role("owed"), held);
    quota(&mut fake, "owed", "cpus:5", "");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(
        (cpus(&offers, "owed"), cpus(&offers, "greedy")),
        (3_000, 1_000)
    );
}

#[test]
fn agents_withheld_by_a_quota_are_revisited() {
    let mut fake = Fake::default();
    fake.add_agent(1, "cpus:2;mem:100");
    fake.add_agent(2, "cpus:2;mem:100");
    let id = fake.add_framework("a", &["limited"]);
    quota(&mut fake, "limited", "", "cpus:2;mem:100");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let first = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&first, "a"), 2_000);
    assert_eq!(allocator.next_deadline(), Some(seconds(0) + HELD_INTERVAL));
    fake.give_back(&first[0]);
    // Declining this agent frees quota for the other one.
    let minute = std::time::Duration::from_secs(60);
    let NewOffer {
        role: of,
        agent,
        resources,
        ..
    } = &first[0];
    allocator.declined(&id, of, *agent, resources, minute, seconds(0));
    allocator.touch(*agent);
    allocator.framework_changed(&id);
    assert!(settle(&mut allocator, seconds(0), &mut fake).is_empty());
    let second = settle(&mut allocator, seconds(1), &mut fake);
    assert_eq!(cpus(&second, "a"), 2_000);
    assert_ne!(second[0].agent, *agent);
}

#[test]
fn reservations_count_toward_a_limit_until_it_is_removed() {
    let mut fake = Fake::default();
    fake.add_agent(1, "cpus:4;mem:100");
    fake.add_framework("a", &["limited"]);
    quota(&mut fake, "limited", "", "cpus:3");
    let view = fake.quotas.get_mut(&role("limited")).unwrap();
    view.reserved = amounts("cpus:2");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&offers, "a"), 1_000);
    fake.quotas.clear();
    allocator.roles_changed();
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&offers, "a"), 3_000);
}

#[test]
fn a_quota_change_alone_requests_a_pass() {
    let mut fake = Fake::default();
    fake.add_agent(1, "cpus:4;mem:100");
    fake.add_framework("a", &["limited"]);
    quota(&mut fake, "limited", "", "cpus:0;mem:0");
    let mut allocator = Allocator::new(Prng::new(1), &fake);
    assert!(settle(&mut allocator, seconds(0), &mut fake).is_empty());
    assert!(!allocator.is_wanted());
    fake.quotas.clear();
    allocator.roles_changed();
    assert!(allocator.is_wanted());
    let offers = settle(&mut allocator, seconds(0), &mut fake);
    assert_eq!(cpus(&offers, "a"), 4_000);
    assert!(!allocator.is_wanted());
}

/// A cluster of roles with quotas.
#[derive(Clone, Debug)]
struct Cluster {
    agents: Vec<u64>,
    /// Each role's CPU guarantee, CPU limit and number of frameworks.
    roles: Vec<(u64, Option<u64>, usize)>,
    /// The offers that are declined in each round.
    back: Vec<Vec<usize>>,
    seed: u64,
}

fn cluster() -> impl Strategy<Value = Cluster> {
    let role = (0_u64..6, prop::option::of(0_u64..8), 0_usize..3);
    let role = role.prop_map(|(least, most, frameworks)| {
        let least = most.map_or(least, |most| least.min(most));
        (least, most, frameworks)
    });
    (
        prop::collection::vec(1_u64..5, 1..12),
        prop::collection::vec(role, 1..6),
        prop::collection::vec(prop::collection::vec(0_usize..40, 0..6), 1..6),
        any::<u64>(),
    )
        .prop_map(|(agents, roles, back, seed)| Cluster {
            agents,
            roles,
            back,
            seed,
        })
}

fn used(fake: &Fake) -> BTreeMap<Role, i64> {
    let mut used: BTreeMap<Role, i64> = BTreeMap::new();
    for framework in fake.frameworks.values() {
        for (role, resources) in &framework.used {
            *used.entry(role.top()).or_default() += resources.scalar("cpus").0;
        }
    }
    used
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(160))]

    /// Limits hold, unmet guarantees keep their headroom if capacity allows, no resource is offered twice, and
    /// everything else is offered.
    #[test]
    fn limits_and_guarantees_hold(cluster in cluster()) {
        let mut fake = Fake::default();
        for (number, size) in cluster.agents.iter().enumerate() {
            fake.add_agent(number as u64, &format!("cpus:{size};mem:10"));
        }
        let total: i64 = cluster.agents.iter().map(|size| *size as i64 * 1_000).sum();
        for (at, (least, most, frameworks)) in cluster.roles.iter().enumerate() {
            let limits = most.map_or(String::new(), |most| format!("cpus:{most}"));
            quota(&mut fake, &format!("r{at}"), &format!("cpus:{least}"), &limits);
            for number in 0..*frameworks {
                let below = ["", "/x"][number % 2];
                fake.add_framework(&format!("f{at}-{number}"), &[&format!("r{at}{below}")]);
            }
        }
        fake.add_framework("plain", &["plain"]);
        let mut allocator = Allocator::new(Prng::new(cluster.seed), &fake);
        let mut out: Vec<NewOffer> = Vec::new();
        for (round, back) in cluster.back.iter().enumerate() {
            out.extend(settle(&mut allocator, seconds(round as u64 * 2), &mut fake));
            let used = used(&fake);
            let free: i64 = fake.agents.values().map(|agent| agent.free.scalar("cpus").0).sum();
            prop_assert_eq!(used.values().sum::<i64>() + free, total);
            let (mut missing, mut missed_by_the_active, mut guaranteed) = (0, 0, 0);
            let mut beyond = used.get(&role("plain")).copied().unwrap_or(0);
            for (at, (least, most, frameworks)) in cluster.roles.iter().enumerate() {
                let own = used.get(&role(&format!("r{at}"))).copied().unwrap_or(0);
                prop_assert!(most.is_none_or(|most| own <= most as i64 * 1_000));
                let least = *least as i64 * 1_000;
                guaranteed += least;
                beyond += (own - least).max(0);
                let missed = (least - own).max(0);
                missing += missed;
                if *frameworks > 0 {
                    missed_by_the_active += missed;
                }
            }
            prop_assert!(missed_by_the_active == 0 || free == 0);
            // Only headroom for unmet guarantees stays free. Later rounds keep earlier allocations, so the bound on
            // allocations beyond guarantees is checked in the first round only.
            prop_assert!(free <= missing, "{free} is left, {missing} is held back");
            if round == 0 {
                prop_assert!(beyond <= (total - guaranteed).max(0), "{beyond} was given away");
            }
            for pick in back {
                if !out.is_empty() {
                    let offer = out.swap_remove(pick % out.len());
                    fake.give_back(&offer);
                    allocator.touch(offer.agent);
                    allocator.framework_changed(&offer.framework);
                }
            }
        }
    }

    /// Quota that any framework releases is offered again within a second.
    #[test]
    fn no_framework_starves_under_a_shared_limit(sizes in prop::collection::vec(1_u64..5, 2..8), seed in any::<u64>()) {
        let mut fake = Fake::default();
        for (number, size) in sizes.iter().enumerate() {
            fake.add_agent(number as u64, &format!("cpus:{size};mem:10"));
        }
        fake.add_framework("one", &["limited"]);
        fake.add_framework("two", &["limited"]);
        quota(&mut fake, "limited", "", "cpus:1");
        let mut allocator = Allocator::new(Prng::new(seed), &fake);
        let mut served = [0, 0];
        for round in 0..6 {
            let offers = settle(&mut allocator, seconds(round * 2), &mut fake);
            prop_assert_eq!(offers.len(), 1);
            served[usize::from(offers[0].framework.as_str() == "two")] += 1;
            fake.give_back(&offers[0]);
            allocator.touch(offers[0].agent);
            allocator.framework_changed(&offers[0].framework);
        }
        prop_assert_eq!(served, [3, 3]);
    }
}
