//! Weights and quotas, and their effect on offers.

use std::sync::Arc;

use shoal_api::operation::Change;
use shoal_api::{Amount, Amounts, NodeId, OfferId, Quota, Role, Weight};
use shoal_ledger::Module;
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Effect, OffersCommand, Outcome, QuotaChange, Refusal};

use crate::operations::{Fixture, reserved};

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

fn weights(fixture: &mut Fixture, given: &[(&str, f64)]) -> Vec<Effect> {
    let weight = |(name, value): &(&str, f64)| (role(name), Weight::from_f64(*value).unwrap());
    let weights = given.iter().map(weight).collect();
    let (result, effects) = fixture
        .world
        .apply(OffersCommand::WeightsUpdated { weights });
    assert_eq!(result, Ok(Outcome::Done));
    fixture.world.offers.check().unwrap();
    effects
}

#[test]
fn changing_the_weight_of_an_active_role_rescinds_all_offers() {
    let mut fixture = Fixture::new(None);
    fixture.offer();
    let offers = |fixture: &Fixture| fixture.world.offers.offers().count();
    weights(&mut fixture, &[("nobody", 3.0), ("web", 1.0)]);
    assert_eq!(offers(&fixture), 1, "no active role changed its weight");
    let effects = weights(&mut fixture, &[("web", 2.5)]);
    assert!(effects.contains(&Effect::RolesChanged));
    assert_eq!(offers(&fixture), 0);
    fixture.offer();
    weights(&mut fixture, &[("web", 2.5)]);
    assert_eq!(offers(&fixture), 1, "it had that weight");
    let all: Vec<(String, String)> = fixture
        .world
        .offers
        .weights()
        .map(|(role, weight)| (role.to_string(), weight.to_string()))
        .collect();
    let expected = [("nobody", "3"), ("web", "2.5")];
    assert_eq!(
        all,
        expected.map(|(role, weight)| (role.to_owned(), weight.to_owned()))
    );
}

fn amounts(given: &[(&str, i64)]) -> Amounts {
    let amount = |(name, whole): &(&str, i64)| (Arc::from(*name), Amount(whole * 1_000));
    given.iter().map(amount).collect()
}

fn quota(guarantees: &[(&str, i64)], limits: &[(&str, i64)]) -> Quota {
    Quota {
        guarantees: amounts(guarantees),
        limits: amounts(limits),
    }
}

fn apply(fixture: &mut Fixture, command: OffersCommand) -> Result<Outcome, Refusal> {
    let result = fixture.world.apply(command).0;
    fixture.world.offers.check().unwrap();
    result
}

fn update(fixture: &mut Fixture, name: &str, quota: Quota, force: bool) -> Result<(), String> {
    let quotas = vec![(role(name), quota)];
    let result = apply(
        fixture,
        OffersCommand::QuotasChanged(QuotaChange::Update { quotas, force }),
    );
    result.map(|_| ()).map_err(|why| why.to_string())
}

fn offered(fixture: &Fixture) -> Vec<OfferId> {
    fixture
        .world
        .offers
        .offers()
        .map(|row| row.offer.id)
        .collect()
}

