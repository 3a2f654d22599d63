//! Mass outages: what waits, what is replaced, and what a heal stops.

use std::ops::RangeInclusive;

use shoal_api::service::{Constraint, Field, Rule, ServiceKind, Unreachable};
use shoal_api::session::TaskReport;
use shoal_api::task::Assignment;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{OutageCommand, OutagePhase};
use shoal_offers::Presence;

use super::system_services::system_service;
use super::*;

const MASTER: RaftId = RaftId(1);
const SECOND: Duration = Duration::from_secs(1);

/// An agent that starts and stops tasks at once.
struct Machine {
    hello: Hello,
    conn: Option<Conn>,
    tasks: BTreeMap<TaskKey, Arc<Assignment>>,
}

/// A master and agents with one CPU each, numbered from 1.
struct Fleet {
    cluster: Cluster,
    machines: BTreeMap<u128, Machine>,
    /// The services of the tasks that agents have stopped, in order.
    killed: Vec<String>,
}

fn service(instances: u32, cpus: &str) -> ServiceSpec {
    let mut spec = system_service();
    (spec.kind, spec.instances) = (ServiceKind::Counted, instances);
    spec.task.resources = Resources::parse(&format!("cpus:{cpus}")).unwrap();
    spec.unreachable = Unreachable::Replace {
        inactive: Duration::ZERO,
        expunge: Duration::ZERO,
    };
    spec
}

/// A service with at most one instance on each agent.
fn spread(instances: u32) -> ServiceSpec {
    let mut spec = service(instances, "0.1");
    let (field, rule) = (Field::Hostname, Rule::Unique);
    spec.task.constraints = vec![Constraint { field, rule }];
    spec
}

fn path_of(task: &TaskKey) -> String {
    let path = ServiceId::of_task(task.task.as_str());
    path.unwrap().to_string()
}

impl Fleet {
    fn new(agents: RangeInclusive<u128>) -> Fleet {
        Fleet::tuned(agents, &Tuning::default())
    }

    fn tuned(agents: RangeInclusive<u128>, tuning: &Tuning) -> Fleet {
        let mut fleet = Fleet {
            cluster: Cluster::tuned(1, tuning),
            machines: BTreeMap::new(),
            killed: Vec::new(),
        };
        fleet.cluster.run(5 * SECOND);
        fleet.add(agents, &[]);
        fleet
    }

    fn add(&mut self, agents: RangeInclusive<u128>, attributes: &[Attribute]) {
        for number in agents.clone() {
            let name = Name::new(&format!("a{number}")).unwrap();
            let mut hello = shoal_offers::sample::hello(NodeId(100 + number), &name);
            hello.info.http = HostPort::new(&format!("10.0.0.{number}"), 5051);
            hello.info.resources = Resources::parse("cpus:1;mem:100").unwrap();
            hello.info.attributes = attributes.to_vec();
            let (conn, tasks) = (None, BTreeMap::new());
            self.machines.insert(number, Machine { hello, conn, tasks });
        }
        self.connect(agents);
    }

    fn gossip(&mut self, number: u128, status: MemberStatus) {
        let member = Member {
            id: NodeId(100 + number),
            generation: Generation(1),
            name: None,
            gossip: "127.0.0.2:7946".parse().unwrap(),
            status,
            tags: BTreeMap::new(),
        };
        (self.cluster).step(MASTER, Input::Member(MemberEvent::StatusChanged(member)));
    }

    fn connect(&mut self, agents: RangeInclusive<u128>) {
        for number in agents {
            self.gossip(number, MemberStatus::Alive);
            let (conn, machine) = (self.cluster.conn(), self.machines.get_mut(&number).unwrap());
            let reports = machine.tasks.values().map(|assignment| TaskReport {
                assignment: Arc::clone(assignment),
                state: TaskState::Running,
                updates: Vec::new(),
            });
            machine.hello.tasks = reports.collect();
            machine.hello.number += 1;
            machine.conn = Some(conn);
            let message = AgentMessage::Hello(Box::new(machine.hello.clone()));
            self.cluster.step(MASTER, Input::Session { conn, message });
        }
        self.pass(1);
    }

