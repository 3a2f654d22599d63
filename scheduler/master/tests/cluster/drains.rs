//! Migrating drains and rebalancing, with agents whose tasks start when a test says so and stop at once.

use shoal_api::isolation::{Mount, Mounted};
use shoal_api::reservation::KeptVolume;
use shoal_api::service::{Constraint, Field, Rule, ServiceKind};
use shoal_api::task::Demand;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, Scale, ServiceChange, Wanted};
use shoal_master::State;
use shoal_master::drains::{DrainCommand, DrainOptions, Step, progress, rebalance};
use shoal_offers::{AgentOrder, DrainState};

use super::*;

/// One master, and agents with 4 CPUs each.
struct Fleet {
    cluster: Cluster,
    agents: Vec<(AgentId, Conn)>,
    /// Whether launched tasks reach TASK_RUNNING.
    tasks_start: bool,
    /// A task that does not reach it in any case.
    hanging: Option<TaskKey>,
    /// The fewest healthy instances that `/web` has had since it was deployed.
    fewest: usize,
}

fn web(instances: u32) -> ServiceSpec {
    ServiceSpec {
        instances,
        kind: ServiceKind::Counted,
        ..system_services::system_service()
    }
}

fn constrained(instances: u32, field: &str, rule: Rule) -> ServiceSpec {
    let mut spec = web(instances);
    let field = Field::Attribute(Arc::from(field));
    spec.task.constraints = vec![Constraint { field, rule }];
    spec
}

impl Fleet {
    /// One agent for each rack name.
    fn new(racks: &[&str]) -> Fleet {
        let mut cluster = Cluster::new(1);
        cluster.run(Duration::from_secs(5));
        Fleet::of(cluster, racks)
    }

    fn of(cluster: Cluster, racks: &[&str]) -> Fleet {
        let mut fleet = Fleet {
            cluster,
            agents: Vec::new(),
            tasks_start: true,
            hanging: None,
            fewest: usize::MAX,
        };
        racks.iter().for_each(|rack| fleet.join(rack));
        fleet
    }

    fn join(&mut self, rack: &str) {
        let node = 100 + self.agents.len() as u128;
        let rack = Attribute {
            name: Arc::from("rack"),
            value: AttributeValue::Text(Arc::from(rack)),
        };
        let conn = self.cluster.agent_with(RaftId(1), node, vec![rack]);
        let found = self
            .state()
            .offers
            .agents()
            .find(|(_, row)| row.info.node == NodeId(node));
        let (agent, _) = found.unwrap();
        self.agents.push((agent, conn));
    }

    fn state(&self) -> &State {
        self.cluster.masters[&RaftId(1)].state()
    }

    fn ask(&mut self, request: Request) {
        let answer = self.cluster.ask(RaftId(1), request);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
    }

