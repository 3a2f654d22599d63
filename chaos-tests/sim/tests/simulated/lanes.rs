//! Lanes under faults, and their batch times beside an ideal scheduler.

use std::time::Duration;

use shoal_sim::lanes::model;
use shoal_sim::worlds::World;

const FAULTY: Duration = Duration::from_secs(60);

#[test]
fn attempts_start_once_and_results_are_true() {
    let mut seen = Vec::new();
    for seed in 1..=8 {
        let report = World::Lanes.run(seed, FAULTY, None);
        assert_eq!(report.violation, None, "seed {seed}");
        seen.extend(report.counts.iter().map(|(name, _)| *name));
    }
    for name in [
        "ended",
        "not started",
        "unknown",
        "crashes",
        "power cuts",
        "dead placers",
    ] {
        assert!(seen.contains(&name), "no seed has {name}");
    }
}

#[test]
fn one_seed_is_one_run() {
    let trace = || World::Lanes.run(3, FAULTY, None).trace;
    assert_eq!(trace(), trace());
}

#[test]
fn batches_take_little_longer_than_with_an_ideal_scheduler() {
    let ratio = model::compare(1, 100, 2_000).ratio();
    assert!((1.0..=model::TARGET).contains(&ratio), "{ratio}");
}