    /// Closes the sessions of these agents. Their tasks keep running.
    fn cut(&mut self, agents: RangeInclusive<u128>, status: MemberStatus) {
        for number in agents {
            let conn = self.machines.get_mut(&number).unwrap().conn.take();
            (self.cluster).step(MASTER, Input::SessionClosed(conn.unwrap()));
            self.gossip(number, status);
        }
    }

    fn pass(&mut self, seconds: u32) {
        for _ in 0..4 * seconds {
            self.cluster.run(SECOND / 4);
            for (_, conn, message) in std::mem::take(&mut self.cluster.to_agents) {
                if let Some(message) = self.answer(conn, message) {
                    self.cluster.step(MASTER, Input::Session { conn, message });
                }
            }
        }
    }

    fn answer(&mut self, conn: Conn, message: MasterMessage) -> Option<AgentMessage> {
        let machine = (self.machines.values_mut()).find(|it| it.conn == Some(conn))?;
        let update = |task, sequence, state| {
            AgentMessage::Update(self.cluster.status(task, sequence, state))
        };
        if let MasterMessage::Welcome { agent, .. } = message {
            machine.hello.agent = Some(agent);
        } else if let MasterMessage::Launch { assignment, .. } = &message {
            (machine.tasks).insert(assignment.key.clone(), Arc::clone(assignment));
            return Some(update(&assignment.key, 1, TaskState::Running));
        } else if let MasterMessage::Kill { task, .. } = &message {
            (self.killed).extend(machine.tasks.remove(task).map(|_| path_of(task)));
            return Some(update(task, 2, TaskState::Killed));
        }
        matches!(message, MasterMessage::Ping).then_some(AgentMessage::Pong)
    }

    fn create(&mut self, path: &str, spec: ServiceSpec) {
        self.cluster.create(path, spec);
        self.pass(3);
    }

    /// The number of a service's processes on the connected agents.
    fn running(&self, path: &str) -> usize {
        let connected = self.machines.values().filter(|it| it.conn.is_some());
        let tasks = connected.flat_map(|it| it.tasks.keys());
        tasks.filter(|it| path_of(it) == path).count()
    }

    fn state(&self) -> &shoal_master::State {
        self.cluster.masters[&MASTER].state()
    }

    fn unreachable(&self) -> usize {
        let agents = self.state().offers.agents();
        (agents.filter(|(_, it)| matches!(it.presence, Presence::Unreachable { .. }))).count()
    }

    fn phase(&self) -> Option<OutagePhase> {
        self.state().services.outage().map(|it| it.phase())
    }

    /// Five agents that run `services`, and six empty ones.
    fn with_a_rack(tuning: &Tuning, services: Vec<(&str, ServiceSpec)>) -> Fleet {
        let mut fleet = Fleet::tuned(1..=5, tuning);
        for (path, spec) in services {
            fleet.create(path, spec);
        }
        fleet.add(6..=11, &[]);
        fleet
    }
}

