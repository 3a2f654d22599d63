//! Services after a restore from a backup, with agents that kept running.

use shoal_api::check::{Findings, Pace};
use shoal_api::pod::{Container, Pod};
use shoal_api::reservation::KeptVolume;
use shoal_api::service::{ServiceHealth, ServiceKind, ServicePort, ServiceProbe};
use shoal_api::session::TaskReport;
use shoal_api::task::Assignment;
use shoal_builtin::services::{
    FoundVolumes, INDEX_VARIABLE, Others, Placed, Scale, ServiceChange, Wanted,
};
use shoal_builtin::{Services, ServicesCommand};
use shoal_master::{State, incarnation};
use shoal_quorum::{EntryKind, HardState, LogEntry, Membership, Recovered, Snapshot};

use super::*;

pub(super) mod duplicates;
mod transfers;
mod volumes;

const SECOND: Duration = Duration::from_secs(1);

/// An agent whose tasks start at once, pass their checks and stop when killed.
#[derive(Default)]
struct Agent {
    conn: Option<Conn>,
    id: Option<AgentId>,
    /// Each with the sequence number of its last update.
    tasks: BTreeMap<TaskKey, (Arc<Assignment>, u64)>,
}

struct World {
    cluster: Cluster,
    agents: [Agent; 2],
    /// The state that a launched task reports.
    first_state: TaskState,
    /// The fewest instances of the service that served after any message, since this was last reset.
    fewest: usize,
}

fn path() -> ServiceId {
    ServiceId::new("/web").unwrap()
}

fn web(instances: u32, config: u64) -> ServiceSpec {
    let mut spec = system_services::system_service();
    spec.task.resources = Resources::parse("cpus:0.1").unwrap();
    spec.ports = vec![ServicePort {
        port: 0,
        name: Some(Arc::from("http")),
        fixed: false,
        mapping: None,
    }];
    spec.health = vec![ServiceHealth {
        probe: ServiceProbe::Command(spec.task.command.clone()),
        host: [127, 0, 0, 1].into(),
        pace: Pace {
            delay: SECOND,
            interval: SECOND,
            timeout: SECOND,
        },
        grace: SECOND,
        failures: 3,
    }];
    ServiceSpec {
        kind: ServiceKind::Counted,
        instances,
        config,
        ..spec
    }
}

fn database(instances: u32) -> ServiceSpec {
    let mut spec = web(instances, 1);
    spec.holding.role = Role::new("data").unwrap();
    spec.holding.volumes = vec![KeptVolume {
        path: Arc::from("data"),
        size: Amount(64_000),
    }];
    spec
}

fn pod(config: u64) -> ServiceSpec {
    let mut spec = web(1, config);
    let container = |name: &str, ports| Container {
        name: Arc::from(name),
        task: spec.task.clone(),
        ports,
        health: spec.health.first().cloned(),
        check: None,
        demands: Vec::new(),
    };
    let containers = vec![container("setup", 0), container("server", 1)];
    let overhead = spec.task.resources.clone();
    spec.pod = Some(Box::new(Pod {
        containers,
        overhead,
    }));
    spec.task.resources = Resources::parse("cpus:0.3").unwrap();
    spec.health.clear();
    spec
}

impl World {
    fn new() -> World {
        World::of(Cluster::new(1))
    }

    fn of(cluster: Cluster) -> World {
        let mut world = World {
            cluster,
            agents: Default::default(),
            first_state: TaskState::Running,
            fewest: usize::MAX,
        };
        world.pass(3);
        world.connect(0);
        world.connect(1);
        world
    }

    fn state(&self) -> &State {
        self.cluster.masters.values().next().unwrap().state()
    }

    fn services(&self) -> &Services {
        &self.state().services
    }

    fn backup(&self) -> (Index, State) {
        let master = self.cluster.masters.values().next().unwrap();
        (master.applied(), master.state().clone())
    }

    /// Replaces the master. No agent is connected afterwards.
    fn restore(&mut self, (index, state): (Index, State)) {
        let (id, term, next) = (RaftId(9), Term(9), Index(index.0 + 1));
        let disk = Recovered {
            hard_state: HardState {
                term,
                vote: None,
                commit: next,
            },
            snapshot: Some(Snapshot {
                index,
                term: Term(1),
                membership: Membership::of(&[id]),
                chunks: state.write(),
            }),
            entries: vec![LogEntry {
                index: next,
                term,
                kind: EntryKind::Data,
                data: incarnation::entry(Incarnation(7), None, Timestamp::from_nanos(1)),
            }],
        };
        let master = Master::new(config(id.0), self.cluster.now, disk).unwrap();
        self.cluster.masters = BTreeMap::from([(id, master)]);
        self.cluster.to_agents.clear();
        for agent in &mut self.agents {
            agent.conn = None;
        }
        self.pass(3);
    }

