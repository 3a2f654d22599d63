//! Standbys, lane slots and dark sites, with agents whose tasks start and stop at once.

mod cost;

use shoal_api::lane::LaneSpec;
use shoal_api::service::{Constraint, Field, Rule, ServiceKind, ServicePort, Unreachable};
use shoal_api::site::SitePolicy;
use shoal_api::task::Demand;
use shoal_api::{Protocol, Role};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_lanes::LaneRecord;
use shoal_ledger::records::Transaction;
use shoal_master::State;
use shoal_offers::TaskRef;

use super::*;

const MASTER: RaftId = RaftId(1);

/// One master, and a site of three agents.
struct Shop {
    cluster: Cluster,
    /// The connection of each agent that is not cut off.
    conns: [Option<Conn>; 3],
    /// The agents on which instances fail to start.
    sick: Vec<usize>,
}

fn till(config: u64) -> ServiceSpec {
    let mut spec = ServiceSpec {
        instances: 2,
        kind: ServiceKind::Counted,
        config,
        unreachable: Unreachable::Replace {
            inactive: Duration::from_secs(60),
            expunge: Duration::from_secs(120),
        },
        ..system_services::system_service()
    };
    spec.task.constraints = vec![Constraint {
        field: Field::Attribute(Arc::from("site")),
        rule: Rule::Is(Arc::from("shop")),
    }];
    spec.demands = vec![Demand::Site(Arc::new(SitePolicy {
        site: Arc::from("shop"),
        standby: 1,
        takeover_after: Duration::from_secs(30),
    }))];
    spec
}

fn node(at: usize) -> NodeId {
    NodeId(100 + at as u128)
}

impl Shop {
    fn new() -> Shop {
        let mut cluster = Cluster::new(1);
        cluster.run(Duration::from_secs(5));
        let conns = [None; 3];
        let mut shop = Shop {
            cluster,
            conns,
            sick: Vec::new(),
        };
        (0..3).for_each(|at| shop.connect(at));
        shop
    }

    fn state(&self) -> &State {
        self.cluster.masters[&MASTER].state()
    }

    fn agent(&self, at: usize) -> Option<AgentId> {
        let mut agents = self.state().offers.agents();
        let found = agents.find(|(_, row)| row.info.node == node(at));
        found.map(|(agent, _)| agent)
    }

