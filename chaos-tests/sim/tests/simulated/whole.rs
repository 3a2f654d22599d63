//! All features together, under faults, snapshots, restores and an upgrade.

use std::time::Duration;

use shoal_sim::coverage::Coverage;
use shoal_sim::worlds::World;

/// The seeds that always run.
const FEWEST_SEEDS: u64 = 8;
/// Far more seeds than are needed to reach every table.
const MOST_SEEDS: u64 = 100;

#[test]
fn features_combine_and_every_table_survives_a_snapshot() {
    let mut coverage = Coverage::of_ledger();
    let mut unseen = vec![
        "failed sites",
        "finished moves",
        "key stages",
        "prefetches",
        "restores",
        "secret restarts",
        "update probes",
        "upgrade turns",
        "heartbeats",
        "problem notifications",
    ];
    for seed in 1..=MOST_SEEDS {
        let report = World::Whole.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
        coverage.merge(&report.coverage);
        unseen.retain(|name| !report.counts.iter().any(|it| it.0 == *name && it.1 > 0));
        if seed >= FEWEST_SEEDS && unseen.is_empty() && coverage.missed_tables().is_empty() {
            return;
        }
    }
    assert!(unseen.is_empty(), "no seed has {unseen:?}");
    panic!(
        "no snapshot had rows of the tables {:?}; use their feature in src/cluster/whole",
        coverage.missed_tables()
    );
}
