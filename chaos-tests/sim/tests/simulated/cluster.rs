//! Whole simulated clusters: the invariants hold under all faults, and runs are reproducible.

use std::time::Duration;

use shoal_sim::worlds::World;

const FAULTY: Duration = Duration::from_secs(60);

#[test]
fn promises_hold_under_all_faults() {
    for seed in 1..=shoal_testkit::scaled(4, 10) {
        let report = World::Cluster.run(seed, FAULTY, None);
        assert_eq!(report.violation, None, "seed {seed}");
        let processes = report.counts.iter().find(|(name, _)| *name == "processes");
        assert!(
            processes.is_some_and(|(_, count)| *count > 20),
            "seed {seed}: {:?}",
            report.counts
        );
    }
}

#[test]
fn one_seed_is_one_run() {
    for seed in 3..=shoal_testkit::scaled(3, 4) {
        let first = World::Cluster.run(seed, FAULTY, None);
        assert_eq!(first.trace, World::Cluster.run(seed, FAULTY, None).trace);
        assert_ne!(
            first.trace,
            World::Cluster.run(seed + 10, FAULTY, None).trace
        );
    }
}
