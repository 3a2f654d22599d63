//! Deferred declines and repeated offers.

use super::*;

/// The number of a framework's outstanding offers at the leader.
fn out(cluster: &Cluster, framework: &FrameworkId) -> usize {
    let leader = &cluster.masters[&cluster.leader()];
    leader.state().offers.offers_of(framework).count()
}

#[test]
fn a_decline_is_deferred_while_no_other_framework_wants_offers() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let decline = |offers: Vec<shoal_api::OfferId>| Call::Decline {
        offers,
        filters: Filters::default(),
    };
    let call = fixture.call(decline(vec![fixture.offer.id]));
    assert!(matches!(cluster.ask(leader, call), Answer::Done));
    cluster.run(Duration::from_secs(5));
    assert_eq!(out(&cluster, &fixture.framework), 1, "nothing was written");
    // An unrelated entry flushes the decline, and the next framework is offered the resources.
    let (_, other, _) = cluster.subscribe(leader);
    assert_eq!(out(&cluster, &fixture.framework), 0);
    assert_eq!(out(&cluster, &other), 1);
    // While two frameworks want offers, a decline is submitted within a second.
    let back = cluster.masters[&leader].state().offers.offers_of(&other);
    let back: Vec<_> = back.map(|row| row.offer.id).collect();
    let (framework, stream) = cluster.opened.values().last().unwrap().clone();
    assert_eq!(framework, other);
    let call = Request::Call(FrameworkCall {
        framework,
        stream,
        call: decline(back),
    });
    assert!(matches!(cluster.ask(leader, call), Answer::Done));
    cluster.run(Duration::from_millis(1_500));
    assert_eq!(out(&cluster, &other), 0);
}

/// Takes the notices, and returns the offer that was sent last.
fn last_offer(cluster: &mut Cluster) -> shoal_api::OfferId {
    let notices = std::mem::take(&mut cluster.notices).into_iter().rev();
    let mut offers = notices.filter_map(|(_, _, notice)| {
        let Notice::Offers(made) = notice else {
            return None;
        };
        Some(made[0].offer.id)
    });
    offers.next().expect("an offer was sent")
}

#[test]
fn a_lone_framework_gets_its_offer_again_without_a_write() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let holder = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let fixture = Fixture::new(&mut cluster, holder);
    let proposed = |cluster: &Cluster| cluster.masters[&leader].stats().proposed;
    let (before, filters) = (proposed(&cluster), Filters::default());
    let offers = vec![fixture.offer.id];
    cluster.ask(holder, fixture.call(Call::Decline { offers, filters }));
    cluster.run(Duration::from_secs(6));
    let alias = last_offer(&mut cluster);
    assert_ne!(alias, fixture.offer.id);
    assert_eq!(proposed(&cluster), before);

    // The declined id is spent. The alias works, also through another master.
    for (master, id, left) in [(holder, fixture.offer.id, 1), (leader, alias, 0)] {
        let accept = Call::Accept {
            offers: vec![Ok(id)],
            launches: Vec::new(),
            filters,
        };
        cluster.ask(master, fixture.call(accept));
        assert_eq!(out(&cluster, &fixture.framework), left);
    }
}

#[test]
fn a_repeated_offer_is_rescinded_under_its_alias() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let (offers, filters) = (vec![fixture.offer.id], Filters::default());
    cluster.ask(leader, fixture.call(Call::Decline { offers, filters }));
    cluster.run(Duration::from_secs(6));
    let alias = last_offer(&mut cluster);
    // The agent no longer answers, so its session ends.
    cluster.run(Duration::from_secs(90));
    assert!(
        cluster
            .notices
            .iter()
            .any(|(_, _, notice)| *notice == Notice::Rescind(alias))
    );
}

