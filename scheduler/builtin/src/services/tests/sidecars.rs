//! Sidecars together with readiness, dependencies, updates and volumes.

use shoal_api::Amount;
use shoal_api::check::{self, Found};
use shoal_api::pod::{Container, Pod};
use shoal_api::reservation::KeptVolume;
use shoal_api::service::Readiness;
use shoal_api::site::SitePolicy;
use shoal_api::supervision::{ContinuousReadiness, Rule};
use shoal_api::task::Demand;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn with_sidecar(mut spec: ServiceSpec) -> ServiceSpec {
    let containers = [("main", 1), ("logs", 0)].map(|(name, ports)| Container {
        name: Arc::from(name),
        task: spec.task.clone(),
        ports,
        health: None,
        check: None,
        demands: Vec::new(),
    });
    spec.task
        .resources
        .add(&containers[1].task.resources)
        .unwrap();
    spec.pod = Some(Box::new(Pod {
        containers: containers.into(),
        overhead: Resources::new(),
    }));
    spec
}

pub(crate) fn with_volume(mut spec: ServiceSpec) -> ServiceSpec {
    spec.unreachable = Unreachable::Wait;
    spec.holding.role = Role::new("data").unwrap();
    spec.holding.volumes = vec![KeptVolume {
        path: Arc::from("data"),
        size: Amount(64_000),
    }];
    spec
}

pub(crate) fn readiness() -> Readiness {
    Readiness {
        probe: ServiceProbe::Http {
            port: ProbePort::Index(0),
            path: Arc::from("/ready"),
        },
        pace: check::Pace {
            delay: SECOND,
            interval: 2 * SECOND,
            timeout: SECOND,
        },
        statuses: vec![200],
    }
}

pub(crate) fn in_site() -> Demand {
    Demand::Site(Arc::new(SitePolicy {
        site: Arc::from("shop"),
        standby: 0,
        takeover_after: 30 * SECOND,
    }))
}

impl World {
    /// Agents with room for one volume each.
    pub(super) fn with_disks(agents: u64) -> World {
        let (mut world, disk) = (World::new(agents), Resources::parse("disk:100").unwrap());
        for (_, info) in &mut world.agents.list {
            info.resources.add(&disk).unwrap();
        }
        world
    }

    /// The index, the agent and the home of each placed instance.
    pub(super) fn homes(&self) -> Vec<(u32, u64, InstanceId)> {
        self.column(|one| {
            (
                one.index,
                one.agent,
                self.services.volumes.home_of(one.id).unwrap(),
            )
        })
    }

    fn answer(&mut self, task: &Arc<str>, status: u16) {
        let findings = Findings {
            healthy: None,
            check: Some(Found::Http(Some(status))),
        };
        self.status_with(task, TaskState::Running, findings);
    }
}

#[test]
fn an_update_waits_until_the_main_container_is_ready() {
    let (mut world, mut pod) = (World::new(2), with_sidecar(spec(1, 2)));
    pod.readiness = Some(readiness());
    world.deploy(spec(1, 1));
    world.set(&[("/web", pod)]).unwrap();
    let tasks = world.place();
    world.answer(&tasks[0], 503);
    world.answer(&tasks[1], 200);
    assert_eq!(world.layout().len(), 2, "a sidecar's check does not count");
    world.answer(&tasks[0], 200);
    assert_eq!(world.column(|one| one.config), [2]);
    assert!(world.is_deployed());
}

#[test]
fn a_pod_starts_when_the_pod_that_it_depends_on_is_ready() {
    let mut world = World::new(2);
    let [mut web, mut database] = [1, 2].map(|config| with_sidecar(spec(1, config)));
    web.dependencies = vec![Arc::from("/db")];
    database.readiness = Some(readiness());
    world.set(&[("/web", web), ("/db", database)]).unwrap();
    let tasks = world.place();
    world.converge();
    assert_eq!(world.running("/web"), []);
    world.answer(&tasks[0], 200);
    world.converge();
    assert_eq!(world.running("/web").len(), 1);
}

#[test]
fn a_rollback_stops_the_tasks_of_the_other_kind_and_keeps_the_old_ones() {
    let (app, pod) = (spec(2, 1), with_sidecar(spec(2, 2)));
    for (old, new) in [(&app, &pod), (&pod, &app)] {
        let mut world = World::new(2);
        world.deploy(old.clone());
        let before = world.layout();
        let deployment = world
            .set(&[("/web", new.clone())])
            .unwrap()
            .unwrap()
            .deployment;
        world.claim();
        assert_eq!(world.layout().len(), 4);
        world
            .apply(ServicesCommand::Cancel {
                deployment,
                how: Cancel::Revert,
            })
            .unwrap();
        world.converge();
        assert_eq!(world.layout(), before);
        world.deploy(new.clone());
        assert_eq!(
            world.column(|one| (one.index, one.config)),
            [(0, new.config), (1, new.config)]
        );
    }
}