#[test]
fn only_stateless_instances_are_replaced_during_the_wait() {
    let with = |unreachable| ServiceSpec {
        unreachable,
        ..service(1, "0.1")
    };
    let delayed = Unreachable::Replace {
        inactive: 5 * SECOND,
        expunge: 5 * SECOND,
    };
    let mut writer = service(1, "0.1");
    let mount = isolation::Mounted {
        at: Arc::from("/data"),
        what: isolation::Mount::Host(Arc::from("/srv")),
        read_only: false,
    };
    writer.demands.push(task::Demand::Mounts(vec![mount]));
    let services = vec![
        ("/web", spread(5)),
        ("/once", with(Unreachable::Wait)),
        ("/delayed", with(delayed)),
        ("/writer", writer),
    ];
    let mut fleet = Fleet::with_a_rack(&Tuning::default(), services);
    fleet.cut(1..=5, MemberStatus::Failed);
    fleet.pass(15);
    let paths = ["/web", "/once", "/delayed", "/writer"];
    assert_eq!(paths.map(|it| fleet.running(it)), [5, 0, 0, 0]);
    assert_eq!(
        (fleet.phase(), fleet.unreachable()),
        (Some(OutagePhase::Paused), 0)
    );
    assert!(fleet.cluster.masters[&MASTER].stats().removal_paused);
    assert!((fleet.state().offers.tasks()).all(|it| it.row.unreachable_since.is_none()));

    fleet.connect(1..=5);
    fleet.pass(5);
    assert_eq!(paths.map(|it| fleet.running(it)), [5, 1, 1, 1]);
    assert_eq!(
        (fleet.killed.clone(), fleet.phase()),
        (vec!["/web".to_owned(); 5], None)
    );
}

#[test]
fn gossip_or_a_rate_limit_keeps_instances_in_place() {
    let removal_rate = Some(shoal_master::RemovalRate {
        agents: 1,
        per: SECOND,
    });
    for (status, removal_rate) in [
        (MemberStatus::Alive, None),
        (MemberStatus::Failed, removal_rate),
    ] {
        let tuning = Tuning {
            removal_rate,
            ..Tuning::default()
        };
        let mut fleet = Fleet::with_a_rack(&tuning, vec![("/web", spread(5))]);
        fleet.cut(1..=5, status);
        fleet.pass(200);
        assert_eq!((fleet.running("/web"), fleet.unreachable()), (0, 0));
    }
}

#[test]
fn services_that_are_down_get_the_free_resources_first() {
    let mut fleet = Fleet::new(1..=12);
    fleet.create("/a", service(12, "1"));
    fleet.add(13..=16, &[]);
    fleet.create("/b", service(3, "1"));
    fleet.create("/c", service(1, "1"));
    fleet.add(17..=18, &[]);
    fleet.cut(10..=16, MemberStatus::Failed);
    fleet.pass(30);
    assert_eq!(["/a", "/b", "/c"].map(|it| fleet.running(it)), [9, 1, 1]);
}

#[test]
fn without_most_agents_only_services_below_half_are_replaced() {
    let mut fleet = Fleet::new(1..=2);
    fleet.create("/half", spread(4));
    fleet.add(3..=4, &[]);
    fleet.pass(3);
    fleet.add(5..=10, &[]);
    let mut elsewhere = service(3, "0.1");
    let (field, rule) = (
        Field::Hostname,
        Rule::Unlike(Arc::from(r"10\.0\.0\.[1-2]|a[1-2]")),
    );
    elsewhere.task.constraints = vec![Constraint { field, rule }];
    fleet.create("/down", elsewhere);
    fleet.add(11..=12, &[]);
    fleet.cut(3..=10, MemberStatus::Failed);
    fleet.pass(60);
    assert_eq!(["/half", "/down"].map(|it| fleet.running(it)), [2, 3]);
}

#[test]
fn a_heal_stops_no_instance_that_has_no_replacement() {
    // Two agents are no mass outage, so their leases expire.
    for (last, unreachable) in [(2, 2), (5, 0)] {
        let mut fleet = Fleet::new(1..=11);
        fleet.create("/web", spread(11));
        let mut system = service(1, "0.1");
        system.kind = ServiceKind::Everywhere;
        fleet.create("/logs", system);
        fleet.cut(1..=last, MemberStatus::Failed);
        fleet.pass(60);
        assert_eq!(fleet.unreachable(), unreachable);
        fleet.connect(1..=last);
        fleet.pass(10);
        assert_eq!(fleet.killed, [""; 0]);
        let instances = |number| fleet.state().services.instances_of(number);
        let serving =
            |number| instances(number).map(|(_, it)| it.placed().is_some_and(|it| it.serves()));
        assert_eq!(
            [1, 2].map(|it| Vec::from_iter(serving(it))),
            [[true; 11]; 2]
        );
    }
}

