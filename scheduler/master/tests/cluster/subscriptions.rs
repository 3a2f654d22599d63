//! Subscriptions, framework failover, offer timeouts and reconciliation.

use shoal_api::check::{Findings, Found};
use shoal_api::executor::Words;

use super::*;

fn offers_of(cluster: &Cluster, framework: &FrameworkId) -> Vec<OfferId> {
    let state = cluster.masters[&cluster.leader()].state();
    let rows = state.offers.offers_of(framework);
    rows.map(|row| row.offer.id).collect()
}

/// The number of status updates sent on a stream.
fn updates(cluster: &Cluster, at: Conn) -> usize {
    let sent = cluster.notices.iter().filter(|(_, conn, _)| *conn == at);
    sent.filter(|(_, _, notice)| matches!(notice, Notice::Update(_)))
        .count()
}

#[test]
fn a_suppressed_subscription_gets_no_offers_until_it_revives() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    cluster.agent(leader, 100);
    let suppressed = |info: &mut FrameworkInfo| info.suppressed.clone_from(&info.roles);
    let (_, framework, _) = cluster.subscribe_as(leader, suppressed);
    cluster.run(Duration::from_secs(5));
    assert_eq!(offers_of(&cluster, &framework), []);
    let again = |info: &mut FrameworkInfo| {
        suppressed(info);
        info.id = Some(framework.clone());
    };
    let (_, same, stream) = cluster.subscribe_as(leader, again);
    assert_eq!(same, framework);
    cluster.run(Duration::from_secs(5));
    assert_eq!(offers_of(&cluster, &framework), []);
    let revive = Request::Call(FrameworkCall {
        framework: framework.clone(),
        stream,
        call: Call::Revive(BTreeSet::new()),
    });
    assert!(matches!(cluster.ask(leader, revive), Answer::Done));
    cluster.run(Duration::from_secs(1));
    assert_eq!(offers_of(&cluster, &framework).len(), 1);
}

#[test]
fn a_failover_updates_the_info_and_resends_unacknowledged_updates() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let other = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let fixture = Fixture::new(&mut cluster, leader);
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    let state = cluster.masters[&leader].state();
    let key = state.offers.tasks().next().expect("it is launched").key;
    let running = cluster.status(&key.clone(), 1, TaskState::Running);
    let (conn, message) = (fixture.agent_conn, AgentMessage::Update(running));
    cluster.step(leader, Input::Session { conn, message });
    cluster.run(Duration::from_secs(1));

    let (next, same, _) = cluster.subscribe_as(other, |info| {
        info.id = Some(fixture.framework.clone());
        info.name = Arc::from("next");
    });
    assert_eq!(same, fixture.framework);
    assert_eq!(updates(&cluster, next), 1);
    let state = cluster.masters[&leader].state();
    let row = state.offers.framework(&same).expect("it is there");
    assert_eq!(&*row.info.name, "next");
    // An unacknowledged update is resent after 10 s, and the interval then doubles.
    let mut times = Vec::new();
    for second in 1..=75 {
        let before = updates(&cluster, next);
        fixture.live(&mut cluster, 1);
        if updates(&cluster, next) > before {
            times.push(second);
        }
    }
    assert_eq!(times, [10, 30, 70]);
}

#[test]
fn only_unanswered_offers_time_out() {
    let tuning = Tuning {
        offer_timeout: Some(Duration::from_secs(8)),
        ..Tuning::default()
    };
    let mut cluster = Cluster::tuned(1, &tuning);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let rescinded = |cluster: &Cluster, offer: OfferId| {
        let sent = |notice: &Notice| *notice == Notice::Rescind(offer);
        cluster.notices.iter().any(|(_, _, notice)| sent(notice))
    };
    fixture.live(&mut cluster, 10);
    assert!(rescinded(&cluster, fixture.offer.id));
    let again = offers_of(&cluster, &fixture.framework);
    assert_eq!(again.len(), 1, "it is offered again at once");
    let accept = fixture.accept(again[0]);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    fixture.live(&mut cluster, 6);
    let rest = offers_of(&cluster, &fixture.framework);
    let decline = fixture.call(Call::Decline {
        offers: rest.clone(),
        filters: Filters::default(),
    });
    assert!(matches!(cluster.ask(leader, decline), Answer::Done));
    fixture.live(&mut cluster, 10);
    assert_eq!(rest.len(), 1, "what the task left is offered, too");
    assert!(!rescinded(&cluster, again[0]) && !rescinded(&cluster, rest[0]));
}

#[test]
fn reconciliation_includes_check_results() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    let state = cluster.masters[&leader].state();
    let key = state.offers.tasks().next().expect("it is launched").key;
    let findings = Findings {
        healthy: Some(true),
        check: Some(Found::Command(Some(1))),
    };
    let checked = StatusUpdate {
        source: Source::Checked(findings),
        ..cluster.status(&key.clone(), 1, TaskState::Running)
    };
    let (conn, message) = (fixture.agent_conn, AgentMessage::Update(checked));
    cluster.step(leader, Input::Session { conn, message });
    let ask = fixture.call(Call::Reconcile(Vec::new()));
    assert!(matches!(cluster.ask(leader, ask), Answer::Done));
    cluster.run(Duration::from_secs(1));
    let sent = cluster
        .notices
        .iter()
        .filter_map(|(_, _, notice)| match notice {
            Notice::Update(status) if status.reason == Some(Reason::Reconciliation) => {
                Some(status.findings)
            }
            _ => None,
        });
    assert_eq!(sent.collect::<Vec<_>>(), [findings]);
}

/// Mesos' SchedulerFailoverExecutorToFrameworkMessage.
#[test]
fn an_executor_message_reaches_the_scheduler_after_a_failover() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let other = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    let fixture = Fixture::new(&mut cluster, leader);
    let own = |info: &mut FrameworkInfo| info.id = Some(fixture.framework.clone());
    let (next, ..) = cluster.subscribe_as(other, own);
    let words = Words {
        framework: fixture.framework.clone(),
        executor: ExecutorId::new("e").unwrap(),
        data: Bytes::from_static(b"hello"),
    };
    let (conn, message) = (fixture.agent_conn, AgentMessage::Words(words.clone()));
    cluster.step(leader, Input::Session { conn, message });
    cluster.run(Duration::from_secs(1));
    let heard: Vec<(Conn, &Words)> = cluster
        .notices
        .iter()
        .filter_map(|(_, conn, notice)| match notice {
            Notice::Words { words, .. } => Some((*conn, words)),
            _ => None,
        })
        .collect();
    assert_eq!(heard, [(next, &words)]);
}
