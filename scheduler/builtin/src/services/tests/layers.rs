//! Kept writable layers and carry-overs.

use shoal_api::container::Setting;
use shoal_api::layer::KeptLayer;
use shoal_api::named::NamedMount;
use shoal_api::task::Demand;
use shoal_ledger::Proto;

use super::*;
use crate::services::launch::fallback;

fn old_rules(instances: u32, config: u64) -> ServiceSpec {
    let mut spec = spec(instances, config);
    spec.demands
        .push(Demand::Container(vec![Setting::ImageEnvironment]));
    spec.trial.failures = Some(0);
    spec
}

fn docker(instances: u32, config: u64) -> ServiceSpec {
    let mut spec = old_rules(instances, config);
    spec.demands
        .push(Demand::Container(vec![Setting::DockerRules]));
    spec
}

fn with_volume(config: u64) -> ServiceSpec {
    let mut spec = docker(1, config);
    spec.demands.push(Demand::NamedVolumes(vec![NamedMount {
        name: "/site".into(),
        at: "/site".into(),
        read_only: false,
        no_copy: false,
        created: 0,
    }]));
    spec
}

fn number(task: &str) -> u64 {
    InstanceId::parse(task).unwrap().number
}

/// Runs a service on the last of three agents, which no later search would choose first.
fn running(spec: ServiceSpec) -> (World, Vec<Arc<str>>) {
    let mut world = World::new(3);
    for (_, info) in &mut world.agents.list {
        info.version = env!("CARGO_PKG_VERSION").into();
    }
    world.agents.cordoned = [0, 1].into();
    world.set(&[("/web", spec)]).unwrap();
    let tasks = world.place();
    world.agents.cordoned.clear();
    (world, tasks)
}

/// The agent and the layer of the next launch.
fn next(world: &World) -> (u64, KeptLayer) {
    let mut placement = world.plan().placements.remove(0);
    let task = &fallback::tasks(&mut placement.launches[0])[0];
    (
        placement.offer.number,
        task.settings().kept_layer.unwrap().clone(),
    )
}

/// Answers the gate, and returns what it asked of the agent.
fn pass_gate(world: &mut World, error: Option<&str>) -> shoal_api::layer::CarryOver {
    let gate = world
        .services
        .prefetches(world.now.with(&world.agents))
        .remove(0);
    let result = Prefetched {
        deployment: gate.deployment,
        service: gate.service,
        error: error.map(str::to_owned),
    };
    world
        .apply(ServicesCommand::Prefetched(Proto(result)))
        .unwrap();
    let [Download::CarryOver(carry)] = &gate.downloads[..] else {
        panic!("{gate:?}")
    };
    carry.clone()
}

#[test]
fn a_replacement_prefers_the_layer_of_its_own_index() {
    let (mut world, tasks) = running(docker(2, 1));
    world.status(&tasks[1], TaskState::Failed);
    world.pass(Duration::from_secs(1));
    let (agent, layer) = next(&world);
    assert_eq!(
        (agent, layer.index, layer.predecessor),
        (2, 1, Some(number(&tasks[1])))
    );
    world.agents.cordoned.insert(2);
    let (agent, layer) = next(&world);
    assert_eq!((agent, layer.predecessor), (0, None));
}

#[test]
fn a_restart_stops_first_and_an_update_starts_fresh() {
    let (mut world, tasks) = running(docker(1, 1));
    let known = world.services.service(&id("/web")).map(|row| row.version);
    let changes = vec![ServiceChange {
        service: id("/web"),
        known,
        wanted: Wanted::Restart,
    }];
    world
        .apply(ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others: Others::Respect,
        })
        .unwrap();
    assert_eq!(next(&world).1.predecessor, Some(number(&tasks[0])));
    world.place();
    assert_eq!(world.most, 1);
    for config in [2, 1] {
        world.set(&[("/web", docker(1, config))]).unwrap();
        assert_eq!(next(&world).1.predecessor, None);
        world.place();
    }
}

