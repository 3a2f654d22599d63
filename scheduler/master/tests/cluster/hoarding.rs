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

/// One master, and two agents whose resources a framework has held for a while.
struct Held {
    cluster: Cluster,
    fixture: Fixture,
    second_agent: Conn,
}

impl Held {
    fn new() -> Held {
        let mut cluster = Cluster::new(1);
        cluster.run(Duration::from_secs(5));
        let fixture = Fixture::new(&mut cluster, RaftId(1));
        let second_agent = cluster.agent(RaftId(1), 101);
        let mut held = Held {
            cluster,
            fixture,
            second_agent,
        };
        assert_eq!(held.after(30), (2, 0));
        held
    }

    fn create_service(&mut self, resources: &str) {
        let mut spec = system_services::system_service();
        spec.kind = shoal_api::service::ServiceKind::Counted;
        spec.task.resources = Resources::parse(resources).unwrap();
        self.cluster.create("/web", spec);
    }

    /// The number of the framework's offers, and that of tasks.
    fn after(&mut self, seconds: u64) -> (usize, usize) {
        for _ in 0..seconds {
            self.fixture.live(&mut self.cluster, 1);
            let (conn, message) = (self.second_agent, AgentMessage::Pong);
            self.cluster
                .step(RaftId(1), Input::Session { conn, message });
        }
        let offers = offers_of(&self.cluster, &self.fixture.framework);
        let state = self.cluster.masters[&RaftId(1)].state();
        (offers.len(), state.offers.tasks().count())
    }
}

#[test]
fn a_service_takes_the_offer_that_it_needs_after_20_seconds() {
    let mut held = Held::new();
    held.create_service("cpus:1;mem:64");
    assert_eq!(held.after(19), (2, 0));
    assert_eq!(held.after(3), (1, 1));
    assert_eq!(held.after(60), (1, 1));
}

#[test]
fn a_run_takes_the_offers_that_it_needs_after_20_seconds() {
    let mut held = Held::new();
    held.cluster.ask(RaftId(1), run_of_three());
    assert_eq!(held.after(19), (2, 0));
    assert_eq!(held.after(3).1, 3);
}

#[test]
fn a_job_takes_the_offers_that_it_needs_after_20_seconds() {
    let mut held = Held::new();
    held.cluster.ask(RaftId(1), fleet::job_in("db"));
    assert_eq!(held.after(19), (2, 0));
    assert_eq!(
        held.after(3),
        (0, 2),
        "a local job is pinned to both agents"
    );
}

#[test]
fn a_service_that_fits_nowhere_takes_no_offer_early() {
    let mut held = Held::new();
    held.create_service("cpus:100;mem:64");
    assert_eq!(held.after(60), (2, 0));
}
