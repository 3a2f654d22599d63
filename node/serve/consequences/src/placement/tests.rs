//! Reasons and trial placements on small clusters.

use serde_json::{Value, json};
use shoal_api::{AgentInfo, HostPort, Name, NodeId, Origin, ServiceSpec};
use shoal_marathon::App;
use shoal_v1::placement::Shortfall;

use super::plan::Trial;
use super::*;

static NO_REGION: Vec<(AgentId, AgentInfo)> = Vec::new();

fn infos(resources: &[&str]) -> Vec<AgentInfo> {
    let all = resources
        .iter()
        .zip(1_u128..)
        .map(|(resources, number)| AgentInfo {
            node: NodeId(number),
            name: Name::new(&format!("a{number}")).unwrap(),
            http: HostPort::new(&format!("10.0.0.{number}"), 5051),
            resources: Resources::parse(resources).unwrap(),
            attributes: Vec::new(),
            version: "0.1.0".into(),
        });
    all.collect()
}

fn idle(infos: &[AgentInfo]) -> Cluster<'_> {
    let agents = infos.iter().zip(1..).map(|(info, number)| Agent {
        target: Target {
            agent: AgentId {
                origin: Origin(1),
                number,
            },
            info,
            free: info.resources.clone(),
        },
        unavailable: None,
        offered: Resources::new(),
    });
    Cluster {
        agents: agents.collect(),
        names_agents: true,
        ..Cluster::default()
    }
}

fn spec(fields: Value) -> ServiceSpec {
    let mut app = json!({ "id": "/a", "cmd": "x", "cpus": 1, "mem": 64, "portDefinitions": [] });
    app.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    App::read_named(app.as_object().unwrap()).unwrap().spec
}

fn explain(cluster: &Cluster<'_>, fields: Value) -> Placement {
    let spec = spec(fields);
    cluster.explain(&Filter::new(Needs::service(&spec), &NO_REGION, []))
}

/// One line for each reason; `!` marks a permanent one.
fn lines(placement: &Placement) -> Vec<String> {
    let mark = |reason: &Reason| if reason.permanent { "!" } else { "" };
    let line = |reason: &Reason| {
        format!(
            "{}{}: {}",
            mark(reason),
            reason.names.join(","),
            reason.message
        )
    };
    placement.reasons.iter().map(line).collect()
}

#[test]
fn every_reason_is_given_and_permanent_ones_come_first() {
    let infos = infos(&["cpus:2;mem:1024", "cpus:2;mem:512"]);
    let mut cluster = idle(&infos);
    cluster.agents[0].target.free = Resources::parse("cpus:0.5;mem:1000").unwrap();
    cluster.agents[1].unavailable = Some(Unavailable::Drained);
    let constraints = json!([["hostname", "LIKE", ".*1"]]);
    let found = explain(
        &cluster,
        json!({ "mem": 320_000, "constraints": constraints }),
    );
    let expected = [
        "!a2: constraint `hostname =~ .*1` does not match",
        "!a1,a2: needs 320000 MiB memory, the largest agent has 1024 MiB",
        "a2: the agent is drained",
        "a1: needs 1 CPU, at most 0.5 free",
    ];
    assert_eq!(lines(&found), expected);
    assert_eq!((found.feasible, found.permanent), (0, true));
    let small = explain(&cluster, json!({ "cpus": 0.5 }));
    assert_eq!((small.feasible, small.permanent), (1, false));
}

#[test]
fn ports_reservations_offers_and_quota_are_named() {
    let infos = infos(&[
        "cpus:2;mem:64;ports:[80-81]",
        "cpus(db):2;mem:64;ports:[90-91]",
    ]);
    let mut cluster = idle(&infos);
    cluster.agents[0].target.free = Resources::parse("cpus:2;mem:64;ports:[81-81]").unwrap();
    let fixed = json!({ "portDefinitions": [{ "port": 80 }], "requirePorts": true });
    let expected = [
        "!a2: host port 80 is outside the agent's port ranges",
        "a2: needs 1 CPU, reservations leave at most 0 to role `*`",
        "a1: host port 80 is in use",
    ];
    assert_eq!(lines(&explain(&cluster, fixed)), expected);

    cluster.agents.truncate(1);
    cluster.agents[0].offered = cluster.agents[0].target.free.clone();
    let mut limits = Amounts::new();
    limits.set(&"cpus".into(), Amount(1500));
    cluster.quotas.insert(Role::any(), (limits, Amounts::new()));
    cluster.charge(&Needs::service(&spec(json!({}))), 1);
    let expected = [
        "a1: the free resources are offered to another framework; see `shoal offers`",
        ": needs 1 CPU, role `*` uses 1 of its quota of 1.5",
    ];
    assert_eq!(lines(&explain(&cluster, json!({}))), expected);
}

#[test]
fn the_services_of_a_plan_share_the_capacity() {
    let infos = infos(&["cpus:2;mem:1024", "cpus:2;mem:1024"]);
    let mut trial = Trial::new(idle(&infos), &NO_REGION);
    let three = spec(json!({ "instances": 3 }));
    assert_eq!(trial.place(&three, &[], None), None);
    let (shortfall, placement) = trial.place(&three, &[], None).unwrap();
    assert_eq!(
        shortfall,
        Shortfall::Instances {
            missing: 2,
            wanted: 3
        }
    );
    assert_eq!(lines(&placement), ["a1,a2: needs 1 CPU, at most 0 free"]);
}

#[test]
fn a_plan_counts_instances_against_constraints() {
    let infos = infos(&["cpus:8;mem:1024", "cpus:8;mem:1024", "cpus:0.5;mem:1024"]);
    let unique =
        spec(json!({ "instances": 4, "cpus": 0.5, "constraints": [["hostname", "UNIQUE"]] }));
    let (shortfall, placement) = Trial::new(idle(&infos[..2]), &NO_REGION)
        .place(&unique, &[], None)
        .unwrap();
    assert_eq!(
        shortfall,
        Shortfall::Instances {
            missing: 2,
            wanted: 4
        }
    );
    assert_eq!(
        lines(&placement),
        ["a1,a2: constraint `unique hostname` allows no further instance"]
    );

    let system = spec(json!({ "labels": { "SHOAL_KIND": "everywhere" } }));
    let (shortfall, _) = Trial::new(idle(&infos), &NO_REGION)
        .place(&system, &[], None)
        .unwrap();
    assert_eq!(
        shortfall,
        Shortfall::Instances {
            missing: 1,
            wanted: 3
        }
    );
}