#[test]
fn a_carry_over_survives_a_refusal_and_a_rollback() {
    for old in [old_rules(1, 1), docker(1, 1)] {
        let (mut world, tasks) = running(old.clone());
        world.set(&[("/web", with_volume(2))]).unwrap();
        assert_eq!(
            world
                .services
                .volumes
                .named
                .get("/site")
                .unwrap()
                .agent
                .number,
            2
        );
        let first = pass_gate(&mut world, Some("the disk is full"));
        assert!(world.services.instance(first.source).is_some());

        world.set(&[("/web", with_volume(2))]).unwrap();
        assert_eq!(pass_gate(&mut world, None), first);
        assert_eq!(next(&world).1.carry.as_ref(), Some(&first));
        let broken = world.claim();
        world.status(&broken[0], TaskState::Failed);
        let (agent, back) = next(&world);
        assert_eq!(
            (agent, back.config, back.predecessor),
            (2, 1, Some(number(&tasks[0])))
        );
        assert_eq!(back.carry.as_ref(), Some(&first));
        let restored = world.place();

        world.set(&[("/web", with_volume(3))]).unwrap();
        let second = pass_gate(&mut world, None);
        assert_eq!(
            (second.source.number, second.volumes),
            (number(&restored[0]), first.volumes)
        );
        world.place();
        assert_eq!(world.services.volumes.carry_count(), 0);

        // The volume has data of its own, which no later update may replace.
        world.set(&[("/web", old)]).unwrap();
        world.place();
        world.set(&[("/web", with_volume(3))]).unwrap();
        let third = pass_gate(&mut world, None);
        assert_eq!((third.volumes.len(), third.existing.len()), (0, 1));
    }
}

#[test]
fn an_impossible_carry_over_is_refused() {
    let refusal = |change: fn(&mut Agents)| {
        let (mut world, _) = running(old_rules(1, 1));
        change(&mut world.agents);
        let before = world.services.hash();
        let why = world.set(&[("/web", with_volume(2))]).unwrap_err();
        assert_eq!(world.services.hash(), before);
        why.to_string()
    };
    assert!(refusal(|it| it.cordoned = [2].into()).contains("cordoned"));
    assert!(refusal(|it| it.list[2].1.version = "0.3.0".into()).contains("upgrade that agent"));
    assert!(refusal(|it| it.list[2].1.resources = Resources::new()).contains("no room"));
}

#[test]
fn the_gate_adopts_a_writable_copy_that_becomes_a_volume() {
    use shoal_api::container::InlineFile;
    use shoal_api::isolation::{Mount, Mounted};
    use shoal_api::seed::Seed;
    let file = |text: &'static str| {
        Setting::File(InlineFile {
            path: "files-0/a".into(),
            bytes: text.as_bytes().into(),
            mode: 0o644,
        })
    };
    for (read_only, text, expected) in [
        (false, "1", Some(false)),
        (false, "2", Some(true)),
        (true, "1", None),
    ] {
        let (mut old, mut new) = (docker(1, 1), docker(1, 2));
        let (at, what) = ("/site".into(), Mount::Sandbox("files-0".into()));
        old.demands.push(Demand::Mounts(vec![Mounted {
            at,
            read_only,
            what,
        }]));
        old.demands.push(Demand::Container(vec![file("1")]));
        let seed = Setting::Seed(Seed {
            mount: with_volume(0).named_volumes().next().unwrap().clone(),
            files: "files-0".into(),
            is_provisional: false,
        });
        new.demands.push(Demand::Container(vec![file(text), seed]));
        let (mut world, _) = running(old);
        world.set(&[("/web", new)]).unwrap();
        let gates = world.services.prefetches(world.now.with(&world.agents));
        let found = gates.iter().flat_map(|it| &it.downloads).find_map(|it| {
            let Download::Adoption(it) = it else {
                return None;
            };
            Some(it.is_edited)
        });
        assert_eq!(found, expected, "{read_only} {text}");
    }
}