    fn tasks(&self, at: usize) -> impl Iterator<Item = TaskRef<'_>> {
        let agent = self.agent(at).into_iter();
        let tasks = agent.flat_map(|agent| self.state().offers.tasks_of_agent(agent));
        tasks.filter(|task| task.row.holds())
    }

    /// Opens a session, and reports the tasks that the ledger has for the agent.
    fn connect(&mut self, at: usize) {
        let conn = self.cluster.conn();
        let site = Attribute {
            name: Arc::from("site"),
            value: AttributeValue::Text(Arc::from("shop")),
        };
        let tasks = self.tasks(at).map(|task| shoal_api::session::TaskReport {
            assignment: Arc::clone(task.row.assignment.content()),
            state: task.row.reported,
            updates: Vec::new(),
        });
        let hello = Hello {
            info: AgentInfo {
                node: node(at),
                name: Name::new(&format!("a{at}")).unwrap(),
                http: HostPort::new(&format!("10.0.0.{at}"), 5051),
                resources: Resources::parse("cpus:4;mem:1024;ports:[31000-32000]").unwrap(),
                attributes: vec![site],
                version: Arc::from(env!("CARGO_PKG_VERSION")),
            },
            generation: Generation(1),
            number: conn.0,
            cluster: None,
            agent: self.agent(at),
            fence: Fence::default(),
            tasks: tasks.collect(),
        };
        let (protocol, message) = (Protocol::NEWEST, AgentMessage::Hello(Box::new(hello)));
        (self.cluster).step(MASTER, Input::SessionConnected { conn, protocol });
        self.cluster.step(MASTER, Input::Session { conn, message });
        self.cluster.run(Duration::from_millis(300));
        self.conns[at] = Some(conn);
    }

    fn cut(&mut self, at: usize) {
        let conn = self.conns[at].take().unwrap();
        self.cluster.step(MASTER, Input::SessionClosed(conn));
    }

    fn deploy(&mut self, wanted: Wanted) {
        self.deploy_at("/till", wanted);
    }

    fn deploy_at(&mut self, path: &str, wanted: Wanted) {
        let service = ServiceId::new(path).unwrap();
        let known = self.state().services.service(&service);
        let change = ServiceChange {
            known: known.map(|row| row.version),
            service,
            wanted,
        };
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Cancel,
        };
        self.cluster.ask(MASTER, Request::ChangeServices(command));
        self.run(15);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 2 {
            self.cluster.run(Duration::from_millis(500));
            let wall = Timestamp::default() + self.cluster.now.since(Instant::ZERO);
            self.cluster.step(MASTER, Input::Calendar(wall));
            for (at, conn) in self.conns.into_iter().enumerate() {
                let Some(conn) = conn else { continue };
                let updates = self.tasks(at).filter_map(|task| {
                    let state = match (&task.row.kill, task.row.reported) {
                        (Some(_), _) => TaskState::Killed,
                        (None, TaskState::Staging) if task.row.assignment.spec.is_standby() => {
                            TaskState::Starting
                        }
                        (None, _)
                            if self.sick.contains(&at)
                                && !task.row.assignment.spec.is_standby() =>
                        {
                            TaskState::Failed
                        }
                        (None, TaskState::Staging) => TaskState::Running,
                        (None, _) => return None,
                    };
                    Some(self.cluster.status(task.key, task.row.sequence + 1, state))
                });
                let messages: Vec<_> = updates.map(AgentMessage::Update).collect();
                for message in messages.into_iter().chain([AgentMessage::Pong]) {
                    self.cluster.step(MASTER, Input::Session { conn, message });
                }
            }
            self.state().check().unwrap();
        }
    }

    /// The agents with a running instance.
    fn hosts(&self) -> Vec<usize> {
        (0..3)
            .filter(|at| {
                self.tasks(*at)
                    .any(|it| it.row.reported == TaskState::Running)
            })
            .collect()
    }

    /// What each agent holds, sorted: `I` for an instance, `S` for a standby and `L` for a lane's slots. A task that
    /// is being killed, or that runs an outdated definition, is in lower case.
    fn picture(&self) -> Vec<String> {
        let service = self.state().services.services().next();
        let configured = service.map(|(_, row)| row.goal.configured);
        let letter = |task: TaskRef<'_>| {
            let own = task.row.assignment.spec.site_task();
            let letter = own.map_or('L', |own| if own.is_standby { 'S' } else { 'I' });
            let is_current = own.is_none_or(|own| Some(own.configured) == configured);
            match is_current && task.row.kill.is_none() {
                true => letter,
                false => letter.to_ascii_lowercase(),
            }
        };
        let all = (0..3).map(|at| self.tasks(at).map(letter).collect());
        let mut all: Vec<String> = all.collect();
        all.sort();
        all
    }
}

fn deployed(spec: ServiceSpec) -> Shop {
    let mut shop = Shop::new();
    shop.deploy(Wanted::Spec(Box::new(spec)));
    assert_eq!(shop.picture(), ["I", "I", "S"]);
    shop
}

#[test]
fn a_standby_follows_its_service_through_an_update_and_its_removal() {
    let mut shop = deployed(till(1));
    let plan = shop
        .state()
        .site_plan("shop", &shop.state().sites()["shop"]);
    assert_eq!((plan.members.len(), plan.services[0].instances), (3, 2));
    shop.deploy(Wanted::Spec(Box::new(till(2))));
    assert_eq!(shop.picture(), ["I", "I", "S"]);
    shop.deploy(Wanted::Nothing);
    assert_eq!(shop.picture(), ["", "", ""]);
}

#[test]
fn an_idle_standby_yields_its_fixed_port_to_an_update() {
    let fixed = |config| {
        let mut spec = till(config);
        spec.ports = vec![ServicePort {
            port: 31_000,
            name: None,
            fixed: true,
            mapping: None,
        }];
        spec
    };
    let mut shop = deployed(fixed(1));
    shop.deploy(Wanted::Spec(Box::new(fixed(2))));
    shop.run(30);
    assert_eq!(shop.picture(), ["I", "I", "S"]);
}

