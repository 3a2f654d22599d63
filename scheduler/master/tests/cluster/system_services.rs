//! System services, which have one instance on every agent.

use shoal_api::policy::Restarts;
use shoal_api::reservation::Holding;
use shoal_api::service::{Backoff, ServiceKind, TaskTemplate, Trial, Unreachable, Upgrade, Victim};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, Wanted};

use super::*;

pub(super) fn system_service() -> ServiceSpec {
    ServiceSpec {
        instances: 1,
        task: TaskTemplate {
            command: Command::Shell(Arc::from("true")),
            context: Vec::new(),
            environment: Vec::new(),
            user: None,
            resources: Resources::parse("cpus:1;mem:64").unwrap(),
            uris: Vec::new(),
            constraints: Vec::new(),
            kill_grace: None,
            image: None,
        },
        ports: Vec::new(),
        kind: ServiceKind::Everywhere,
        health: Vec::new(),
        readiness: None,
        check: None,
        upgrade: Upgrade {
            minimum: 1_000,
            surplus: 1_000,
        },
        trial: Trial::default(),
        backoff: Backoff {
            first: Duration::from_secs(1),
            factor: 1_150,
            most: Duration::from_secs(3_600),
        },
        unreachable: Unreachable::Wait,
        victim: Victim::Youngest,
        dependencies: Vec::new(),
        config: 1,
        definition: Bytes::new(),
        decoded: Default::default(),
        pod: None,
        networks: Vec::new(),
        holding: Holding::default(),
        demands: Vec::new(),
        priority: None,
        restarts: Restarts::default(),
    }
}

/// Deploys a system service on two agents.
fn deployed() -> (Cluster, RaftId, ServiceId) {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    cluster.agent(leader, 100);
    cluster.agent(leader, 101);
    let service = ServiceId::new("/logs").unwrap();
    let change = ServiceChange {
        service: service.clone(),
        known: None,
        wanted: Wanted::Spec(Box::new(system_service())),
    };
    let request = Request::ChangeServices(ServicesCommand::Change {
        changes: vec![change],
        groups: Vec::new(),
        others: Others::Respect,
    });
    // No time passes: the deployment must count all agents in its first entry.
    cluster.step(
        leader,
        Input::Request {
            ask: Ask(1_000),
            request,
        },
    );
    (cluster, leader, service)
}

#[test]
fn a_new_system_service_counts_all_agents_at_once() {
    let (cluster, leader, service) = deployed();
    let row = cluster.masters[&leader].state().services.service(&service);
    assert_eq!(row.expect("it is applied").goal.instances, 2);
}

#[test]
fn updates_of_two_agents_in_one_entry_finish_the_deployment() {
    let (mut cluster, leader, _) = deployed();
    cluster.run(Duration::from_secs(1));
    let is_deploying = |cluster: &Cluster| {
        let mut all = cluster.masters[&leader].state().services.deployments();
        all.any(|(_, row)| row.runs())
    };
    assert!(is_deploying(&cluster));
    let before = cluster.masters[&leader].stats();
    for (_, conn, message) in std::mem::take(&mut cluster.to_agents) {
        if let MasterMessage::Launch { assignment, .. } = message {
            let message =
                AgentMessage::Update(cluster.status(&assignment.key, 1, TaskState::Running));
            let master = cluster.masters.get_mut(&leader).unwrap();
            master.step(cluster.now, Input::Session { conn, message });
        }
    }
    cluster.settle();
    let after = cluster.masters[&leader].stats();
    assert_eq!(after.entries - before.entries, 1);
    assert_eq!(after.commands - before.commands, 2);
    assert!(!is_deploying(&cluster));
}
