//! Services follow their agents: addresses, regions and free resources.

use shoal_api::service::{Constraint, Field, Rule, ServiceKind};
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{Fleet, ServicesCommand};

use super::everywhere::everywhere;
use super::*;

const MASTER: RaftId = RaftId(1);

fn domain(region: &str) -> FaultDomain {
    FaultDomain {
        region: Arc::from(region),
        zone: Arc::from("z"),
    }
}

fn hello(node: u128, region: &str) -> Hello {
    let name = Name::new(&format!("a{node}")).unwrap();
    let mut hello = shoal_offers::sample::hello(NodeId(node), &name);
    hello.info.http = HostPort::new(&format!("10.0.0.{node}"), 5051);
    hello.info.resources = Resources::parse("cpus:1;mem:100").unwrap();
    hello.info.attributes = vec![Attribute {
        name: Arc::from(""),
        value: AttributeValue::Domain(domain(region)),
    }];
    hello
}

impl Cluster {
    /// One master in region `home`, agent 1 beside it, and agent 2 in region `far`.
    fn in_two_regions() -> Cluster {
        let mut cluster = Cluster::configured(1, env!("CARGO_PKG_VERSION"), |config| {
            config.domain = Some(domain("home"));
        });
        cluster.run(Duration::from_secs(5));
        cluster.connect(hello(1, "home"));
        cluster.connect(hello(2, "far"));
        cluster
    }

    fn connect(&mut self, hello: Hello) {
        let (conn, message) = (self.conn(), AgentMessage::Hello(Box::new(hello)));
        self.step(MASTER, Input::Session { conn, message });
        self.run(Duration::from_millis(300));
    }

    fn create(&mut self, path: &str, spec: ServiceSpec) {
        let change = ServiceChange {
            service: ServiceId::new(path).unwrap(),
            known: None,
            wanted: Wanted::Spec(Box::new(spec)),
        };
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Respect,
        };
        self.ask(MASTER, Request::ChangeServices(command));
        self.run(Duration::from_millis(300));
    }

    fn hosts(&self, service: u64) -> Vec<String> {
        let all = self.masters[&MASTER].state().services.instances_of(service);
        let hosts = all.map(|(_, row)| row.placed().map_or("pending", |placed| &placed.host));
        hosts.map(str::to_owned).collect()
    }
}

#[test]
fn only_a_service_that_asks_for_a_remote_region_runs_there() {
    let mut cluster = Cluster::in_two_regions();
    cluster.create("/logs", everywhere());
    let mut counted = everywhere();
    counted.kind = ServiceKind::Counted;
    cluster.create("/near", counted.clone());
    counted.task.constraints = vec![Constraint {
        field: Field::Region,
        rule: Rule::Is(Arc::from("far")),
    }];
    cluster.create("/far", counted);
    let hosts = [1, 2, 3].map(|service| cluster.hosts(service));
    assert_eq!(hosts, [["10.0.0.1"], ["pending"], ["10.0.0.2"]]);
}

#[test]
fn an_instance_follows_the_address_of_its_agent() {
    let mut cluster = Cluster::in_two_regions();
    cluster.create("/logs", everywhere());
    let state = cluster.masters[&MASTER].state();
    let task = state.offers.tasks().next().unwrap().row;
    let mut moved = hello(1, "home");
    moved.info.http.host = Arc::from("10.0.0.7");
    moved.agent = Some(task.assignment.agent);
    moved.number += 1;
    cluster.connect(moved);
    assert_eq!(cluster.hosts(1), ["10.0.0.7"]);
}

#[test]
fn the_resources_of_a_replaced_instance_count_as_available() {
    let mut cluster = Cluster::in_two_regions();
    cluster.create("/logs", everywhere());
    let state = cluster.masters[&MASTER].state();
    let (instance, row) = state.services.instances_of(1).next().unwrap();
    let memory = |replaced| {
        let agent = row.placed().unwrap().agent;
        state.fleet().available(agent, replaced).scalar("mem")
    };
    assert_eq!(memory(None), Amount(36_000));
    assert_eq!(memory(Some(instance)), Amount(100_000));
}

#[test]
fn a_system_instance_waits_until_its_expunged_predecessor_has_stopped() {
    let mut cluster = Cluster::in_two_regions();
    let (mut spec, second) = (everywhere(), Duration::from_secs(1));
    spec.task.resources = Resources::parse("cpus:0.1").unwrap();
    spec.unreachable = service::Unreachable::Replace {
        inactive: second,
        expunge: 2 * second,
    };
    cluster.create("/logs", spec);
    let task = cluster.masters[&MASTER].state().offers.tasks().next();
    let assignment = Arc::clone(task.unwrap().row.assignment.content());
    // The agent answers no ping.
    cluster.run(900 * second);
    assert!(!cluster.hosts(1).contains(&"10.0.0.1".to_owned()));

    let mut back = hello(1, "home");
    (back.agent, back.number) = (Some(assignment.agent), back.number + 1);
    let killed = AgentMessage::Update(cluster.status(&assignment.key, 2, TaskState::Killed));
    back.tasks = vec![session::TaskReport {
        assignment,
        state: TaskState::Running,
        updates: Vec::new(),
    }];
    let conn = cluster.conn();
    for (message, host) in [
        (AgentMessage::Hello(Box::new(back)), "pending"),
        (killed, "10.0.0.1"),
    ] {
        cluster.step(MASTER, Input::Session { conn, message });
        cluster.run(3 * second);
        assert_eq!(cluster.hosts(1), [host]);
    }
}