    fn deploy(&mut self, path: &str, spec: ServiceSpec) {
        let service = ServiceId::new(path).unwrap();
        let change = ServiceChange {
            known: self
                .state()
                .services
                .service(&service)
                .map(|row| row.version),
            service,
            wanted: Wanted::Spec(Box::new(spec)),
        };
        self.ask(Request::ChangeServices(ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Cancel,
        }));
        self.run(3);
        self.fewest = usize::MAX;
    }

    fn drain(&mut self, at: usize, seconds: u64, safe: bool) {
        let options = DrainOptions {
            deadline: Duration::from_secs(seconds),
            safe,
            mark_gone: false,
            move_volumes: false,
        };
        self.ask(Request::Drain(DrainCommand::Start(
            self.agents[at].0,
            options,
        )));
    }

    fn undrain(&mut self, at: usize) {
        let agent = self.agents[at].0;
        self.ask(Request::OrderAgent(AgentOrder::Reactivate { agent }));
    }

    /// Starts a rebalance of `/web`, and returns the number of moves.
    fn rebalance(&mut self) -> usize {
        let moves = rebalance(self.state(), Instant::ZERO, &[self.web()]);
        let count = moves.len();
        self.ask(Request::Drain(DrainCommand::Rebalance(moves)));
        count
    }

    fn web(&self) -> u64 {
        let row = self
            .state()
            .services
            .service(&ServiceId::new("/web").unwrap());
        row.map_or(0, |row| row.number)
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 2 {
            self.cluster.run(Duration::from_millis(500));
            self.fewest = self.fewest.min(self.healthy().iter().sum());
            for (agent, conn) in self.agents.clone() {
                let tasks = self.state().offers.tasks_of_agent(agent);
                let updates = tasks.filter_map(|task| match task.row.state_seen() {
                    TaskState::Staging if self.hanging.as_ref() == Some(task.key) => None,
                    TaskState::Staging if self.tasks_start => {
                        Some((task.key, 1, TaskState::Running))
                    }
                    TaskState::Staging => task
                        .row
                        .kill_order()
                        .map(|_| (task.key, 1, TaskState::Killed)),
                    _ => task
                        .row
                        .kill_order()
                        .map(|_| (task.key, 2, TaskState::Killed)),
                });
                let updates = updates.map(|(key, at, state)| self.cluster.status(key, at, state));
                let messages: Vec<_> = updates.map(AgentMessage::Update).collect();
                for message in messages.into_iter().chain([AgentMessage::Pong]) {
                    self.cluster
                        .step(RaftId(1), Input::Session { conn, message });
                }
            }
            self.state().check().unwrap();
        }
    }

    /// The healthy instances of `/web` on each agent.
    fn healthy(&self) -> Vec<usize> {
        let on = |agent: AgentId| {
            let instances = self.state().services.instances_of(self.web());
            let placed = instances.filter_map(|(_, row)| row.placed());
            placed
                .filter(|one| one.agent == agent && one.serves())
                .count()
        };
        self.agents.iter().map(|(agent, _)| on(*agent)).collect()
    }

    fn is_drained(&self, at: usize) -> bool {
        self.state().offers.drain_state(self.agents[at].0) == Some(DrainState::Drained)
    }

    fn unmoved(&self, at: usize) -> Vec<&str> {
        let row = self.state().drains.get(self.agents[at].0).unwrap();
        row.unmoved.iter().map(|one| &*one.reason).collect()
    }

    /// The steps of a drain of this agent that would start now.
    fn forecast(&self, at: usize) -> Vec<Step> {
        let (state, agent) = (self.state(), self.agents[at].0);
        let all = progress(state, state.charter.time(), Some(agent)).into_iter();
        all.filter(|one| one.agent == agent)
            .map(|one| one.step)
            .collect()
    }
}

/// `/web` with all its instances on the first of these agents.
fn on_first(racks: &[&str], spec: ServiceSpec) -> Fleet {
    let mut fleet = Fleet::new(&racks[..1]);
    fleet.deploy("/web", spec);
    racks[1..].iter().for_each(|rack| fleet.join(rack));
    fleet
}

#[test]
fn old_instances_stop_only_when_their_replacements_are_healthy() {
    let mut fleet = on_first(&["a", "b"], web(3));
    fleet.tasks_start = false;
    fleet.drain(0, 600, false);
    fleet.run(60);
    assert_eq!(fleet.healthy(), [3, 0]);
    let restored = State::read(&fleet.state().write(), Bugs::NONE).unwrap();
    assert_eq!(restored.migrating_drains().count(), 1);
    fleet.tasks_start = true;
    fleet.run(5);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![0, 3], 3));
    assert!(fleet.is_drained(0) && fleet.unmoved(0).is_empty());
}

#[test]
fn two_drains_at_once_keep_the_minimum() {
    let mut fleet = on_first(&["a", "b"], web(3));
    fleet.tasks_start = false;
    fleet.drain(0, 600, false);
    fleet.run(2);
    fleet.join("c");
    fleet.drain(1, 600, false);
    fleet.tasks_start = true;
    fleet.run(10);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![0, 0, 3], 3));
    assert!(fleet.is_drained(0) && fleet.is_drained(1));
}