fn with_ports(instances: u32, fixed: bool, ports: impl IntoIterator<Item = u16>) -> Wanted {
    let ports = ports.into_iter().map(|port| ServicePort {
        port,
        name: None,
        fixed,
        mapping: None,
    });
    Wanted::Spec(Box::new(ServiceSpec {
        instances,
        ports: ports.collect(),
        ..till(1)
    }))
}

/// The first port of each instance and standby of a service.
fn ports_of(shop: &Shop, path: &str) -> Vec<u16> {
    let tasks = (0..3).flat_map(|at| shop.tasks(at));
    let tasks = tasks.filter_map(|it| it.row.assignment.spec.site_task());
    let own = tasks.filter(|it| it.service.as_str() == path);
    own.map(|it| it.ports[0].1).collect()
}

#[test]
fn dynamic_ports_avoid_declared_ports_while_others_are_free() {
    let mut shop = Shop::new();
    shop.deploy(with_ports(0, true, 31_000..32_000));
    shop.deploy_at("/first", with_ports(2, false, [0]));
    assert_eq!(ports_of(&shop, "/first"), [32_000; 3]);
    shop.deploy_at("/second", with_ports(2, false, [0]));
    assert_eq!(ports_of(&shop, "/second").len(), 3);
}

#[test]
fn instances_and_standbys_release_dynamic_ports_that_are_declared_later() {
    let mut shop = Shop::new();
    shop.deploy_at("/first", with_ports(2, false, [0]));
    let taken = ports_of(&shop, "/first");
    shop.deploy(with_ports(2, true, taken.clone()));
    shop.run(45);
    assert_eq!(ports_of(&shop, "/till"), [taken[0]; 3]);
    assert_eq!(ports_of(&shop, "/first").len(), 3);
}

#[test]
fn a_dark_site_keeps_its_tasks_and_is_updated_after_the_heal() {
    let mut shop = deployed(till(1));
    (0..3).for_each(|at| shop.cut(at));
    shop.run(100);
    shop.deploy(Wanted::Spec(Box::new(till(2))));
    shop.run(200);
    assert!(shop.state().sites()["shop"].is_dark());
    assert_eq!(shop.picture(), ["i", "i", "s"]);
    let tasks = shop.state().offers.tasks();
    assert_eq!(tasks.filter(|task| task.row.kill.is_some()).count(), 0);
    (0..3).for_each(|at| shop.connect(at));
    shop.run(30);
    assert_eq!(shop.picture(), ["I", "I", "S"]);
}

#[test]
fn a_lane_holds_its_slots_on_every_agent_until_it_is_removed() {
    let mut shop = Shop::new();
    let lane = LaneSpec {
        slots: 3,
        task: till(1).task,
        is_command_fixed: false,
        demands: Vec::new(),
        role: Role::new("batch").unwrap(),
        timeout: Duration::from_secs(60),
    };
    let mut writes = Transaction::new(&shop.state().records);
    writes.put("quick", &LaneRecord::new(1, &lane, String::new()));
    shop.cluster.ask(MASTER, Request::ChangeRecords(writes));
    shop.run(5);
    assert_eq!(shop.picture(), ["L", "L", "L"]);
    let pin = &shop.state().lane_pins()["quick"][0].row.assignment;
    assert_eq!(
        pin.spec.resources,
        Resources::parse("cpus:3;mem:192").unwrap()
    );
    assert_eq!(pin.role, lane.role);
    let mut writes = Transaction::new(&shop.state().records);
    writes.delete::<LaneRecord>("quick");
    shop.cluster.ask(MASTER, Request::ChangeRecords(writes));
    shop.run(5);
    assert_eq!(shop.picture(), ["", "", ""]);
}

fn with_host_volume(read_only: bool) -> ServiceSpec {
    use shoal_api::isolation::{Mount, Mounted};
    let (mut spec, at, what) = (till(1), Arc::from("data"), Mount::Host(Arc::from("/srv")));
    spec.demands.push(Demand::Mounts(vec![Mounted {
        at,
        read_only,
        what,
    }]));
    spec
}

