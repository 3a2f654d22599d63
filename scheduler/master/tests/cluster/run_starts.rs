//! An agent reports the start of a job run to a follower that the leader no longer hears.

use shoal_api::job::Delivery;
use shoal_api::session::{SessionRefusal, TaskReport};
use shoal_api::task::Assignment;
use shoal_builtin::JobsCommand;

use super::*;

struct World {
    cluster: Cluster,
    follower: RaftId,
    conn: Conn,
    run: Arc<Assignment>,
}

impl World {
    /// A run was just sent to the only agent, through a follower.
    fn new() -> World {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(5));
        let leader = cluster.leader();
        let follower = *cluster.masters.keys().find(|id| **id != leader).unwrap();
        let conn = cluster.agent(follower, 100);
        add_job(&mut cluster);
        cluster.run(Duration::from_millis(500));
        let [run] = &launches(&cluster)[..] else {
            panic!("not one launch: {:?}", cluster.to_agents)
        };
        World {
            run: Arc::clone(run),
            cluster,
            follower,
            conn,
        }
    }

    fn start(&self) -> StatusUpdate {
        self.cluster.status(&self.run.key, 1, TaskState::Starting)
    }

    fn report_start(&mut self) {
        let (conn, message) = (self.conn, AgentMessage::Update(self.start()));
        self.cluster
            .step(self.follower, Input::Session { conn, message });
    }

    fn has_session(&self) -> bool {
        self.cluster.masters[&self.follower].stats().sessions == 1
    }

    /// The agent dials a master. Returns the first answer, if one comes at once.
    fn redial(&mut self, on: RaftId) -> Option<MasterMessage> {
        let conn = self.cluster.conn();
        let offers = &self.cluster.masters[&on].state().offers;
        let hello = Hello {
            info: AgentInfo::clone(&offers.agent(self.run.agent).unwrap().info),
            generation: Generation(1),
            number: conn.0,
            cluster: Some(CLUSTER),
            agent: Some(self.run.agent),
            fence: Fence::default(),
            tasks: vec![TaskReport {
                assignment: Arc::clone(&self.run),
                state: TaskState::Starting,
                updates: vec![self.start()],
            }],
        };
        let message = AgentMessage::Hello(Box::new(hello));
        self.cluster.step(on, Input::Session { conn, message });
        self.cluster.run(Duration::from_millis(100));
        let answer = self.cluster.to_agents.iter().find(|it| it.1 == conn);
        answer.map(|it| it.2.clone())
    }
}

/// Adds a job whose first run is due.
fn add_job(cluster: &mut Cluster) {
    add_job_with(cluster, Delivery::Once);
}

fn add_job_with(cluster: &mut Cluster, delivery: Delivery) {
    let Request::ChangeJobs(JobsCommand::Write(mut write)) = restore::duplicates::local_job()
    else {
        unreachable!()
    };
    write.spec.delivery = delivery;
    write.spec.task.resources = Resources::parse("cpus:0.5;mem:32").unwrap();
    let leader = cluster.leader();
    cluster.ask(leader, Request::ChangeJobs(JobsCommand::Write(write)));
}

fn launches(cluster: &Cluster) -> Vec<Arc<Assignment>> {
    let all = cluster.to_agents.iter().filter_map(|it| match &it.2 {
        MasterMessage::Launch { assignment, .. } => Some(Arc::clone(assignment)),
        _ => None,
    });
    all.collect()
}

#[test]
fn a_committed_start_keeps_the_session() {
    let mut world = World::new();
    world.report_start();
    world.cluster.run(Duration::from_millis(100));
    world.cluster.muted = Some(world.follower);
    world.cluster.run(Duration::from_secs(4));
    assert!(world.has_session());
}