#[test]
fn the_deadline_stops_the_rest_unless_the_drain_is_safe() {
    let mut fleet = on_first(&["a", "b"], web(1));
    fleet.tasks_start = false;
    fleet.drain(0, 5, true);
    fleet.run(30);
    assert_eq!(fleet.healthy(), [1, 0]);
    fleet.drain(0, 5, false);
    fleet.run(4);
    assert_eq!(fleet.healthy(), [1, 0]);
    fleet.run(3);
    assert!(fleet.is_drained(0));
    let reason = "the deadline passed: its replacement on a101 is not healthy yet";
    assert_eq!(fleet.unmoved(0), [reason]);
}

#[test]
fn instances_that_cannot_move_stop_with_a_reason() {
    let mut fleet = Fleet::new(&["a"]);
    fleet.deploy("/web", constrained(1, "rack", Rule::Is(Arc::from("a"))));
    let mut data = web(1);
    data.holding.role = Role::new("data").unwrap();
    data.holding.volumes = vec![KeptVolume {
        path: Arc::from("data"),
        size: Amount(64_000),
    }];
    fleet.deploy("/data", data);
    fleet.join("b");
    assert!(fleet.forecast(0).iter().all(|step| step.is_blocked()));
    fleet.drain(0, 600, false);
    fleet.run(3);
    assert!(fleet.is_drained(0));
    let reasons = [
        "no other agent satisfies its constraints",
        "it has persistent volumes on this agent",
    ];
    assert_eq!(fleet.unmoved(0), reasons);
}

#[test]
fn a_drain_keeps_the_instances_of_an_update_that_cannot_be_placed() {
    let mut fleet = on_first(&["a", "b"], web(2));
    let mut unplaceable = constrained(2, "rack", Rule::Is(Arc::from("c")));
    unplaceable.config += 1;
    fleet.deploy("/web", unplaceable);
    fleet.drain(0, 600, false);
    fleet.run(30);
    assert_eq!(fleet.healthy(), [2, 0]);
    fleet.deploy("/web", web(2));
    fleet.run(20);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![0, 2], 2));
    assert!(fleet.is_drained(0));
}

#[test]
fn a_drain_waits_briefly_for_capacity() {
    let mut fleet = on_first(&["a", "b"], web(3));
    fleet.deploy("/full", constrained(4, "rack", Rule::Is(Arc::from("b"))));
    fleet.drain(0, 600, false);
    fleet.run(5);
    assert_eq!(fleet.healthy(), [3, 0]);
    fleet.deploy("/full", constrained(2, "rack", Rule::Is(Arc::from("b"))));
    fleet.run(20);
    assert_eq!(fleet.healthy(), [0, 2]);
    assert_eq!(fleet.unmoved(0), ["no other agent has enough free cpus"]);
}

#[test]
fn a_further_drain_gets_only_the_capacity_that_running_drains_leave() {
    let mut fleet = Fleet::new(&["a", "b"]);
    fleet.deploy("/web", constrained(6, "rack", Rule::MaxPer(3)));
    fleet.join("c");
    assert_eq!(fleet.forecast(1), [Step::Queued; 3]);
    fleet.tasks_start = false;
    fleet.drain(0, 600, true);
    assert!(fleet.forecast(1).iter().all(|step| step.is_blocked()));
}

#[test]
fn undrain_works_while_migrating_and_while_stopping() {
    let mut fleet = on_first(&["a", "b"], web(2));
    fleet.tasks_start = false;
    fleet.drain(0, 10, false);
    fleet.run(2);
    fleet.undrain(0);
    fleet.run(15);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![2, 0], 2));
    assert_eq!(fleet.state().offers.tasks().count(), 2);

    fleet.drain(0, 0, false);
    fleet.cluster.run(Duration::from_secs(2));
    let agent = fleet.agents[0].0;
    assert_eq!(
        fleet.state().offers.drain_state(agent),
        Some(DrainState::Draining)
    );
    fleet.undrain(0);
    assert!(fleet.state().offers.orders(agent).is_none());
    assert!(fleet.state().drains.get(agent).is_none());
}

