//! Deferred declines and repeated offers.

use super::*;

/// The number of a framework's outstanding offers at the leader.
fn out(cluster: &Cluster, framework: &FrameworkId) -> usize {
    let leader = &cluster.masters[&cluster.leader()];
    leader.state().offers.offers_of(framework).count()
}

#[test]
fn a_decline_waits_while_nobody_else_wants_the_offer() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let stage = Stage::set(&mut cluster, leader);
    let decline = |offers: Vec<shoal_api::OfferId>| Call::Decline {
        offers,
        filters: Filters::default(),
    };
    let call = stage.call(decline(vec![stage.offer.id]));
    assert!(matches!(cluster.ask(leader, call), Answer::Done));
    cluster.run(Duration::from_secs(5));
    assert_eq!(out(&cluster, &stage.framework), 1, "nothing was written");
    // An unrelated entry flushes the decline, and the next framework is offered the resources.
    let (_, other, _) = cluster.subscribe(leader);
    assert_eq!(out(&cluster, &stage.framework), 0);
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
    let stage = Stage::set(&mut cluster, holder);
    let proposed = |cluster: &Cluster| cluster.masters[&leader].stats().proposed;
    let (before, filters) = (proposed(&cluster), Filters::default());
    let offers = vec![stage.offer.id];
    cluster.ask(holder, stage.call(Call::Decline { offers, filters }));
    cluster.run(Duration::from_secs(6));
    let alias = last_offer(&mut cluster);
    assert_ne!(alias, stage.offer.id);
    assert_eq!(proposed(&cluster), before);

    // The declined id is spent. The alias works, also through another master.
    for (master, id, left) in [(holder, stage.offer.id, 1), (leader, alias, 0)] {
        let accept = Call::Accept {
            offers: vec![Ok(id)],
            launches: Vec::new(),
            filters,
        };
        cluster.ask(master, stage.call(accept));
        assert_eq!(out(&cluster, &stage.framework), left);
    }
}

#[test]
fn a_repeated_offer_is_rescinded_under_its_alias() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let stage = Stage::set(&mut cluster, leader);
    let (offers, filters) = (vec![stage.offer.id], Filters::default());
    cluster.ask(leader, stage.call(Call::Decline { offers, filters }));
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
fn decline_all(cluster: &mut Cluster, stage: &Stage, agents: &[Conn], time: Duration) {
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
            let decline = stage.call(Call::Decline { offers, filters });
            assert!(matches!(cluster.ask(stage.on, decline), Answer::Done));
        }
        for conn in agents {
            let (conn, message) = (*conn, AgentMessage::Pong);
            cluster.step(stage.on, Input::Session { conn, message });
        }
    }
}

#[test]
fn offers_that_were_made_apart_come_together() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let stage = Stage::set(&mut cluster, leader);
    decline_all(
        &mut cluster,
        &stage,
        &[stage.agent_conn],
        Duration::from_secs(2),
    );
    let agents = [stage.agent_conn, cluster.agent(leader, 101)];
    decline_all(&mut cluster, &stage, &agents, Duration::from_secs(15));
    let proposed = |cluster: &Cluster| cluster.masters[&leader].stats().proposed;
    let before = proposed(&cluster);
    decline_all(&mut cluster, &stage, &agents, Duration::from_secs(400));
    let entries = proposed(&cluster) - before;
    assert!((2..=4).contains(&entries), "{entries} entries in 400 s");
    let state = cluster.masters[&leader].state();
    let offers = state.offers.offers_of(&stage.framework).count();
    assert_eq!(offers, 2, "both agents are offered");
}

#[test]
fn a_lone_framework_is_offered_again_when_its_filter_is_over() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let stage = Stage::set(&mut cluster, leader);
    let refuse = Duration::ZERO;
    let decline = stage.call(Call::Decline {
        offers: vec![stage.offer.id],
        filters: Filters { refuse },
    });
    assert!(matches!(cluster.ask(leader, decline), Answer::Done));
    cluster.run(Duration::from_millis(1_500));
    assert_ne!(last_offer(&mut cluster), stage.offer.id);
}

#[test]
fn what_one_role_refuses_is_soon_offered_in_another() {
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
fn what_a_framework_says_after_a_decline_comes_after_it() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let holder = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let stage = Stage::set(&mut cluster, holder);
    let decline = stage.call(Call::Decline {
        offers: vec![stage.offer.id],
        filters: Filters {
            refuse: Duration::from_secs(3_600),
        },
    });
    assert!(matches!(cluster.ask(holder, decline), Answer::Done));
    let revive = stage.call(Call::Revive(BTreeSet::new()));
    assert!(matches!(cluster.ask(holder, revive), Answer::Done));
    cluster.run(Duration::from_millis(1_500));
    let state = cluster.masters[&leader].state();
    let again = state.offers.offers_of(&stage.framework).next();
    assert_ne!(again.expect("an offer").offer.id, stage.offer.id);
}
