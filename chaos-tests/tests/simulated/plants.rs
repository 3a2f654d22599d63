//! The simulator's teeth: every planted bug is found, as what it is.

use std::time::Duration;

use chaos_tests::plant::{Defect, PLANTED, Plant, Planted};
use chaos_tests::worlds::World;

/// Of faults, in each seed.
const FAULTY: Duration = Duration::from_secs(60);
/// Seeds that a bug may take to show itself.
const PATIENCE: u64 = 400;

/// Where to begin to look: some need a rare moment, which these seeds have at the beginning.
fn first_seed(planted: &Planted) -> u64 {
    match (planted.world, planted.plant) {
        (World::Replicas, Plant::ReadLocally) => 60,
        (World::Cluster, Plant::Machine(Defect::ApplyRetries)) => 70,
        (World::Cluster, Plant::Machine(Defect::IgnoreSessions)) => 150,
        (World::Cluster, Plant::Machine(Defect::ReconcileStale)) => 190,
        (World::Replicas | World::Cluster | World::Alone, _) => 1,
    }
}

fn find(planted: &Planted) {
    let name = planted.plant.name();
    let first = first_seed(planted);
    let found = (first..first + PATIENCE).find_map(|seed| {
        let report = planted.world.run(seed, FAULTY, Some(planted.plant));
        report.violation
    });
    let found = found.unwrap_or_else(|| panic!("{name} was not found in {PATIENCE} seeds"));
    assert!(
        planted.breaks.contains(&found.invariant),
        "{name} was found as {found}"
    );
}

fn find_all(world: World) {
    let here = PLANTED.iter().filter(|planted| planted.world == world);
    here.for_each(find);
}

#[test]
fn every_bug_in_the_replicas_is_found() {
    find_all(World::Replicas);
}

#[test]
fn every_bug_in_the_cluster_is_found() {
    find_all(World::Cluster);
}

#[test]
fn every_bug_of_agents_that_are_alone_is_found() {
    find_all(World::Alone);
}