    fn connect(&mut self, at: usize) {
        self.connect_as(at, env!("CARGO_PKG_VERSION"));
    }

    fn connect_as(&mut self, at: usize, version: &str) {
        let (conn, agent) = (self.cluster.conn(), &mut self.agents[at]);
        let name = Name::new(&format!("a{at}")).unwrap();
        let mut hello = shoal_offers::sample::hello(NodeId(100 + at as u128), &name);
        hello.info.resources = Resources::parse("cpus:4;mem:64;disk:999;ports:[1-999]").unwrap();
        hello.info.version = Arc::from(version);
        (hello.number, hello.agent, agent.conn) = (conn.0, agent.id, Some(conn));
        let report = |(assignment, _): &(Arc<Assignment>, u64)| TaskReport {
            assignment: Arc::clone(assignment),
            state: TaskState::Running,
            updates: Vec::new(),
        };
        hello.tasks = agent.tasks.values().map(report).collect();
        self.send(conn, AgentMessage::Hello(Box::new(hello)));
        self.cluster.run(SECOND / 10);
    }

    fn send(&mut self, conn: Conn, message: AgentMessage) {
        let leader = self.cluster.leader();
        self.cluster.step(leader, Input::Session { conn, message });
        self.state().check().unwrap();
        self.fewest = self.fewest.min(self.serving().len());
    }

    fn report(&mut self, at: usize, key: &TaskKey, state: TaskState) {
        let agent = &mut self.agents[at];
        let Some((_, sequence)) = agent.tasks.get_mut(key) else {
            return;
        };
        *sequence += 1;
        let mut update = self.cluster.status(key, *sequence, state);
        update.source = Source::Checked(Findings {
            healthy: Some(true),
            check: None,
        });
        if state.is_terminal() {
            agent.tasks.remove(key);
        }
        let conn = agent.conn.unwrap();
        self.send(conn, AgentMessage::Update(update));
    }

    /// Lets the agents obey the master for some seconds.
    fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds * 4 {
            self.cluster.run(SECOND / 4);
            let wall = Timestamp::default() + self.cluster.now.since(Instant::ZERO);
            for id in Vec::from_iter(self.cluster.masters.keys().copied()) {
                self.cluster.step(id, Input::Calendar(wall));
            }
            for (_, conn, message) in std::mem::take(&mut self.cluster.to_agents) {
                let at = self.agents.iter().position(|one| one.conn == Some(conn));
                self.obey(at.unwrap(), conn, message);
            }
        }
    }

    fn obey(&mut self, at: usize, conn: Conn, message: MasterMessage) {
        if let MasterMessage::Welcome { agent, .. } = message {
            self.agents[at].id = Some(agent);
        } else if let MasterMessage::Launch { assignment, .. } = message {
            let key = assignment.key.clone();
            self.agents[at].tasks.insert(key.clone(), (assignment, 0));
            self.report(at, &key, self.first_state);
        } else if let MasterMessage::Kill { task, .. } = message {
            self.report(at, &task, TaskState::Killed);
        } else if message == MasterMessage::Ping {
            self.send(conn, AgentMessage::Pong);
        }
    }

    fn command(&mut self, command: ServicesCommand) {
        let leader = self.cluster.leader();
        let answer = self.cluster.ask(leader, Request::ChangeServices(command));
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        self.pass(4);
    }

    fn change(&mut self, wanted: Wanted) {
        let known = self.services().service(&path()).map(|row| row.version);
        let service = path();
        self.command(ServicesCommand::Change {
            changes: vec![ServiceChange {
                service,
                known,
                wanted,
            }],
            groups: Vec::new(),
            others: Others::Cancel,
        });
    }

    fn apply(&mut self, spec: ServiceSpec) {
        self.change(Wanted::Spec(Box::new(spec)));
    }

    /// The instances that discovery lists, with their ports.
    fn serving(&self) -> BTreeMap<InstanceId, Vec<u16>> {
        let number = self.services().service(&path()).map(|row| row.number);
        let all = self.services().instances_of(number.unwrap_or_default());
        let placed = all.filter_map(|(id, row)| Some((id, row.placed()?)));
        let serving = placed.filter(|(_, placed)| Placed::serves(placed));
        serving.map(|(id, at)| (id, at.ports.clone())).collect()
    }

    /// The running processes.
    fn tasks(&self) -> BTreeSet<TaskKey> {
        let all = self.agents.iter().flat_map(|agent| agent.tasks.keys());
        all.filter(|key| !key.task.is_executor()).cloned().collect()
    }

    /// The volume of each running task, by the index in its environment.
    fn volumes(&self) -> BTreeMap<Arc<str>, Arc<str>> {
        let all = self.agents.iter().flat_map(|agent| agent.tasks.values());
        let volumes = all.map(|(assignment, _)| {
            let index = assignment.spec.environment.first(INDEX_VARIABLE);
            let mut resources = assignment.spec.resources.iter();
            let volume = resources.find_map(|one| one.terms.as_ref()?.volume());
            (Arc::<str>::from(index.unwrap()), volume.unwrap().id.clone())
        });
        volumes.collect()
    }

    /// Restores, lets both agents report, and returns once the orphans are replaced.
    fn restore_and_converge(&mut self, backup: (Index, State)) {
        self.restore(backup);
        self.connect(0);
        self.connect(1);
        for agent in self.agents.each_ref().map(|it| it.id.unwrap()) {
            // Below level 6 the leader refuses the report.
            let report = Request::ChangeServices(FoundVolumes::command(agent, Vec::new()));
            self.cluster.ask(self.cluster.leader(), report);
        }
        self.pass(5);
    }
}