#[test]
fn the_reservation_beside_a_volume_follows_the_sidecars() {
    let mut world = World::with_disks(2);
    world.deploy(with_volume(spec(1, 1)));
    let homes = world.homes();
    let (_, agent, home) = homes[0];
    for (update, cpus) in [(with_sidecar(spec(1, 2)), 2_000), (spec(1, 3), 1_000)] {
        world.deploy(with_volume(update));
        assert!(world.is_deployed());
        assert_eq!(world.homes(), homes);
        let reserved = kept(&world.agents.list[agent as usize].1.resources, home);
        assert_eq!(reserved.scalar("cpus"), Amount(cpus));
    }
    let mut larger = with_volume(spec(1, 4));
    larger.task.resources = Resources::parse("cpus:5;mem:32").unwrap();
    let refused = world.set(&[("/web", larger.clone())]);
    assert_eq!(
        refused,
        Err(ServiceRefusal::Resident(id("/web"))),
        "Marathon's rule"
    );

    // Only the other agent has room for this pod, but the data is not there.
    let more = Resources::parse("cpus:8").unwrap();
    world.agents.list[1 - agent as usize]
        .1
        .resources
        .add(&more)
        .unwrap();
    let refused = world.set(&[("/web", with_sidecar(larger))]);
    assert!(
        matches!(refused, Err(ServiceRefusal::Volume(_))),
        "{refused:?}"
    );
    assert_eq!(world.homes(), homes);
}

/// A ready pod with a rule, and its tasks.
fn supervised(rule: Rule) -> (World, Vec<Arc<str>>) {
    let (mut world, mut pod) = (World::new(2), with_sidecar(spec(1, 1)));
    for (_, info) in &mut world.agents.list {
        info.version = Arc::from("0.3.0");
    }
    pod.readiness = Some(readiness());
    pod.restarts.finished = shoal_api::policy::Finished::Done;
    pod.pod.as_mut().unwrap().containers[0].demands = vec![rule.into()];
    world.set(&[("/web", pod)]).unwrap();
    let tasks = world.place();
    world.answer(&tasks[0], 200);
    world.status_with(&tasks[1], TaskState::Running, Findings::default());
    assert!(serves(&world, &tasks[0]));
    (world, tasks)
}

fn serves(world: &World, task: &str) -> bool {
    let row = world
        .services
        .instances
        .get(&InstanceId::parse(task).unwrap());
    row.unwrap().placed().unwrap().serves()
}

#[test]
fn only_continuous_readiness_takes_an_instance_out_of_service() {
    let (statuses, failures) = (vec![200], 1);
    let continuous = Rule::Readiness(ContinuousReadiness { statuses, failures });
    for (rule, stays) in [(continuous, false), (Rule::StopSidecarsLast, true)] {
        let (mut world, tasks) = supervised(rule);
        world.answer(&tasks[0], 503);
        assert_eq!(serves(&world, &tasks[0]), stays);
        world.answer(&tasks[0], 200);
        assert!(serves(&world, &tasks[0]));
    }
}

#[test]
fn a_pod_does_not_serve_while_a_sidecar_restarts_and_finishes_with_its_main_process() {
    let (mut world, tasks) = supervised(Rule::RestartSidecars(spec(1, 1).backoff));
    for healthy in [Some(false), None] {
        world.status_with(
            &tasks[1],
            TaskState::Running,
            Findings {
                healthy,
                check: None,
            },
        );
        assert_eq!(serves(&world, &tasks[0]), healthy.is_none());
    }
    world.status_with(&tasks[0], TaskState::Finished, Findings::default());
    assert!(!serves(&world, &tasks[0]));
    world.status_with(&tasks[1], TaskState::Killed, Findings::default());
    assert!(
        world.place().is_empty(),
        "a finished instance is not replaced"
    );
}

#[test]
fn the_exit_of_a_restarting_sidecar_rolls_an_update_back() {
    let (mut world, _) = supervised(Rule::StopSidecarsLast);
    let mut pod = with_sidecar(spec(1, 2));
    (pod.trial.failures, pod.trial.watch) = (Some(0), SECOND);
    pod.pod.as_mut().unwrap().containers[0].demands =
        vec![Rule::RestartSidecars(pod.backoff).into()];
    world.set(&[("/web", pod)]).unwrap();
    let (tasks, healthy, check) = (world.place(), Some(false), None);
    world.status_with(&tasks[1], TaskState::Running, Findings { healthy, check });
    assert_eq!(world.services.service(&id("/web")).unwrap().spec.config, 1);
}
