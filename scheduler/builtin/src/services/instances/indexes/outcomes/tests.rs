//! Indexes through scaling, failures and batches.

use shoal_api::policy::{Attempts, Finished};
use shoal_api::supervision::Rule;
use shoal_api::{InstanceId, TaskState};

use super::*;
use crate::services::tests::{World, id, spec};
use crate::services::{Others, ServicesCommand, Wanted};

fn world() -> World {
    let mut world = World::new(1);
    world.agents.list[0].1.version = Arc::from("0.3.0");
    world
}

fn row(world: &World) -> &ServiceRow {
    world.services.service(&id("/a")).unwrap()
}

fn apply(world: &mut World, instances: u32, rules: &[Rule]) {
    let mut spec = spec(instances, 1);
    spec.demands
        .extend(rules.iter().cloned().map(shoal_api::task::Demand::from));
    spec.restarts.limit = Some(Attempts {
        failures: 2,
        within: Duration::from_secs(60),
    });
    if rules.contains(&Rule::Oneshot) {
        spec.restarts.finished = Finished::Done;
    }
    let changes = vec![ServiceChange {
        service: id("/a"),
        known: world.services.service(&id("/a")).map(|it| it.version),
        wanted: Wanted::Kept(Box::new(spec)),
    }];
    world
        .apply(ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others: Others::Cancel,
        })
        .unwrap();
}

/// Waits for the backoff, and checks which indexes start.
#[track_caller]
fn starts(world: &mut World, expected: &[u32]) -> Vec<Arc<str>> {
    world.pass(Duration::from_secs(5));
    let tasks = world.place();
    let indexes = tasks
        .iter()
        .filter_map(|it| world.services.index_of(InstanceId::parse(it)?));
    assert_eq!(Vec::from_iter(indexes), expected);
    tasks
}

#[test]
fn a_scale_down_keeps_a_failed_low_index_and_the_key_closes_gaps() {
    for rules in [&[Rule::HighestIndex][..], &[]] {
        let world = &mut world();
        apply(world, 3, rules);
        let tasks = starts(world, &[0, 1, 2]);
        world.status(&tasks[0], TaskState::Failed);
        apply(world, 2, rules);
        let lowest = world.services.indexes.active(row(world).number).next();
        assert_eq!(lowest, Some(u32::from(rules.is_empty())));
        apply(world, 2, &[Rule::HighestIndex]);
        starts(world, &[0]);
        assert!(world.services.indexes.active(row(world).number).eq(0..2));
    }
}

#[test]
fn a_batch_pauses_at_its_end_and_retries_only_what_failed() {
    let (world, rules) = (
        &mut world(),
        [Rule::Oneshot, Rule::StaysFinished, Rule::PerIndex],
    );
    let paused = |world: &World| {
        world
            .services
            .deployments()
            .find_map(|(_, it)| it.paused.clone())
    };
    apply(world, 3, &rules);
    let tasks = starts(world, &[0, 1, 2]);
    world.status(&tasks[2], TaskState::Failed);
    world.status(&tasks[0], TaskState::Finished);
    assert!(world.claim().is_empty());
    let retried = starts(world, &[2]);
    world.status(&retried[0], TaskState::Failed);
    world.status(&tasks[1], TaskState::Failed);
    let retried = starts(world, &[1]);
    assert_eq!(paused(world), None);
    world.status(&retried[0], TaskState::Finished);
    assert_eq!(
        paused(world).as_deref(),
        Some("/a: index 2 reached the restart limit")
    );
    apply(world, 4, &rules);
    for task in starts(world, &[2, 3]) {
        world.status(&task, TaskState::Finished);
    }
    for count in [4, 1, 4] {
        apply(world, count, &rules);
        starts(world, &[]);
        assert_eq!(world.services.finished(&id("/a")), count);
    }
}

#[test]
fn changing_the_key_keeps_the_progress_of_a_batch() {
    let (world, rules) = (
        &mut world(),
        [Rule::Oneshot, Rule::StaysFinished, Rule::PerIndex],
    );
    apply(world, 3, &rules[..2]);
    let tasks = starts(world, &[0, 1, 2]);
    world.status(&tasks[1], TaskState::Finished);
    for count in [3, 3, 2, 2] {
        apply(world, 3, &rules[..count]);
        starts(world, &[]);
        assert!(world.services.indexes.active(row(world).number).eq([0, 2]));
        assert_eq!(world.services.finished(&id("/a")), 1);
    }
}