fn kill_instances_on(fleet: &mut Fleet, at: usize) {
    let all = fleet.state().services.instances_of(fleet.web());
    let there = all.filter(|(_, row)| row.placed().unwrap().agent == fleet.agents[at].0);
    let (instances, scale) = (there.map(|(id, _)| id).collect(), Scale::Keep);
    fleet.ask(Request::ChangeServices(ServicesCommand::Kill {
        instances,
        scale,
    }));
    fleet.run(3);
}

/// Drains the first of two agents, while the replacement of the instance on the second does not start. The agents of
/// `spare` join before the drain.
fn with_migration_held_by_minimum(spec: ServiceSpec, spare: &[&str]) -> Fleet {
    let mut fleet = Fleet::new(&["a", "b"]);
    fleet.deploy("/web", spec);
    assert_eq!(fleet.healthy(), [1, 1]);
    fleet.tasks_start = false;
    kill_instances_on(&mut fleet, 1);
    spare.iter().for_each(|rack| fleet.join(rack));
    let tasks = fleet.state().offers.tasks();
    let tasks = tasks.filter(|task| task.row.state_seen() == TaskState::Staging);
    fleet.hanging = tasks.last().map(|task| task.key.clone());
    fleet.tasks_start = true;
    fleet.drain(0, 600, false);
    fleet.run(5);
    assert_eq!(fleet.healthy().iter().sum::<usize>(), 2);
    fleet.fewest = usize::MAX;
    fleet
}

#[test]
fn undrain_keeps_an_instance_that_the_minimum_needs() {
    let mut fleet = with_migration_held_by_minimum(web(2), &[]);
    fleet.undrain(0);
    let agent = fleet.agents[1].0;
    fleet.ask(Request::OrderAgent(AgentOrder::Deactivate { agent }));
    fleet.run(30);
    assert_eq!(fleet.healthy(), [1, 1]);
    fleet.hanging = None;
    fleet.run(5);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![0, 2], 2));
    assert_eq!(fleet.state().services.instances.moves().count(), 0);
}

#[test]
fn a_move_waits_for_the_minimum_without_a_deadline() {
    let mut fleet = with_migration_held_by_minimum(web(2), &[]);
    fleet.undrain(0);
    fleet.run(shoal_master::limits::MOVE_STALL.as_secs() + 30);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![1, 1], 2));
    fleet.hanging = None;
    fleet.run(5);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![0, 2], 2));
    assert_eq!(fleet.state().services.instances.moves().count(), 0);
}

#[test]
fn a_move_is_given_up_for_an_index_that_needs_its_place() {
    let spec = constrained(2, "rack", Rule::Unique);
    let mut fleet = with_migration_held_by_minimum(spec, &["c"]);
    fleet.undrain(0);
    let agent = fleet.agents[1].0;
    fleet.ask(Request::OrderAgent(AgentOrder::Deactivate { agent }));
    (fleet.hanging, fleet.tasks_start) = (None, false);
    kill_instances_on(&mut fleet, 1);
    fleet.tasks_start = true;
    assert_eq!(fleet.state().services.instances_of(fleet.web()).count(), 3);
    fleet.run(shoal_master::limits::MOVE_STALL.as_secs() + 10);
    assert_eq!(fleet.healthy(), [1, 0, 1]);
    assert_eq!(fleet.state().services.instances_of(fleet.web()).count(), 2);
}

#[test]
fn a_rebalance_evens_out_agents_and_then_does_nothing() {
    let mut fleet = on_first(&["a", "b", "c"], web(4));
    assert_eq!(fleet.rebalance(), 2);
    fleet.run(5);
    assert_eq!((fleet.healthy(), fleet.fewest), (vec![2, 1, 1], 4));
    assert_eq!(fleet.rebalance(), 0);
}

