//! Agents that are mostly disconnected run their local jobs, and the histories merge.

use std::time::Duration;

use shoal_sim::worlds::World;

const FAULTY: Duration = Duration::from_secs(60);

#[test]
fn each_time_is_run_once_and_told() {
    let mut restarted = 0;
    for seed in 1..=6 {
        let report = World::Alone.run(seed, FAULTY, None);
        assert_eq!(report.violation, None, "seed {seed}");
        let mut counts = report.counts.iter();
        let alone = counts.find(|(name, _)| *name == "begun alone");
        assert!(
            alone.is_some_and(|(_, count)| *count > 20),
            "seed {seed}: {:?}",
            report.counts
        );
        let again = report.counts.iter().find(|(name, _)| *name == "restarted");
        restarted += again.map_or(0, |(_, count)| *count);
    }
    assert!(restarted > 10, "agents started {restarted} instances again");
}

#[test]
fn one_seed_is_one_run() {
    let trace = |seed| World::Alone.run(seed, FAULTY, None).trace;
    assert_eq!(trace(3), trace(3));
    assert_ne!(trace(3), trace(4));
}
