//! The order of starts and stops, and the start of a service that has exited.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::container::Setting;
use shoal_api::policy::Finished;
use shoal_api::supervision::Rule;
use shoal_api::task::Demand;
use shoal_api::{FormatLevel, InstanceId, ServiceId, ServiceSpec, TaskState};

use crate::services::tests::{World, id, spec};
use crate::services::{Cancel, Fate, Others, ServiceChange, ServicesCommand, Steer, Wanted};

const WATCH: Duration = Duration::from_secs(10);

fn world() -> World {
    let mut world = World::new(1);
    world.agents.list[0].1.version = Arc::from("0.4.0");
    world
}

/// A service that is deployed [`WATCH`] after its start.
fn after(started: &[&str], deployed: &[&str]) -> ServiceSpec {
    let paths = |all: &[&str]| Vec::from_iter(all.iter().copied().map(Arc::<str>::from));
    let mut spec = spec(1, 1);
    spec.trial.watch = WATCH;
    spec.dependencies = [paths(started), paths(deployed)].concat();
    spec.demands.push(Rule::Ordered(paths(started)).into());
    spec
}

fn names(tasks: &[Arc<str>]) -> String {
    tasks
        .iter()
        .map(|it| ServiceId::of_task(it).unwrap().to_string())
        .collect()
}

fn change(world: &World, paths: &[&str], wanted: &Wanted) -> ServicesCommand {
    let changes = paths.iter().map(|path| ServiceChange {
        service: id(path),
        known: world.services.service(&id(path)).map(|it| it.version),
        wanted: wanted.clone(),
    });
    ServicesCommand::Change {
        changes: changes.collect(),
        groups: Vec::new(),
        others: Others::Cancel,
    }
}

#[test]
fn each_service_waits_only_for_its_own_conditions() {
    let mut world = world();
    world.set(&[("/same", after(&["/b"], &[]))]).unwrap();
    world.place();
    let all = [
        ("/a", after(&[], &[])),
        ("/b", after(&["/a"], &[])),
        ("/c", after(&["/same"], &[])),
        ("/d", after(&["/c"], &["/a"])),
    ];
    let deployment = world.set(&all).unwrap().unwrap().deployment;
    assert_eq!(
        [(); 4].map(|()| names(&world.place())),
        ["/a", "/b", "/c", ""]
    );
    let last = world.services.service(&id("/d")).unwrap().number;
    assert_eq!(
        world.services.gate(last).unwrap(),
        "waiting for /a to become healthy"
    );
    for (how, expected) in [(Steer::Pause, ""), (Steer::Resume, "/d")] {
        world
            .apply(ServicesCommand::Steer { deployment, how })
            .unwrap();
        world.pass(WATCH);
        assert_eq!(names(&world.place()), expected);
    }
    world.pass(WATCH);
    assert!(!world.services.deployment(deployment).unwrap().runs());
}

#[test]
fn a_start_counts_after_a_crash() {
    let mut world = world();
    world
        .set(&[
            ("/a", after(&[], &[])),
            ("/b", after(&[], &[])),
            ("/c", after(&["/a", "/b"], &[])),
        ])
        .unwrap();
    for task in world.claim() {
        world.status(&task, TaskState::Running);
        world.status(&task, TaskState::Failed);
    }
    assert_eq!(names(&world.place()), "/c");
}

#[test]
fn dependents_stop_first_and_a_cancel_leaves_no_instance() {
    let mut world = world();
    world
        .set(&[
            ("/a", spec(1, 1)),
            ("/b", after(&[], &["/a"])),
            ("/c", after(&["/a", "/b"], &[])),
        ])
        .unwrap();
    let tasks = [(); 3].map(|()| world.place().remove(0));
    let (removal, mut out) = (
        change(&world, &["/a", "/b", "/c"], &Wanted::Nothing),
        Vec::new(),
    );
    let made = world
        .services
        .apply(world.now.with(&world.agents), removal, &mut out);
    let deployment = made.unwrap().unwrap().deployment;
    let fate = |task: &Arc<str>| {
        world
            .services
            .instance(InstanceId::parse(task).unwrap())
            .unwrap()
            .placed()
            .unwrap()
            .fate
    };
    assert_eq!(
        tasks.each_ref().map(fate),
        [Fate::Stays, Fate::Stays, Fate::Ends]
    );
    assert_eq!(
        Vec::from_iter(
            world
                .services
                .deployments
                .lingering()
                .map(|it| it.0.as_str())
        ),
        ["/b", "/a"]
    );
    let before = world.services.clone();
    world.follow(out);
    assert_eq!(world.services.instances.len(), 0);
    world.services = before;
    world
        .apply(ServicesCommand::Cancel {
            deployment,
            how: Cancel::Stop,
        })
        .unwrap();
    world.status(&tasks[2], TaskState::Killed);
    assert_eq!(world.services.instances.len(), 0);
}

#[test]
fn apply_and_restart_start_a_server_that_has_exited() {
    for (rule, on_apply) in [(Rule::StartsOnApply, 1), (Rule::StaysFinished, 0)] {
        let (mut world, mut server) = (world(), spec(1, 1));
        server.restarts.finished = Finished::Done;
        server.demands = vec![rule.into(), Demand::Container(vec![Setting::DockerRules])];
        let apply = Wanted::Kept(Box::new(server));
        for (wanted, expected) in [(&apply, 1), (&apply, on_apply), (&Wanted::Restart, 1)] {
            world.apply(change(&world, &["/a"], wanted)).unwrap();
            let tasks = world.place();
            assert_eq!(tasks.len(), expected);
            tasks
                .iter()
                .for_each(|it| world.status(it, TaskState::Finished));
            assert_eq!(world.services.finished(&id("/a")), 1);
        }
    }
}

#[test]
fn a_native_service_without_the_rule_stops_first_from_level_4() {
    let (mut world, mut web) = (world(), spec(1, 1));
    web.definition = crate::extension::WORKLOAD_PREFIX.into();
    web.dependencies = vec![Arc::from("/db")];
    world.set(&[("/db", spec(1, 1)), ("/web", web)]).unwrap();
    let changes = ["/db", "/web"].map(|path| ServiceChange {
        service: id(path),
        known: None,
        wanted: Wanted::Nothing,
    });
    let layer = |level| {
        world
            .services
            .definitions
            .stop_layers(&changes, FormatLevel(level))[&id("/db")]
    };
    assert_eq!([3, 4].map(layer), [0, 1]);
}

#[test]
fn edges_lead_through_a_oneshot_and_keep_the_stricter_condition() {
    let (mut world, mut migrate) = (world(), after(&[], &["/db"]));
    migrate.demands.push(Rule::Oneshot.into());
    let web = after(&["/cache", "/db"], &["/migrate"]);
    world
        .set(&[
            ("/cache", spec(1, 1)),
            ("/db", spec(1, 1)),
            ("/migrate", migrate),
            ("/web", web),
        ])
        .unwrap();
    let edges = world.services.definitions.dependency_edges(&id("/web"));
    let found = edges
        .iter()
        .map(|it| (it.dependency.as_str(), it.is_start_enough));
    assert_eq!(Vec::from_iter(found), [("/cache", true), ("/db", false)]);
}