#[test]
fn orphans_serve_until_a_rolling_update_replaces_them() {
    let mut world = World::new();
    world.apply(web(4, 1));
    let backup = world.backup();
    world.apply(web(4, 2));
    let (orphans, serving) = (world.tasks(), world.serving());
    world.restore(backup);
    assert_eq!(world.services().hold().map(|hold| hold.agents), Some(2));
    world.connect(0);
    world.pass(5);
    assert_eq!(world.tasks(), orphans, "nothing starts or stops on hold");

    world.connect(1);
    assert_eq!((world.services().hold(), world.serving()), (None, serving));
    world.fewest = usize::MAX;
    world.pass(5);
    assert_eq!((world.fewest, world.tasks().len()), (4, 4));
    assert!(world.tasks().is_disjoint(&orphans));
    let row = world.services().service(&path()).unwrap();
    assert_eq!((row.goal.failures, &row.failure), (0, &None));
}

#[test]
fn the_hold_ends_after_a_minute_and_a_pending_id_is_not_used_again() {
    let mut world = World::new();
    let before = world.backup();
    world.restore(before);
    world.apply(web(2, 1));
    world.connect(0);
    world.pass(50);
    assert_eq!(world.tasks().len(), 0);
    world.pass(5);
    assert_eq!(world.tasks().len(), 2);

    let mut world = World::new();
    let mut large = web(1, 1);
    large.task.resources = Resources::parse("cpus:99").unwrap();
    world.apply(large);
    let number = world.services().service(&path()).unwrap().number;
    let ids = |world: &World| -> Vec<InstanceId> {
        let all = world.services().instances_of(number);
        all.map(|(id, _)| id).collect()
    };
    let pending = ids(&world);
    world.restore_and_converge(world.backup());
    assert_eq!(ids(&world).len(), 1);
    assert_ne!(ids(&world), pending);
}

#[test]
fn unchanged_instances_keep_running() {
    let mut world = World::new();
    world.apply(web(3, 1));
    let (tasks, serving) = (world.tasks(), world.serving());
    world.restore_and_converge(world.backup());
    assert_eq!((world.tasks(), world.serving()), (tasks, serving));
}

#[test]
fn an_instance_that_was_starting_in_the_backup_serves() {
    let mut world = World::new();
    world.first_state = TaskState::Starting;
    world.apply(web(1, 1));
    let tasks = world.tasks();
    assert_eq!((tasks.len(), world.serving().len()), (1, 0));
    // Agents report all tasks as running when they connect.
    world.restore_and_converge(world.backup());
    assert_eq!((world.tasks(), world.serving().len()), (tasks, 1));
}

