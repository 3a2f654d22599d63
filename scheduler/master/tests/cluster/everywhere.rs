//! Services with one instance on every agent.

use shoal_api::holding::Holding;
use shoal_api::service::{Backoff, ServiceKind, TaskTemplate, Trial, Unreachable, Upgrade, Victim};
use shoal_api::standing::Restarts;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Others, ServiceChange, Wanted};

use super::*;

pub(super) fn everywhere() -> ServiceSpec {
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
        pod: None,
        networks: Vec::new(),
        holding: Holding::default(),
        demands: Vec::new(),
        priority: None,
        restarts: Restarts::default(),
    }
}

#[test]
fn a_new_one_wants_all_agents_at_once() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(5));
    let leader = cluster.leader();
    cluster.agent(leader, 100);
    cluster.agent(leader, 101);
    let service = ServiceId::new("/logs").unwrap();
    let change = ServiceChange {
        service: service.clone(),
        known: None,
        wanted: Wanted::Spec(Box::new(everywhere())),
    };
    let request = Request::ChangeServices(ServicesCommand::Change {
        changes: vec![change],
        groups: Vec::new(),
        others: Others::Respect,
    });
    // No time goes by: a deployment must not take its first instance for all of them.
    cluster.step(
        leader,
        Input::Request {
            ask: Ask(1_000),
            request,
        },
    );
    let row = cluster.masters[&leader].state().services.service(&service);
    assert_eq!(row.expect("it is applied").goal.instances, 2);
}
