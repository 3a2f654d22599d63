//! The leader's controllers under leader changes and faults.

use std::time::Duration;

use shoal_controllers::Kind;
use shoal_sim::cluster::Cluster;
use shoal_sim::worlds::World;

const FAULTY: Duration = Duration::from_secs(60);

#[test]
fn rollouts_restarts_and_rotations_are_safe_and_complete() {
    let mut seen = Vec::new();
    for seed in 1..=8 {
        let report = World::Controllers.run(seed, FAULTY, None);
        assert_eq!(report.violation, None, "seed {seed}");
        seen.extend(report.counts.iter().map(|(name, _)| *name));
    }
    for name in [
        "pulls",
        "failed sites",
        "awaiting_promotion",
        "halted",
        "secret restarts",
        "key stages",
        "retired CAs",
        "finished moves",
        "failed passes",
    ] {
        assert!(seen.contains(&name), "no seed has {name}");
    }
}

#[test]
fn an_idle_leader_starts_no_round() {
    for services in [10, 200] {
        let [busy, idle] = Cluster::busy_and_idle_rounds(services);
        assert!(busy[&Kind::Rollouts] > 0);
        assert!(idle.is_empty(), "{services} services: {idle:?}");
    }
}

#[test]
fn one_seed_is_one_run() {
    let trace = || World::Controllers.run(3, FAULTY, None).trace;
    assert_eq!(trace(), trace());
}
