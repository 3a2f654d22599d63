//! Session timeouts, and how gossip affects them.

use super::*;

const NODE: u128 = 100;

/// A master with an agent.
fn with_agent() -> (Cluster, RaftId, Conn) {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let conn = cluster.agent(leader, NODE);
    (cluster, leader, conn)
}

/// Sets the agent's status in gossip.
fn set_status(cluster: &mut Cluster, on: RaftId, status: MemberStatus) {
    let member = Member {
        id: NodeId(NODE),
        generation: Generation(1),
        name: None,
        gossip: "127.0.0.2:7946".parse().unwrap(),
        status,
        tags: BTreeMap::new(),
    };
    cluster.step(on, Input::Member(MemberEvent::StatusChanged(member)));
}

fn is_connected(cluster: &Cluster) -> bool {
    let state = cluster.masters[&cluster.leader()].state();
    state.offers.agents().all(|(_, row)| row.is_connected())
}

#[test]
fn a_silent_agent_is_disconnected_once_gossip_marks_it_failed() {
    let (mut cluster, leader, _) = with_agent();
    set_status(&mut cluster, leader, MemberStatus::Suspect);
    cluster.run(Duration::from_secs(5));
    assert!(is_connected(&cluster), "it may be slow");
    set_status(&mut cluster, leader, MemberStatus::Failed);
    cluster.run(Duration::from_millis(500));
    assert!(!is_connected(&cluster));
}

#[test]
fn an_agent_outside_gossip_has_a_longer_timeout() {
    let (mut cluster, _, _) = with_agent();
    cluster.run(Duration::from_secs(13));
    assert!(is_connected(&cluster));
    cluster.run(Duration::from_secs(3));
    assert!(!is_connected(&cluster));
}

#[test]
fn an_agent_that_answers_stays_whatever_the_gossip_says() {
    let (mut cluster, leader, conn) = with_agent();
    for status in [MemberStatus::Failed, MemberStatus::Alive].repeat(10) {
        set_status(&mut cluster, leader, status);
        cluster.run(Duration::from_secs(3));
        let message = AgentMessage::Pong;
        cluster.step(leader, Input::Session { conn, message });
        assert!(is_connected(&cluster));
    }
}

/// A master that has just sent a launch to its agent.
fn with_launch() -> (Cluster, Fixture) {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    (cluster, fixture)
}

#[test]
fn an_unanswered_launch_shortens_the_timeout() {
    let (mut cluster, _) = with_launch();
    cluster.run(Duration::from_secs(3));
    assert!(is_connected(&cluster));
    cluster.run(Duration::from_secs(1));
    assert!(!is_connected(&cluster));
}

#[test]
fn only_a_pong_or_a_first_update_answers_a_launch() {
    for (sequence, is_answer) in [(None, true), (Some(1), true), (Some(3), false)] {
        let (mut cluster, fixture) = with_launch();
        let mut tasks = cluster.masters[&fixture.on].state().offers.tasks();
        let mut other = tasks.next().unwrap().row.assignment.key.clone();
        drop(tasks);
        other.task = TaskId::new("other").unwrap();
        cluster.run(Duration::from_secs(2));
        let update = sequence.map(|it| cluster.status(&other, it, TaskState::Running));
        let message = update.map_or(AgentMessage::Pong, AgentMessage::Update);
        let conn = fixture.agent_conn;
        cluster.step(fixture.on, Input::Session { conn, message });
        cluster.run(Duration::from_secs(2));
        assert_eq!(is_connected(&cluster), is_answer, "{sequence:?}");
    }
}

#[test]
fn a_ping_from_before_the_launch_counts_against_the_agent() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let fixture = Fixture::new(&mut cluster, leader);
    fixture.live(&mut cluster, 1);
    // The ping goes out after 5 s.
    cluster.run(Duration::from_secs(7));
    let accept = fixture.accept(fixture.offer.id);
    assert!(matches!(cluster.ask(leader, accept), Answer::Done));
    cluster.run(Duration::from_millis(300));
    assert!(is_connected(&cluster));
    cluster.run(Duration::from_millis(600));
    assert!(!is_connected(&cluster));
}

#[test]
fn a_stall_of_the_master_does_not_count_as_silence() {
    for seconds in [4, 20] {
        let (mut cluster, fixture) = with_launch();
        cluster.now = cluster.now + Duration::from_secs(seconds);
        cluster.run(Duration::from_secs(2));
        assert!(is_connected(&cluster), "after {seconds} s");
        let is_ping = |(_, conn, message): &(_, Conn, MasterMessage)| {
            *conn == fixture.agent_conn && *message == MasterMessage::Ping
        };
        assert!(cluster.to_agents.iter().any(is_ping));
        // From then on its silence counts.
        cluster.run(Duration::from_secs(2));
        assert!(!is_connected(&cluster));
    }
}

#[test]
fn a_busy_master_still_checks_its_timeouts() {
    let (mut cluster, fixture) = with_launch();
    for _ in 0..4_000 {
        // Like a shell: pending inputs first, and then the deadline if it has passed.
        cluster.now = cluster.now + Duration::from_millis(1);
        cluster.step(fixture.on, Input::PeerBroken(RaftId(9)));
        if cluster.masters[&fixture.on].next_deadline() <= Some(cluster.now) {
            cluster.step(fixture.on, Input::Wake);
        }
    }
    assert!(!is_connected(&cluster));
}
