//! Selection, the blast radius and the health of a service, on made-up fleets.

use shoal_api::id::Origin;
use shoal_api::{AgentId, HostPort, Prng};
use shoal_chaos::TaskName;
use shoal_v1::chaos::{FaultAction, FaultSpec, FaultTarget};

use crate::fleet::{Agent, Fleet, Instance, Master, Node, Service};
use crate::record::{FaultRecord, NodeRecord, TaskRecord};
use crate::select::{Hits, Refusal};
use crate::{blast_radius, observe, select};

fn task(number: usize) -> TaskName {
    TaskName {
        framework: "f".into(),
        task: format!("web.{number}"),
    }
}

/// Three masters, and agents `a0`, `a1`, … in racks of two. The first three form a site. Each runs one instance of `/web`.
fn fleet(agents: usize) -> Fleet {
    let mut fleet = Fleet::default();
    for number in 0..3 {
        let master = Master {
            http: HostPort::new("m", 1),
            is_voter: true,
            is_leader: number == 0,
            is_alive: true,
        };
        let node = Node {
            name: format!("m{number}"),
            master: Some(master),
            ..Node::default()
        };
        fleet.nodes.insert(node.name.clone(), node);
    }
    let mut instances = Vec::new();
    for number in 0..agents {
        let agent = Agent {
            id: AgentId {
                origin: Origin(1),
                number: number as u64,
            },
            site: (number < 3).then(|| "shop".to_owned()),
            attributes: vec![("rack".into(), format!("r{}", number / 2))],
            is_remote: false,
            is_connected: true,
            is_draining: false,
            tasks: vec![task(number)],
        };
        let node = Node {
            name: format!("a{number}"),
            agent: Some(agent),
            ..Node::default()
        };
        instances.push(Instance {
            node: node.name.clone(),
            tasks: vec![task(number)],
            is_healthy: true,
        });
        fleet.nodes.insert(node.name.clone(), node);
    }
    fleet.services = vec![Service {
        id: "/web".into(),
        wanted: agents as u32,
        is_in_site: false,
        instances,
    }];
    fleet
}

fn spec(json: &str) -> FaultSpec {
    serde_json::from_str(&format!(r#"{{"action": "pause", {json}}}"#)).unwrap()
}

fn unlimited(fleet: &Fleet, spec: &FaultSpec, active: &Hits) -> Result<Hits, Refusal> {
    select::targets(fleet, spec, active, |_| Ok(()))
}

fn admit(fleet: &Fleet, active: &mut Hits, spec: &FaultSpec) -> Result<Hits, Refusal> {
    let hits = select::targets(fleet, spec, active, |hits| {
        blast_radius::check(fleet, active, hits, None)
    })?;
    active.extend(hits.clone());
    Ok(hits)
}

fn agent<'a>(fleet: &'a mut Fleet, name: &str) -> &'a mut Agent {
    fleet.nodes.get_mut(name).unwrap().agent.as_mut().unwrap()
}

