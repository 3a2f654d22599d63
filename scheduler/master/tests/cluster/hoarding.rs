//! An unanswered offer is rescinded only if another framework is waiting.

use super::*;

fn offers_of(cluster: &Cluster, framework: &FrameworkId) -> Vec<OfferId> {
    let state = cluster.masters[&cluster.leader()].state();
    let rows = state.offers.offers_of(framework);
    rows.map(|row| row.offer.id).collect()
}

#[test]
fn a_hoarded_offer_goes_to_a_waiting_framework() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let holder = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let fixture = Fixture::new(&mut cluster, holder);
    fixture.live(&mut cluster, 60);
    let (_, busy, _) = cluster.subscribe(leader);
    fixture.live(&mut cluster, 60);
    assert_eq!(offers_of(&cluster, &fixture.framework), [fixture.offer.id]);
    fixture.live(&mut cluster, 35);
    assert!(offers_of(&cluster, &fixture.framework).is_empty());
    assert_eq!(offers_of(&cluster, &busy).len(), 1);
    let sent = |notice: &Notice| *notice == Notice::Rescind(fixture.offer.id);
    assert!(cluster.notices.iter().any(|(_, _, notice)| sent(notice)));
    // Neither framework answers, so they take turns.
    fixture.live(&mut cluster, 155);
    assert_eq!(offers_of(&cluster, &fixture.framework).len(), 1);
    assert!(offers_of(&cluster, &busy).is_empty());
}

#[test]
fn an_unanswered_offer_stays_if_no_framework_waits() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    fixture.live(&mut cluster, 400);
    assert_eq!(offers_of(&cluster, &fixture.framework), [fixture.offer.id]);
}
