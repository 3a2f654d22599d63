//! Oversubscription: offering, allocating and rescinding revocable resources.

use std::sync::Arc;

use crate::operations::Fixture;
use crate::world;
use shoal_api::call::{AgentName, Filters, Launch};
use shoal_api::notice::Notice;
use shoal_api::{
    AgentId, Amount, Epoch, Generation, NodeId, OfferId, Prng, Resources, StreamId, TaskKey,
    TaskState, Terms,
};
use shoal_ledger::Module;
use shoal_offers::{Lent, OffersCommand, Outcome, Refusal};

/// Parses resources and marks them revocable.
fn revocable(text: &str) -> Resources {
    let revocable = |_: &_| Terms {
        revocable: true,
        ..Terms::default()
    };
    let plain = Resources::parse(text).expect(text);
    plain.on_terms(revocable).expect(text)
}

/// Launches a task on revocable resources.
pub fn launch(agent: AgentId, id: &str, resources: &str) -> Launch {
    let mut spec = (*world::spec(id, "mem:32")).clone();
    spec.resources.add(&revocable(resources)).expect(resources);
    Launch::Task {
        agent: AgentName::Id(agent),
        spec: Arc::new(spec),
    }
}

/// A random estimate of oversubscribed resources.
pub fn random(rng: &mut Prng, agent: AgentId, epoch: Epoch) -> OffersCommand {
    let mut resources = Resources::scalar_of("cpus", Amount(rng.below(8) as i64 * 300));
    let mem = Resources::scalar_of("mem", Amount(rng.below(3) as i64 * 64_000));
    resources.add(&mem).expect("they have two names");
    OffersCommand::Lends(Lent {
        agent,
        epoch,
        resources,
    })
}

/// Reports an estimate, and returns the number of offers that it rescinds.
fn lend(fixture: &mut Fixture, resources: &str) -> usize {
    let resources = match resources {
        "" => Resources::new(),
        some => Resources::parse(some).expect(some),
    };
    let own = &fixture.world.agents["a"];
    let command = OffersCommand::Lends(Lent {
        agent: own.id.unwrap(),
        epoch: own.epoch,
        resources,
    });
    let (result, effects) = fixture.world.apply(command);
    fixture.world.offers.check().unwrap();
    let notices = world::notices(&effects);
    let rescinded = notices
        .iter()
        .filter(|(_, n)| matches!(n, Notice::Rescind(_)));
    assert_eq!(result, Ok(Outcome::Done));
    rescinded.count()
}

/// Accepts an offer with a revocable task.
fn borrow(fixture: &mut Fixture, offer: OfferId, resources: &str) -> TaskKey {
    let command = OffersCommand::Accepted {
        framework: fixture.framework.clone(),
        stream: StreamId(1),
        offers: vec![Ok(offer)],
        launches: vec![launch(fixture.agent(), "t", resources)],
        filters: Filters::default(),
        claim: None,
    };
    let Ok(Outcome::Accepted { launched, .. }) = fixture.world.apply(command).0 else {
        panic!("a framework may accept");
    };
    fixture.world.offers.check().unwrap();
    launched[0].clone()
}

#[test]
fn revocable_resources_follow_the_estimate() {
    let mut fixture = Fixture::new(None);
    let own = "cpus:4; disk:100; mem:1024";
    assert_eq!(lend(&mut fixture, "cpus:2;mem:64"), 0);
    let all = "cpus:4; cpus{REV}:2; disk:100; mem:1024; mem{REV}:64";
    assert_eq!((&*fixture.total(), &*fixture.free()), (all, all));

    fixture.offer();
    assert_eq!(
        lend(&mut fixture, "cpus:3;mem:64"),
        0,
        "a higher estimate rescinds nothing"
    );
    assert_eq!(fixture.free(), "cpus{REV}:1");
    assert_eq!(
        lend(&mut fixture, "cpus:3"),
        1,
        "a lower estimate rescinds the offer"
    );
    assert_eq!(fixture.free(), "cpus:4; cpus{REV}:3; disk:100; mem:1024");

    let offer = fixture.offer();
    let task = borrow(&mut fixture, offer, "cpus:2");
    assert_eq!(lend(&mut fixture, "cpus:0.5"), 0);
    let total = "cpus:4; cpus{REV}:2; disk:100; mem:1024";
    assert_eq!(
        fixture.total(),
        total,
        "allocated resources stay in the total"
    );
    assert_eq!(fixture.free(), "cpus:4; disk:100; mem:992");

    fixture.world.progress("a", &task, TaskState::Gone);
    fixture.world.send("a").0.unwrap();
    fixture.world.offers.check().unwrap();
    let after = "cpus:4; cpus{REV}:0.5; disk:100; mem:1024";
    assert_eq!((&*fixture.total(), &*fixture.free()), (after, after));
    lend(&mut fixture, "");
    assert_eq!((&*fixture.total(), &*fixture.free()), (own, own));
}

#[test]
fn the_estimate_survives_a_reconnect_but_not_a_restart() {
    let mut fixture = Fixture::new(None);
    lend(&mut fixture, "cpus:2");
    let offer = fixture.offer();
    borrow(&mut fixture, offer, "cpus:0.5");
    fixture.offer();
    let offers = |fixture: &Fixture| fixture.world.offers.offers().count();
    fixture.world.open("a", NodeId(2)).0.unwrap();
    fixture.world.offers.check().unwrap();
    assert_eq!(offers(&fixture), 1, "another session changes nothing");

    fixture.world.agents.get_mut("a").unwrap().generation = Generation(2);
    fixture.world.open("a", NodeId(2)).0.unwrap();
    fixture.world.offers.check().unwrap();
    assert_eq!(offers(&fixture), 0);
    assert_eq!(fixture.free(), "cpus:4; disk:100; mem:992");
    assert_eq!(
        fixture.total(),
        "cpus:4; cpus{REV}:0.5; disk:100; mem:1024",
        "what the task holds"
    );
}

#[test]
fn estimates_are_capped_and_stale_ones_refused() {
    let mut fixture = Fixture::new(None);
    lend(&mut fixture, "cpus:9;gpus:1;ports:[1-9]");
    let all = "cpus:4; cpus{REV}:4; disk:100; mem:1024";
    assert_eq!(fixture.total(), all);
    let (agent, epoch) = (fixture.agent(), Epoch(0));
    let command = OffersCommand::Lends(Lent {
        agent,
        epoch,
        resources: Resources::new(),
    });
    let refused = fixture.world.apply(command).0.unwrap_err();
    assert!(matches!(refused, Refusal::OldSession { .. }), "{refused}");
    assert_eq!(fixture.total(), all);
}