#[test]
fn the_last_agent_gets_a_temporary_standby_unless_a_duplicate_could_do_harm() {
    let mut exclusive = till(1);
    exclusive
        .demands
        .push(shoal_api::supervision::Rule::Exclusive.into());
    assert!(till(1).may_start_on_minority() && !exclusive.may_start_on_minority());
    for (spec, may_start) in [
        (with_host_volume(true), true),
        (with_host_volume(false), false),
    ] {
        let mut shop = deployed(spec);
        let hosts = shop.hosts();
        hosts.iter().for_each(|at| shop.cut(*at));
        shop.run(200);
        let plan = shop
            .state()
            .site_plan("shop", &shop.state().sites()["shop"]);
        assert_eq!(plan.services[0].minority_may_start, may_start);
        assert_eq!(
            shop.picture(),
            ["I", "I", if may_start { "SS" } else { "S" }]
        );
        hosts.iter().for_each(|at| shop.connect(*at));
        shop.run(10);
        assert_eq!(shop.picture(), ["I", "I", "S"]);
        assert_eq!(shop.hosts(), hosts);
    }
}

#[test]
fn a_failing_instance_moves_even_if_a_standby_holds_its_port() {
    let mut spec = till(1);
    spec.ports = vec![ServicePort {
        port: 31_000,
        name: None,
        fixed: true,
        mapping: None,
    }];
    let mut shop = deployed(spec);
    let sick = shop.hosts()[0];
    shop.sick.push(sick);
    shop.run(30);
    assert_eq!(
        shop.hosts(),
        Vec::from_iter((0..3).filter(|at| *at != sick))
    );
    assert_eq!(shop.picture(), ["I", "I", "S"]);
}

#[test]
fn any_service_avoids_a_failing_agent_unless_it_has_data_there_or_no_other_agent() {
    let mut unique = till(1);
    unique.task.constraints.push(Constraint {
        field: Field::Hostname,
        rule: Rule::Unique,
    });
    for (mut spec, hosts) in [(till(1), 2), (with_host_volume(false), 3), (unique, 3)] {
        spec.demands.remove(0);
        spec.instances = 3;
        let mut shop = Shop::new();
        shop.deploy(Wanted::Spec(Box::new(spec)));
        shop.sick.push(0);
        shop.run(30);
        shop.sick.clear();
        shop.run(30);
        assert_eq!(
            (shop.hosts().len(), shop.picture().concat().len()),
            (hosts, 3)
        );
    }
}

/// A shop 15 s after its service was applied without standbys, and the agent of its former standby.
fn with_standby_removed() -> (Shop, usize) {
    let (mut shop, mut spec) = (deployed(till(1)), till(1));
    let holder = (0..3).find(|at| !shop.hosts().contains(at)).unwrap();
    spec.demands = vec![Demand::Site(Arc::new(SitePolicy {
        standby: 0,
        ..SitePolicy::clone(spec.site().unwrap())
    }))];
    shop.deploy(Wanted::Spec(Box::new(spec)));
    (shop, holder)
}

#[test]
fn a_removed_standby_keeps_serving_if_its_takeover_is_reported_late() {
    let (mut shop, holder) = with_standby_removed();
    let conn = shop.conns[holder].unwrap();
    for (state, picture) in [
        (TaskState::Running, ["I", "I", "S"]),
        (TaskState::Starting, ["", "I", "I"]),
    ] {
        let task = shop.tasks(holder).next().expect("the standby still exists");
        let update = shop.cluster.status(task.key, task.row.sequence + 1, state);
        let message = AgentMessage::Update(update);
        shop.cluster.step(MASTER, Input::Session { conn, message });
        shop.run(60);
        assert_eq!(shop.picture(), picture);
    }
}

#[test]
fn a_removed_standby_is_not_killed_while_its_agent_is_disconnected() {
    let (mut shop, holder) = with_standby_removed();
    shop.run(18);
    shop.cut(holder);
    shop.run(10);
    assert_eq!(shop.picture(), ["I", "I", "S"]);
    shop.connect(holder);
    shop.run(10);
    assert_eq!(shop.picture(), ["", "I", "I"]);
}