/// Declines every offer immediately for this long, while the agents answer pings.
fn decline_all(cluster: &mut Cluster, fixture: &Fixture, agents: &[Conn], time: Duration) {
    let end = cluster.now + time;
    while cluster.now < end {
        cluster.run(Duration::from_millis(100));
        let mut offers = Vec::new();
        for (_, _, notice) in std::mem::take(&mut cluster.notices) {
            if let Notice::Offers(made) = notice {
                offers.extend(made.iter().map(|made| made.offer.id));
            }
        }
        if !offers.is_empty() {
            let filters = Filters::default();
            let decline = fixture.call(Call::Decline { offers, filters });
            assert!(matches!(cluster.ask(fixture.on, decline), Answer::Done));
        }
        for conn in agents {
            let (conn, message) = (*conn, AgentMessage::Pong);
            cluster.step(fixture.on, Input::Session { conn, message });
        }
    }
}

#[test]
fn staggered_offers_merge_into_one_batch() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    decline_all(
        &mut cluster,
        &fixture,
        &[fixture.agent_conn],
        Duration::from_secs(2),
    );
    let agents = [fixture.agent_conn, cluster.agent(leader, 101)];
    decline_all(&mut cluster, &fixture, &agents, Duration::from_secs(15));
    let proposed = |cluster: &Cluster| cluster.masters[&leader].stats().proposed;
    let before = proposed(&cluster);
    decline_all(&mut cluster, &fixture, &agents, Duration::from_secs(400));
    let entries = proposed(&cluster) - before;
    assert!((2..=4).contains(&entries), "{entries} entries in 400 s");
    let state = cluster.masters[&leader].state();
    let offers = state.offers.offers_of(&fixture.framework).count();
    assert_eq!(offers, 2, "both agents are offered");
}

#[test]
fn an_offer_is_repeated_when_its_filter_expires() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let refuse = Duration::ZERO;
    let decline = fixture.call(Call::Decline {
        offers: vec![fixture.offer.id],
        filters: Filters { refuse },
    });
    assert!(matches!(cluster.ask(leader, decline), Answer::Done));
    cluster.run(Duration::from_millis(1_500));
    assert_ne!(last_offer(&mut cluster), fixture.offer.id);
}

#[test]
fn resources_declined_in_one_role_are_offered_in_another() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    cluster.agent(leader, 100);
    let (_, framework, stream) = cluster.subscribe_as(leader, |info| {
        info.roles = ["a", "b"].map(|role| Role::new(role).unwrap()).into();
        info.capabilities = BTreeSet::from([Capability::MultiRole]);
    });
    cluster.run(Duration::from_secs(2));
    let role = |cluster: &Cluster| {
        let state = cluster.masters[&leader].state();
        let offer = state.offers.offers_of(&framework).next();
        let offer = &offer.expect("an offer").offer;
        (offer.id, offer.role.clone())
    };
    let (offer, refused) = role(&cluster);
    let refuse = Duration::from_secs(3_600);
    let decline = Request::Call(FrameworkCall {
        framework: framework.clone(),
        stream,
        call: Call::Decline {
            offers: vec![offer],
            filters: Filters { refuse },
        },
    });
    assert!(matches!(cluster.ask(leader, decline), Answer::Done));
    cluster.run(Duration::from_secs(3));
    assert_ne!(role(&cluster).1, refused);
}

#[test]
fn a_call_does_not_overtake_a_deferred_decline() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let holder = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let fixture = Fixture::new(&mut cluster, holder);
    let decline = fixture.call(Call::Decline {
        offers: vec![fixture.offer.id],
        filters: Filters {
            refuse: Duration::from_secs(3_600),
        },
    });
    assert!(matches!(cluster.ask(holder, decline), Answer::Done));
    let revive = fixture.call(Call::Revive(BTreeSet::new()));
    assert!(matches!(cluster.ask(holder, revive), Answer::Done));
    cluster.run(Duration::from_millis(1_500));
    let state = cluster.masters[&leader].state();
    let again = state.offers.offers_of(&fixture.framework).next();
    assert_ne!(again.expect("an offer").offer.id, fixture.offer.id);
}
