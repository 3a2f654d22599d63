//! Early failures of dependents.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::{Findings, Found, Pace};
use shoal_api::policy::{Attempts, Finished};
use shoal_api::service::{DeploymentId, ProbePort, Readiness, ServiceProbe};
use shoal_api::supervision::Rule;
use shoal_api::{Feature, ServiceSpec, TaskState};

use crate::services::tests::{World, id, spec};
use crate::services::{Others, ServiceChange, ServicesCommand, Wanted};

const HOUR: Duration = Duration::from_secs(3600);

/// A service that tolerates no failure, and is never restarted.
fn dependent(of: &str) -> ServiceSpec {
    let mut own = spec(1, 1);
    own.dependencies = vec![Arc::from(of)];
    own.demands = vec![Rule::Ordered(own.dependencies.clone()).into()];
    (own.trial.failures, own.trial.watch) = (Some(0), HOUR);
    own.restarts.finished = Finished::Done;
    own.restarts.limit = Some(Attempts {
        failures: 1,
        within: HOUR,
    });
    own
}

/// Deploys /db and the dependents, and starts /db. Returns its task, which has not passed its check.
fn deploy(dependents: &[(&str, ServiceSpec)]) -> (World, DeploymentId, Arc<str>) {
    let (mut world, mut db) = (World::new(2), spec(1, 1));
    for (_, info) in &mut world.agents.list {
        info.version = Arc::from("0.4.0");
    }
    db.readiness = Some(Readiness {
        probe: ServiceProbe::Http {
            port: ProbePort::Number(80),
            path: Arc::from("/"),
        },
        pace: Pace {
            delay: HOUR,
            interval: HOUR,
            timeout: HOUR,
        },
        statuses: vec![200],
    });
    let all = [&[("/db", db)], dependents].concat();
    let deployment = world.set(&all).unwrap().unwrap().deployment;
    let task = world.place().remove(0);
    (world, deployment, task)
}

fn pass_check(world: &mut World, task: &Arc<str>) {
    let findings = Findings {
        check: Some(Found::Http(Some(200))),
        ..Findings::default()
    };
    world.status_with(task, TaskState::Running, findings);
}

fn run_until(world: &mut World, end: TaskState) {
    let tasks = world.place();
    assert_eq!(tasks.len(), 1);
    world.status(&tasks[0], end);
    world.pass(Duration::from_secs(600));
}

fn is_paused(world: &World, deployment: DeploymentId) -> bool {
    world
        .services
        .deployment(deployment)
        .unwrap()
        .paused
        .is_some()
}

#[test]
fn only_failures_after_the_check_count() {
    let (mut world, deployment, db) = deploy(&[("/web", dependent("/db"))]);
    run_until(&mut world, TaskState::Failed);
    let web = world.services.service(&id("/web")).unwrap().number;
    assert_eq!(world.services.awaited_check(web), Some(&id("/db")));
    assert!(world.place().is_empty() && !is_paused(&world, deployment));
    pass_check(&mut world, &db);
    assert_eq!(world.services.awaited_check(web), None);
    run_until(&mut world, TaskState::Failed);
    assert!(world.place().is_empty() && is_paused(&world, deployment));
}

#[test]
fn below_its_level_an_early_failure_counts() {
    let (mut world, deployment, _) = deploy(&[("/web", dependent("/db"))]);
    world.now.level = Feature::DependentRetries.last_level_without();
    run_until(&mut world, TaskState::Failed);
    assert!(is_paused(&world, deployment));
}

#[test]
fn a_dependent_that_has_finished_is_not_repeated() {
    let (mut world, _, db) = deploy(&[("/seed", dependent("/db"))]);
    run_until(&mut world, TaskState::Finished);
    pass_check(&mut world, &db);
    world.pass(HOUR);
    assert!(world.place().is_empty());
}

#[test]
fn a_restart_policy_applies_before_the_check() {
    let mut web = dependent("/db");
    web.restarts.limit = None;
    let (mut world, deployment, _) = deploy(&[("/web", web)]);
    (0..3).for_each(|_| run_until(&mut world, TaskState::Failed));
    assert!(!is_paused(&world, deployment));
}

#[test]
fn a_chain_starts_again_in_order() {
    let (mut world, deployment, db) =
        deploy(&[("/mid", dependent("/db")), ("/web", dependent("/mid"))]);
    let mid = world.place().remove(0);
    run_until(&mut world, TaskState::Failed);
    world.status(&mid, TaskState::Failed);
    pass_check(&mut world, &db);
    for name in ["mid", "web"] {
        let tasks = world.place();
        assert!(
            matches!(&tasks[..], [only] if only.starts_with(name)),
            "{tasks:?}"
        );
    }
    world.pass(HOUR);
    assert!(!world.services.deployment(deployment).unwrap().runs());
}

#[test]
fn the_removal_of_the_dependency_ends_the_wait() {
    let (mut world, ..) = deploy(&[("/web", dependent("/db"))]);
    run_until(&mut world, TaskState::Failed);
    let changes = vec![ServiceChange {
        service: id("/db"),
        known: world.services.service(&id("/db")).map(|it| it.version),
        wanted: Wanted::Nothing,
    }];
    let (groups, others) = (Vec::new(), Others::Cancel);
    world
        .apply(ServicesCommand::Change {
            changes,
            groups,
            others,
        })
        .unwrap();
    assert_eq!(world.place().len(), 1);
}

#[test]
fn a_dependency_that_is_broken_excuses_no_failure() {
    for (age, crashes, counts) in [
        (Duration::ZERO, 0, false),
        (HOUR, 0, true),
        (Duration::ZERO, 3, true),
    ] {
        let (mut world, _, mut db) = deploy(&[]);
        for _ in 0..crashes {
            world.status(&db, TaskState::Failed);
            world.pass(Duration::from_secs(10));
            db = world.place().remove(0);
        }
        world.pass(age);
        let deployment = world
            .set(&[("/web", dependent("/db"))])
            .unwrap()
            .unwrap()
            .deployment;
        let web = world.place().remove(0);
        world.status(&web, TaskState::Failed);
        assert_eq!(is_paused(&world, deployment), counts, "{age:?}, {crashes}");
        world.pass(HOUR);
        assert!(is_paused(&world, deployment));
    }
}