#[test]
fn a_rebalance_evens_out_groups_before_agents() {
    let mut fleet = on_first(
        &["a", "a", "a", "b"],
        constrained(4, "rack", Rule::GroupBy(1)),
    );
    assert_eq!(fleet.rebalance(), 3);
    fleet.run(10);
    let healthy = fleet.healthy();
    assert_eq!((healthy[0], healthy[1] + healthy[2], healthy[3]), (1, 1, 2));
    assert_eq!((fleet.rebalance(), fleet.fewest), (0, 4));
}

#[test]
fn a_move_that_cannot_be_placed_is_given_up() {
    for surplus in [1_000, 0] {
        let mut spec = web(2);
        (spec.upgrade.minimum, spec.upgrade.surplus) = (500, surplus);
        let mut fleet = on_first(&["a", "b"], spec);
        let moves = rebalance(fleet.state(), Instant::ZERO, &[fleet.web()]);
        fleet.deploy("/full", constrained(4, "rack", Rule::Is(Arc::from("b"))));
        assert_eq!(fleet.rebalance(), 0);
        fleet.ask(Request::Drain(DrainCommand::Rebalance(moves)));
        assert_eq!(fleet.state().services.instances.moves().count(), 1);
        fleet.run(20);
        assert_eq!((fleet.healthy(), fleet.fewest), (vec![2, 0], 2));
        assert_eq!(fleet.state().services.instances.moves().count(), 0);
        assert_eq!(fleet.state().services.instances.pending_count(), 0);
    }
}

#[test]
fn the_order_of_moves_does_not_conflict_with_group_by() {
    let mut spec = constrained(8, "rack", Rule::GroupBy(1));
    spec.task.resources = Resources::parse("cpus:0.1;mem:16").unwrap();
    spec.upgrade.surplus = 0;
    let mut fleet = on_first(&["a", "b", "c"], spec);
    assert_eq!(fleet.rebalance(), 5);
    fleet.run(15);
    let mut healthy = fleet.healthy();
    healthy.sort_unstable();
    assert_eq!((healthy, fleet.fewest), (vec![2, 3, 3], 8));
}

/// A Compose service with a host directory.
fn on_directory() -> ServiceSpec {
    let mut spec = web(1);
    spec.definition = r#"{"workload":{"service":{"project":"shop"}}}"#.into();
    spec.demands.push(Demand::Mounts(vec![Mounted {
        at: "/data".into(),
        read_only: false,
        what: Mount::Host("/srv/db".into()),
    }]));
    spec
}

#[test]
fn an_instance_stays_with_its_host_directory_until_its_agent_is_gone() {
    let mut fleet = on_first(&["a", "b"], on_directory());
    assert_eq!(fleet.forecast(0), [Step::Directories(fleet.web())]);
    fleet.drain(0, 600, false);
    fleet.run(30);
    assert!(fleet.is_drained(0) && fleet.unmoved(0)[0].contains("/srv/db"));
    assert_eq!(fleet.healthy(), [0, 0]);
    let agent = fleet.agents[0].0;
    fleet.ask(Request::OrderAgent(AgentOrder::Gone { agent }));
    fleet.run(2);
    assert_eq!(fleet.healthy(), [0, 1]);
}

#[test]
fn a_service_from_before_the_upgrade_stays_with_its_directory() {
    let mut fleet = Fleet::of(Cluster::upgraded_from("0.4.0"), &["a"]);
    fleet.deploy("/web", on_directory());
    fleet.join("b");
    fleet.ask(Request::FinalizeUpgrade);
    fleet.run(10);
    assert_eq!(fleet.healthy(), [1, 0]);
    fleet.drain(0, 600, false);
    fleet.run(30);
    assert!(fleet.is_drained(0) && fleet.unmoved(0)[0].contains("/srv/db"));
    assert_eq!(fleet.healthy(), [0, 0]);
}
