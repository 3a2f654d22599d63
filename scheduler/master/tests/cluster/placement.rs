//! Placement of services: the commits that it takes, the bytes that it logs, and its share beside a framework.

use shoal_api::policy::Priority;
use shoal_api::service::{ServiceKind, Share};
use shoal_api::task::Assignment;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_master::placed::{Accept, Placed};
use shoal_offers::allocator::NewOffer;

use super::*;

impl Cluster {
    /// Submits a service whose instances take a quarter of an agent.
    fn submit_service(&mut self, instances: u32) {
        self.submit_with_priority("/web", instances, None);
    }

    fn submit_with_priority(&mut self, name: &str, instances: u32, priority: Option<Priority>) {
        let mut spec = ServiceSpec {
            instances,
            priority,
            kind: ServiceKind::Counted,
            ..system_services::system_service()
        };
        spec.task
            .environment
            .push(("SETTINGS".into(), "x".repeat(1000).into()));
        let change = ServiceChange {
            service: ServiceId::new(name).unwrap(),
            known: None,
            wanted: Wanted::Spec(Box::new(spec)),
        };
        let request = Request::ChangeServices(ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Respect,
        });
        self.ask(self.leader(), request);
    }

    fn launches(&self) -> Vec<(Conn, Arc<Assignment>)> {
        let all = self.to_agents.iter();
        let launches = all.filter_map(|(_, conn, message)| match message {
            MasterMessage::Launch { assignment, .. } => Some((*conn, Arc::clone(assignment))),
            _ => None,
        });
        launches.collect()
    }
}

/// Starts a service of one instance. Returns the entries from the request until its deployment is complete.
fn entries_for_one_instance(version: &str) -> u64 {
    let mut cluster = Cluster::with_version(3, &Tuning::default(), version);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    cluster.agent(leader, 100);
    let before = cluster.masters[&leader].stats().entries;
    cluster.submit_service(1);
    cluster.run(Duration::from_millis(100));
    let [(conn, task)] = &cluster.launches()[..] else {
        panic!("not one launch: {:?}", cluster.to_agents)
    };
    let updates = [(1, TaskState::Starting), (2, TaskState::Running)];
    let updates = updates.map(|(sequence, state)| cluster.status(&task.key, sequence, state));
    let (conn, message) = (*conn, AgentMessage::Updates(updates.to_vec()));
    cluster.step(leader, Input::Session { conn, message });
    cluster.run(Duration::from_millis(100));
    let master = &cluster.masters[&leader];
    assert!(
        !master
            .state()
            .services
            .deployments()
            .any(|(_, it)| it.runs())
    );
    assert_eq!(master.state().offers.offers().count(), 0);
    master.stats().entries - before
}

#[test]
fn a_service_runs_after_three_commits() {
    assert_eq!(entries_for_one_instance(env!("CARGO_PKG_VERSION")), 3);
}

#[test]
fn level_2_commits_the_offer_first() {
    assert_eq!(entries_for_one_instance("0.2.0"), 4);
}

/// The CPUs that a framework is offered and those that a large service gets, while four agents join.
fn shares(version: &str) -> (f64, f64) {
    let mut cluster = Cluster::with_version(1, &Tuning::default(), version);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    let (_, framework, _) = cluster.subscribe(leader);
    cluster.submit_service(100);
    for node in 100..104 {
        cluster.agent(leader, node);
    }
    let offers = &cluster.masters[&leader].state().offers;
    let offered = offers
        .offers_of(&framework)
        .map(|it| it.offer.resources.scalar("cpus").as_f64());
    let (tasks, held) = offers.live_tasks();
    assert_eq!(tasks as usize, cluster.launches().len());
    (offered.sum(), held.get("cpus").as_f64())
}

#[test]
fn held_offers_give_the_same_shares_as_committed_ones() {
    let (framework, service) = shares(env!("CARGO_PKG_VERSION"));
    assert!(framework > 0.0 && service > 0.0);
    assert_eq!((framework, service), shares("0.2.0"));
}

#[test]
fn the_definition_of_many_instances_is_logged_once() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    for node in 100..110 {
        cluster.agent(cluster.leader(), node);
    }
    cluster.submit_service(40);
    cluster.run(Duration::from_millis(100));
    let tasks = cluster.launches().into_iter().map(|(_, task)| task);
    let mut by_agent: BTreeMap<AgentId, Vec<Launch>> = BTreeMap::new();
    let mut whole = 0;
    for task in tasks {
        whole += postcard::to_vec(&task.spec).unwrap().len();
        by_agent.entry(task.agent).or_default().push(Launch::Task {
            agent: AgentName::Id(task.agent),
            spec: Arc::clone(&task.spec),
        });
    }
    assert_eq!(by_agent.values().flatten().count(), 40);
    let accepts = by_agent.into_iter().map(|(agent, launches)| {
        let offer = NewOffer {
            framework: shoal_master::services_framework(),
            role: Role::any(),
            agent,
            resources: Resources::parse("cpus:4").unwrap(),
        };
        let accept = Accept {
            claim: Bytes::new(),
            changes: Vec::new(),
            launches,
        };
        (offer, accept)
    });
    let placed = Placed(accepts.collect());
    let (module, body) = LedgerCommand::Placed(placed.clone()).encode();
    assert!(body.len() * 4 < whole, "{} of {whole} bytes", body.len());
    let decoded = LedgerCommand::decode(module, &body);
    assert!(matches!(decoded, Some(LedgerCommand::Placed(it)) if it == placed));
    assert!(LedgerCommand::decode(module, &body.slice(..body.len() - 1)).is_none());
}

/// Ten agents, and a leader that has begun to plan a service that fills them. A slice holds one agent.
fn planning() -> Cluster {
    let tuning = Tuning {
        slice_tasks: 2,
        ..Tuning::default()
    };
    let mut cluster = Cluster::tuned(3, &tuning);
    cluster.run(Duration::from_secs(5));
    for node in 100..110 {
        cluster.agent(cluster.leader(), node);
    }
    cluster.submit_service(40);
    assert!(cluster.launches().is_empty(), "one step has planned all");
    cluster
}

#[test]
fn a_resumed_plan_sends_each_agent_its_tasks_together() {
    let mut cluster = planning();
    cluster.run(Duration::from_millis(100));
    assert_eq!(cluster.launches().len(), 40);
    assert_eq!(cluster.launches().chunk_by(|a, b| a.0 == b.0).count(), 10);
}

#[test]
fn a_long_round_gives_way_to_a_higher_priority() {
    let mut cluster = planning();
    let priority = Priority {
        level: 10,
        keep: Share::Count(0),
    };
    cluster.submit_with_priority("/urgent", 8, Some(priority));
    cluster.run(Duration::from_millis(300));
    let all = cluster.launches();
    let urgent = all.iter().filter(|(_, it)| &*it.spec.name == "urgent");
    assert_eq!((urgent.count(), all.len()), (8, 40));
}