#[test]
fn an_explicit_zero_gives_an_instance_up_at_once() {
    let mut spec = spread(2);
    let file =
        r#"{"workload":{"service":{"command":"true","unreachable":{"give_up_after":"0s"}}}}"#;
    spec.definition = Bytes::from(file);
    let mut fleet = Fleet::new(1..=2);
    fleet.create("/web", spec);
    fleet.cut(1..=1, MemberStatus::Failed);
    fleet.pass(10);
    fleet.connect(1..=1);
    assert_eq!(fleet.killed, ["/web"]);
}

#[test]
fn the_last_agents_get_time_to_reconnect() {
    let mut fleet = Fleet::new(1..=8);
    fleet.create("/web", service(8, "0.3"));
    fleet.cut(1..=8, MemberStatus::Failed);
    fleet.pass(30);
    fleet.connect(1..=5);
    fleet.pass(10);
    assert_eq!(
        (fleet.phase(), fleet.unreachable()),
        (Some(OutagePhase::Healing), 0)
    );
    fleet.connect(6..=7);
    assert_eq!((fleet.running("/web"), fleet.killed.len()), (7, 0));
    fleet.pass(22);
    assert_eq!((fleet.running("/web"), fleet.unreachable()), (8, 0));
    fleet.pass(4);
    assert_eq!((fleet.phase(), fleet.unreachable()), (None, 1));
}

#[test]
fn remote_sites_neither_start_nor_prolong_the_wait() {
    let confined = [Attribute {
        name: Arc::from(site::CONFINED),
        value: AttributeValue::Text(Arc::from("true")),
    }];
    let mut fleet = Fleet::new(1..=8);
    fleet.add(9..=14, &confined);
    fleet.cut(8..=14, MemberStatus::Failed);
    fleet.pass(8);
    assert_eq!((fleet.phase(), fleet.unreachable()), (None, 1));
    fleet.cut(1..=5, MemberStatus::Failed);
    fleet.pass(8);
    assert_eq!(fleet.phase(), Some(OutagePhase::Paused));
    fleet.connect(1..=5);
    assert_eq!(fleet.phase(), None);
}

#[test]
fn the_wait_ends_at_its_deadline_or_on_request() {
    for is_requested in [true, false] {
        let mut fleet = Fleet::new(1..=6);
        fleet.cut(1..=5, MemberStatus::Failed);
        fleet.pass(20);
        if is_requested {
            let end = ServicesCommand::Outage(OutageCommand::End);
            fleet.cluster.ask(MASTER, Request::ChangeServices(end));
        } else {
            fleet.pass(585);
            assert_eq!(fleet.unreachable(), 0, "their timers start again");
        }
        fleet.pass(2);
        assert_eq!((fleet.phase(), fleet.unreachable()), (None, 5));
    }
}

#[test]
fn a_new_leader_keeps_the_deadline() {
    let mut cluster = Cluster::new(3);
    cluster.run(5 * SECOND);
    for node in 100..105 {
        cluster.agent(MASTER, node);
    }
    // The agents answer no ping.
    cluster.run(300 * SECOND);
    let outage = |cluster: &Cluster| {
        cluster.masters[&MASTER]
            .state()
            .services
            .outage()
            .map(|it| it.until())
    };
    let before = outage(&cluster);
    cluster.ask(cluster.leader(), Request::TransferLeadership(None));
    cluster.run(10 * SECOND);
    assert!(before.is_some() && outage(&cluster) == before);
    cluster.run(400 * SECOND);
    assert_eq!(outage(&cluster), None);
}
