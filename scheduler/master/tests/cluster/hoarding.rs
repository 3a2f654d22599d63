//! An unanswered offer is rescinded only if another framework is waiting.

use super::*;

fn offers_of(cluster: &Cluster, framework: &FrameworkId) -> Vec<OfferId> {
    let state = cluster.masters[&cluster.leader()].state();
    let rows = state.offers.offers_of(framework);
    rows.map(|row| row.offer.id).collect()
}

#[test]
fn an_offer_that_lies_goes_to_who_waits() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let holder = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let stage = Stage::set(&mut cluster, holder);
    stage.live(&mut cluster, 60);
    let (_, busy, _) = cluster.subscribe(leader);
    stage.live(&mut cluster, 60);
    assert_eq!(offers_of(&cluster, &stage.framework), [stage.offer.id]);
    stage.live(&mut cluster, 35);
    assert!(offers_of(&cluster, &stage.framework).is_empty());
    assert_eq!(offers_of(&cluster, &busy).len(), 1);
    let told = |notice: &Notice| *notice == Notice::Rescind(stage.offer.id);
    assert!(cluster.notices.iter().any(|(_, _, notice)| told(notice)));
    // Neither framework answers, so they take turns.
    stage.live(&mut cluster, 155);
    assert_eq!(offers_of(&cluster, &stage.framework).len(), 1);
    assert!(offers_of(&cluster, &busy).is_empty());
}

#[test]
fn an_offer_that_nobody_waits_for_may_lie() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let stage = Stage::set(&mut cluster, leader);
    stage.live(&mut cluster, 400);
    assert_eq!(offers_of(&cluster, &stage.framework), [stage.offer.id]);
}