#[test]
fn an_uncommitted_start_sends_the_agent_to_another_master() {
    let mut world = World::new();
    world.cluster.muted = Some(world.follower);
    world.report_start();
    world.cluster.run(Duration::from_millis(1_400));
    assert!(world.has_session());
    world.cluster.run(Duration::from_millis(300));
    assert!(!world.has_session());

    let refused = MasterMessage::Refused(SessionRefusal::Unavailable);
    assert_eq!(world.redial(world.follower), Some(refused));
    let answer = world.redial(world.cluster.leader());
    assert!(matches!(answer, Some(MasterMessage::Welcome { .. })));
    world.cluster.run(Duration::from_secs(5));
    assert_eq!(launches(&world.cluster), [world.run]);
}

#[test]
fn an_uncommitted_start_in_a_hello_closes_the_connection() {
    let mut world = World::new();
    let (follower, conn) = (world.follower, world.conn);
    world.cluster.step(follower, Input::SessionClosed(conn));
    world.cluster.muted = Some(follower);
    assert_eq!(world.redial(follower), None);
    world.cluster.run(Duration::from_millis(1_300));
    assert!(world.has_session());
    world.cluster.run(Duration::from_millis(300));
    assert!(!world.has_session());
}

/// A follower holds the only agent's session. It learns of a run's launch after `delay`, and then hears nothing.
fn with_late_launch(delay: Duration) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let follower = *cluster.masters.keys().find(|id| **id != leader).unwrap();
    cluster.agent(follower, 100);
    cluster.run(Duration::from_secs(1));
    cluster.delayed = Some((follower, Vec::new()));
    add_job(&mut cluster);
    cluster.run(delay);
    let has_run = |cluster: &Cluster| cluster.masters[&follower].state().jobs.sent().count() > 0;
    while !has_run(&cluster) {
        let (_, waiting) = cluster.delayed.as_mut().unwrap();
        let input = waiting.remove(0);
        cluster.step(follower, input);
    }
    cluster
}

#[test]
fn a_master_that_catches_up_launches_no_run_before_it_is_up_to_date() {
    let mut cluster = with_late_launch(Duration::from_secs(3));
    cluster.run(Duration::from_millis(800));
    assert_eq!(launches(&cluster), []);
    cluster.delayed = None;
    cluster.run(Duration::from_secs(3));
    assert_eq!(launches(&cluster).len(), 1);
}

#[test]
fn a_read_that_is_answered_late_launches_no_run() {
    let mut cluster = with_late_launch(Duration::ZERO);
    cluster.run(Duration::from_millis(1_200));
    let (follower, waiting) = cluster.delayed.as_mut().unwrap();
    for (follower, input) in std::iter::repeat(*follower).zip(std::mem::take(waiting)) {
        cluster.step(follower, input);
    }
    assert_eq!(launches(&cluster), []);
}

/// Two agents have their sessions on one master, and the first that is probed for a run has just died.
#[test]
fn a_run_that_cannot_move_goes_to_an_agent_that_answers() {
    for is_on_leader in [true, false] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(5));
        let leader = cluster.leader();
        let mut masters = cluster.masters.keys();
        let on = *masters.find(|id| (**id == leader) == is_on_leader).unwrap();
        cluster.agent(on, 100);
        cluster.agent(on, 101);
        add_job_with(&mut cluster, Delivery::AtMostOnce);
        let pinged = |cluster: &Cluster| {
            let pings = cluster
                .to_agents
                .iter()
                .filter(|it| it.2 == MasterMessage::Ping);
            Vec::from_iter(pings.map(|it| it.1))
        };
        cluster.run(Duration::from_millis(600));
        let [dead] = pinged(&cluster)[..] else {
            panic!("not one probe: {:?}", cluster.to_agents)
        };
        cluster.run(Duration::from_millis(1_100));
        assert_eq!(launches(&cluster), []);
        let conn = pinged(&cluster).into_iter().find(|it| *it != dead).unwrap();
        let message = AgentMessage::Pong;
        cluster.step(on, Input::Session { conn, message });
        cluster.run(Duration::from_millis(300));
        let sent = cluster
            .to_agents
            .iter()
            .filter(|it| matches!(it.2, MasterMessage::Launch { .. }));
        assert_eq!(Vec::from_iter(sent.map(|it| it.1)), [conn]);
    }
}