#[test]
fn filters_counts_and_groups_select_what_they_say() {
    let fleet = fleet(10);
    let nodes = |json| {
        Vec::from_iter(
            unlimited(&fleet, &spec(json), &Hits::default())
                .unwrap()
                .nodes,
        )
        .join(" ")
    };
    assert_eq!(nodes(r#""target": "leader""#), "m0");
    assert_eq!(nodes(r#""target": "followers", "percent": 51"#), "m1 m2");
    assert_eq!(nodes(r#""target": "sites", "service": "web""#), "a0 a1 a2");
    assert_eq!(
        nodes(r#""target": "agents", "nodes": ["a4", "a7"]"#),
        "a4 a7"
    );
    assert_eq!(
        nodes(r#""target": "agents", "attribute": "rack:r2", "group_by": "rack""#),
        "a4 a5"
    );
    assert_eq!(
        nodes(r#""target": "agents", "attribute": "rack:r1", "site": "shop""#),
        "a2"
    );
    let seeded = |seed| {
        unlimited(
            &fleet,
            &spec(&format!(r#""target": "tasks", "count": 3, "seed": {seed}"#)),
            &Hits::default(),
        )
    };
    assert_eq!(seeded(1), seeded(1));
    assert_ne!(seeded(1), seeded(2));
    for json in [
        r#""service": "wob""#,
        r#""site": "ship""#,
        r#""nodes": ["b"]"#,
    ] {
        let refusal = unlimited(
            &fleet,
            &spec(&format!(r#""target": "agents", {json}"#)),
            &Hits::default(),
        );
        assert!(matches!(refusal, Err(Refusal::Unknown(_))), "{json}");
    }
}

#[test]
fn the_limit_counts_what_is_down_draining_or_under_another_fault() {
    let (mut fleet, mut active) = (fleet(9), Hits::default());
    agent(&mut fleet, "a8").is_connected = false;
    agent(&mut fleet, "a7").is_draining = true;
    admit(
        &fleet,
        &mut active,
        &spec(r#""target": "tasks", "nodes": ["a6"]"#),
    )
    .unwrap();
    let refusal = admit(
        &fleet,
        &mut active,
        &spec(r#""target": "agents", "nodes": ["a5"]"#),
    );
    let why =
        "4 of 9 instances of /web would be down, draining or under a fault, and the limit is 3";
    assert_eq!(refusal, Err(Refusal::BlastRadius(why.to_owned())));
    let hits = unlimited(
        &fleet,
        &spec(r#""target": "agents", "nodes": ["a5"]"#),
        &active,
    )
    .unwrap();
    assert_eq!(
        blast_radius::check(&fleet, &active, &hits, Some(50)),
        Ok(())
    );
}

#[test]
fn every_seed_finds_the_one_agent_within_the_limit() {
    let mut fleet = fleet(3);
    fleet.services[0].instances[2].node = "a1".to_owned();
    for seed in 0..20 {
        let spec = spec(&format!(
            r#""target": "agents", "service": "web", "seed": {seed}"#
        ));
        assert_eq!(
            admit(&fleet, &mut Hits::default(), &spec).unwrap().nodes,
            ["a0".to_owned()].into()
        );
    }
}

#[test]
fn the_only_instance_may_be_hit_but_never_the_only_master() {
    let mut fleet = fleet(1);
    admit(&fleet, &mut Hits::default(), &spec(r#""target": "agents""#)).unwrap();
    fleet.nodes.retain(|name, _| name != "m1" && name != "m2");
    let refusal = admit(&fleet, &mut Hits::default(), &spec(r#""target": "leader""#));
    assert!(
        matches!(refusal, Err(Refusal::BlastRadius(why)) if why.contains("1 of 1 voting masters"))
    );
}

#[test]
fn no_sequence_of_admitted_faults_exceeds_the_limit() {
    let mut admitted = 0;
    for seed in 0..2_000 {
        let mut rng = Prng::new(seed);
        let agents = 3 + rng.below(20) as usize;
        let (fleet, mut active) = (fleet(agents), Hits::default());
        for _ in 0..10 {
            let target = FaultTarget::ALL[rng.below(FaultTarget::ALL.len() as u64) as usize];
            let spec = FaultSpec {
                count: Some(1 + rng.below(3) as u32),
                seed: Some(rng.next_u64() as u32),
                ..FaultSpec::new(FaultAction::Pause, target)
            };
            admitted += usize::from(admit(&fleet, &mut active, &spec).is_ok());
        }
        let hit = |is_in: &dyn Fn(&Node) -> bool| {
            active
                .nodes
                .iter()
                .filter(|it| is_in(&fleet.nodes[*it]))
                .count()
        };
        let instances = fleet.services[0]
            .instances
            .iter()
            .filter(|it| active.has(it))
            .count();
        assert!(
            hit(&Node::is_voter) <= 1 && hit(&|node| node.site().is_some()) <= 1,
            "seed {seed}"
        );
        assert!(
            hit(&|node| node.agent.is_some()).max(instances) <= agents / 3,
            "seed {seed}"
        );
    }
    assert!(admitted > 4_000, "{admitted}");
}

#[test]
fn health_does_not_wait_for_the_ledger_to_notice_a_fault() {
    let mut service = fleet(3).services.remove(0);
    let health = |service: &Service, action, target, has_ended| {
        let tasks = vec![TaskRecord {
            framework: "f".into(),
            task: task(0).task,
        }];
        let has_tasks = target == FaultTarget::Tasks || action == FaultAction::Outage;
        let node = NodeRecord {
            id: "a0".into(),
            is_whole: target != FaultTarget::Tasks,
            tasks: if has_tasks { tasks } else { Vec::new() },
            has_ended,
            ..NodeRecord::default()
        };
        let spec = serde_json::to_string(&FaultSpec::new(action, target)).unwrap();
        let record = FaultRecord {
            spec,
            nodes: vec![node],
            ..FaultRecord::default()
        };
        let health = observe::count(service, [&record].into_iter(), |_| true);
        (health.healthy, health.unobserved)
    };
    assert_eq!(
        health(&service, FaultAction::Outage, FaultTarget::Agents, true),
        (2, 0)
    );
    assert_eq!(
        health(&service, FaultAction::Partition, FaultTarget::Agents, false),
        (2, 0)
    );
    assert_eq!(
        health(&service, FaultAction::Pause, FaultTarget::Tasks, false),
        (2, 0)
    );
    assert_eq!(
        health(&service, FaultAction::Pause, FaultTarget::Tasks, true),
        (3, 0)
    );
    assert_eq!(
        health(&service, FaultAction::Pause, FaultTarget::Agents, false),
        (3, 0)
    );
    assert_eq!(
        health(&service, FaultAction::Cpu, FaultTarget::Tasks, false),
        (3, 0)
    );
    service.is_in_site = true;
    assert_eq!(
        health(&service, FaultAction::Partition, FaultTarget::Sites, false),
        (2, 1)
    );
}

#[test]
fn a_restarted_master_is_down_until_it_has_registered() {
    use shoal_api::member::{Member, MemberStatus};
    use shoal_api::{Generation, Name, NodeId, RaftId};

    let registered = shoal_master::MasterInfo {
        raft: RaftId(1),
        node: NodeId(1),
        generation: Generation(5),
        name: Name::new("m").unwrap(),
        http: HostPort::new("m", 1),
        peer: HostPort::new("m", 2),
        pid: 1,
        version: "0.3.0".into(),
    };
    let is_serving = |generation, status| {
        let member = Member {
            id: NodeId(1),
            generation: Generation(generation),
            name: None,
            gossip: "127.0.0.1:7946".parse().unwrap(),
            status,
            tags: [].into(),
        };
        crate::fleet::is_serving(&registered, &member)
    };
    assert!(is_serving(5, MemberStatus::Alive));
    assert!(!is_serving(6, MemberStatus::Alive));
    assert!(!is_serving(5, MemberStatus::Suspect));
}