#[test]
fn each_index_keeps_a_volume_that_is_newer_than_the_backup() {
    let mut world = World::new();
    world.apply(database(3));
    let (backup, wiped) = (world.backup(), world.volumes());
    let instances = world.serving().into_keys().skip(1).collect();
    let scale = Scale::Wipe;
    world.command(ServicesCommand::Kill { instances, scale });
    world.change(Wanted::Restart);
    let (orphans, volumes) = (world.tasks(), world.volumes());
    assert_ne!(volumes, wiped);
    world.restore_and_converge(backup);
    assert!(world.tasks().is_disjoint(&orphans));
    assert_eq!((world.volumes(), world.tasks().len()), (volumes, 3));
    let number = world.services().service(&path()).unwrap().number;
    assert_eq!(world.services().homes_of(number).count(), 3);
}

#[test]
fn a_service_newer_than_the_backup_runs_on_and_is_taken_over() {
    let mut world = World::new();
    let backup = world.backup();
    world.apply(database(2));
    let (orphans, volumes) = (world.tasks(), world.volumes());
    world.restore_and_converge(backup);
    let at = usize::from(world.agents[0].tasks.is_empty());
    let key = world.agents[at].tasks.keys().next().unwrap().clone();
    world.report(at, &key, TaskState::Running);
    world.pass(1);
    assert_eq!(world.tasks(), orphans);
    world.apply(database(2));
    assert!(world.tasks().is_disjoint(&orphans));
    assert_eq!(world.volumes(), volumes);
}

#[test]
fn a_stopped_orphan_frees_its_cpus_and_keeps_its_volume() {
    let reserved = |world: &World| {
        let all = world
            .state()
            .offers
            .agents()
            .map(|(_, row)| &row.info.resources);
        all.map(|it| it.filter(|it| it.terms.is_some()).scalar("cpus").0)
            .sum::<i64>()
    };
    let mut world = World::new();
    let backup = world.backup();
    world.apply(database(1));
    let volumes = world.volumes();
    world.restore_and_converge(backup);
    assert_eq!(reserved(&world), 100);
    let at = usize::from(world.agents[0].tasks.is_empty());
    let key = world.tasks().pop_first().unwrap();
    world.report(at, &key, TaskState::Killed);
    world.pass(3);
    assert_eq!(reserved(&world), 0);
    world.apply(database(1));
    assert_eq!((world.volumes(), reserved(&world)), (volumes, 100));
}

#[test]
fn a_service_that_was_created_again_keeps_its_newer_volumes() {
    let mut world = World::new();
    world.apply(database(2));
    let backup = world.backup();
    world.change(Wanted::Nothing);
    world.apply(database(2));
    let volumes = world.volumes();
    world.restore_and_converge(backup);
    assert_eq!((world.volumes(), world.tasks().len()), (volumes, 2));
    assert_eq!(world.serving().len(), 2);
}

#[test]
fn a_removal_whose_instances_stop_on_hold_ends_with_the_hold() {
    let mut world = World::new();
    world.apply(web(1, 1));
    let at = usize::from(world.agents[0].tasks.is_empty());
    world.restore(world.backup());
    world.connect(at);
    world.change(Wanted::Nothing);
    assert!(world.tasks().is_empty() && world.services().hold().is_some());
    world.connect(1 - at);
    world.pass(3);
    assert!(world.services().deployments().all(|(_, it)| !it.runs()));
}

#[test]
fn orphans_of_a_service_that_is_removed_on_hold_stop() {
    let mut world = World::new();
    world.apply(database(1));
    let backup = world.backup();
    world.apply(database(2));
    world.restore(backup);
    world.change(Wanted::Nothing);
    world.connect(0);
    world.connect(1);
    world.pass(2);
    assert_eq!(world.tasks().len(), 0);
    assert!(!world.services().volumes.has_homes());
}

#[test]
fn a_pod_serves_on_without_its_finished_container() {
    for is_orphan in [false, true] {
        let mut world = World::new();
        world.apply(pod(1));
        let backup = world.backup();
        if is_orphan {
            world.apply(pod(2));
        }
        let is_setup = |key: &TaskKey| InstanceId::container(key.task.as_str()) == Some("setup");
        let setup = world.tasks().into_iter().find(is_setup).unwrap();
        for at in 0..2 {
            world.report(at, &setup, TaskState::Finished);
        }
        let serving = world.serving();
        assert_eq!(serving.len(), 1);
        world.restore(backup);
        world.connect(0);
        world.connect(1);
        assert_eq!(world.serving(), serving, "is_orphan: {is_orphan}");
    }
}
