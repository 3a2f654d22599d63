//! Services follow their agents: addresses, regions and free resources.

use shoal_api::service::{Constraint, Field, Rule, ServiceKind};
use shoal_api::task::Demand;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{Fleet, JobsCommand, ServicesCommand};

use super::system_services::system_service;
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

    pub(super) fn create(&mut self, path: &str, spec: ServiceSpec) {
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
    cluster.create("/logs", system_service());
    let mut counted = system_service();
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
    cluster.create("/logs", system_service());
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
    cluster.create("/logs", system_service());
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
    let (mut spec, second) = (system_service(), Duration::from_secs(1));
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

fn on_host(name: &str) -> Vec<Constraint> {
    let (field, rule) = (Field::Hostname, Rule::Is(Arc::from(name)));
    vec![Constraint { field, rule }]
}

fn in_role(role: &str) -> Demand {
    Demand::Role(Role::new(role).unwrap())
}

fn run_with(demand: Demand) -> Request {
    let Request::CreateRun(spec) = run_of_three() else {
        unreachable!()
    };
    Request::CreateRunWith(spec, Vec::new(), vec![demand])
}

pub(super) fn job_in(role: &str) -> Request {
    let Request::ChangeJobs(JobsCommand::Write(mut write)) = restore::duplicates::local_job()
    else {
        unreachable!()
    };
    write.spec.task.resources = Resources::parse("cpus:0.5;mem:32").unwrap();
    write.demands = vec![in_role(role)];
    Request::ChangeJobs(JobsCommand::Write(write))
}

impl Cluster {
    /// Sends a request. Returns the agent and the role of each task afterwards.
    fn tasks_after(&mut self, request: Request) -> Vec<String> {
        let answer = self.ask(MASTER, request);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        self.run(Duration::from_millis(1500));
        let offers = &self.masters[&MASTER].state().offers;
        let all = offers.tasks().map(|task| {
            let task = &task.row.assignment;
            assert!(task.spec.demands_level() < FormatLevel(3));
            let agent = &offers.agent(task.agent).unwrap().info.name;
            format!("{agent} {}", task.role)
        });
        all.collect()
    }
}

#[test]
fn a_run_uses_a_remote_agent_only_if_it_names_it() {
    let mut cluster = Cluster::in_two_regions();
    assert_eq!(cluster.tasks_after(run_of_three()), ["a1 *"; 2]);
    let found = cluster.tasks_after(run_with(Demand::Constraints(on_host("a2"))));
    assert_eq!(found, ["a1 *", "a1 *", "a2 *", "a2 *"]);
}

#[test]
fn jobs_and_runs_use_the_reservations_of_their_role() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let mut agent = hello(1, "home");
    agent.info.attributes.clear();
    agent.info.resources = Resources::parse("cpus(db):1;mem:100").unwrap();
    cluster.connect(agent);
    assert!(cluster.tasks_after(job_in("web")).is_empty());
    assert_eq!(cluster.tasks_after(job_in("db")), ["a1 db"]);
    assert_eq!(cluster.tasks_after(run_of_three()), ["a1 db"]);
    assert_eq!(cluster.tasks_after(run_with(in_role("db"))), ["a1 db"; 2]);
}

#[test]
fn roles_and_agent_names_need_level_3() {
    for (version, is_old) in [("0.2.0", true), (env!("CARGO_PKG_VERSION"), false)] {
        let mut cluster = Cluster::with_version(3, &Tuning::default(), version);
        cluster.run(Duration::from_secs(5));
        let mut agent = hello(11, "home");
        agent.info.attributes.clear();
        cluster.connect(agent);
        let mut spec = system_service();
        spec.task.constraints = on_host("a11");
        cluster.create("/logs", spec);
        assert_eq!(cluster.hosts(1) != ["10.0.0.11"], is_old);
        for request in [job_in("db"), run_with(in_role("db"))] {
            let answer = cluster.ask(MASTER, request);
            let is_refused = matches!(answer, Answer::Refused(Refused::NeedsLevel(_)));
            assert_eq!(is_refused, is_old, "{answer:?}");
        }
    }
}