/// The stage's agent has 4 cpus, 1024 MB and 100 MB of disk; its framework has the roles web and db.
#[test]
fn invalid_quotas_get_mesos_messages() {
    let mut fixture = Fixture::new(None);
    let capacity = "'cpus:4; disk:100; mem:1024'";
    let much = quota(&[("cpus", 5)], &[]);
    let why = format!(
        "Invalid QuotaConfig: total quota guarantees 'cpus:5' exceed cluster capacity {capacity} (use \
         'force' flag to bypass this check)"
    );
    assert_eq!(update(&mut fixture, "q1", much.clone(), false), Err(why));
    assert_eq!(update(&mut fixture, "q1", much, true), Ok(()));
    let unknown = quota(&[("gpus", 1)], &[]);
    let why = format!(
        "Invalid QuotaConfig: total quota guarantees 'cpus:5; gpus:1' exceed cluster capacity {capacity} \
         (use 'force' flag to bypass this check)"
    );
    assert_eq!(update(&mut fixture, "q2", unknown, false), Err(why));
    assert_eq!(update(&mut fixture, "q1", Quota::default(), false), Ok(()));
    assert_eq!(fixture.world.offers.quotas().count(), 0);

    fixture
        .operator(Change::Reserve(reserved("cpus:3", "web")))
        .unwrap();
    let little = quota(&[], &[("cpus", 2)]);
    let why = "Invalid QuotaConfig: Role 'web' is already consuming 'cpus:3'; this is more than the \
               requested limits 'cpus:2' (use 'force' flag to bypass this check)";
    assert_eq!(
        update(&mut fixture, "web", little.clone(), false),
        Err(why.to_owned())
    );
    assert_eq!(update(&mut fixture, "web", little, true), Ok(()));

    let set = |name: &str, cpus, force| {
        OffersCommand::QuotasChanged(QuotaChange::Set {
            role: role(name),
            amounts: amounts(&[("cpus", cpus)]),
            force,
        })
    };
    let twice = apply(&mut fixture, set("web", 1, true)).unwrap_err();
    let why = "Failed to validate set quota request: Cannot set quota for role 'web' which already has \
               quota";
    assert_eq!(twice, Refusal::InvalidOperation(Arc::from(why)));
    let over = apply(&mut fixture, set("old", 9, false)).unwrap_err();
    let why = format!(
        "Quota guarantees overcommit the cluster (use 'force' to bypass this check): Total quota \
         guarantees 'cpus:9' exceed cluster capacity {capacity}"
    );
    assert_eq!(over, Refusal::Conflict(Arc::from(why)));
    assert_eq!(apply(&mut fixture, set("old", 1, false)), Ok(Outcome::Done));
    let remove = || OffersCommand::QuotasChanged(QuotaChange::Remove { role: role("old") });
    assert_eq!(apply(&mut fixture, remove()), Ok(Outcome::Done));
    let why = "Failed to remove quota: Role 'old' has no quota set";
    let gone = apply(&mut fixture, remove()).unwrap_err();
    assert_eq!(gone, Refusal::InvalidOperation(Arc::from(why)));
}

#[test]
fn offers_beyond_a_limit_are_rescinded_or_skipped() {
    let mut fixture = Fixture::new(None);
    let offer = fixture.offer();
    assert_eq!(
        update(&mut fixture, "web", quota(&[], &[("cpus", 4)]), false),
        Ok(())
    );
    assert_eq!(offered(&fixture), [offer], "the offer is within the limit");
    assert_eq!(
        update(&mut fixture, "web", quota(&[], &[("cpus", 3)]), false),
        Ok(())
    );
    assert_eq!(offered(&fixture), [], "offers do not block a lower limit");
    let agent = fixture.agent();
    let resources = fixture.world.offers.agent(agent).unwrap().free.clone();
    let framework = fixture.world.offers.frameworks().next().unwrap().0.clone();
    let plan = |name: &str| OffersCommand::OffersMade {
        offers: vec![NewOffer {
            framework: framework.clone(),
            role: role(name),
            agent,
            resources: resources.clone(),
        }],
    };
    let made = |made, skipped| Ok(Outcome::OffersMade { made, skipped });
    assert_eq!(apply(&mut fixture, plan("web")), made(0, 1));
    assert_eq!(apply(&mut fixture, plan("db")), made(1, 0));
}

#[test]
fn a_guarantee_rescinds_the_offers_of_other_roles() {
    let mut fixture = Fixture::new(None);
    let offer = fixture.offer();
    assert_eq!(
        update(&mut fixture, "db", quota(&[("ports", 0)], &[]), false),
        Ok(())
    );
    assert_eq!(offered(&fixture), [offer]);
    assert_eq!(
        update(&mut fixture, "db", quota(&[("cpus", 1)], &[]), false),
        Ok(())
    );
    assert_eq!(offered(&fixture), []);
    let offer = fixture.offer();
    assert_eq!(
        update(&mut fixture, "web", quota(&[("cpus", 1)], &[]), false),
        Ok(())
    );
    assert_eq!(
        offered(&fixture),
        [offer],
        "a role with a guarantee keeps its offer"
    );
}

#[test]
fn a_reservation_rescinds_offers_from_a_role_at_its_limit() {
    let mut fixture = Fixture::new(None);
    assert_eq!(
        update(&mut fixture, "web", quota(&[], &[("cpus", 4)]), false),
        Ok(())
    );
    fixture.offer();
    fixture.world.add_agent("b", 2, "cpus:4;mem:1024");
    fixture.world.open("b", NodeId(1)).0.unwrap();
    let other = fixture.world.agents["b"].id.unwrap();
    let change = Change::Reserve(reserved("cpus:1", "web/x"));
    let command = OffersCommand::AgentOperated {
        agent: other,
        change,
        principal: None,
    };
    assert_eq!(apply(&mut fixture, command), Ok(Outcome::Done));
    assert_eq!(offered(&fixture), []);
    assert_eq!(
        fixture.world.offers.consumed(&role("web")).to_string(),
        "cpus:1"
    );
}
