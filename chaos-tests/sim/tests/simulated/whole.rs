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
    for seed in 1..=MOST_SEEDS {
        let report = World::Whole.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
        coverage.merge(&report.coverage);
        if seed >= FEWEST_SEEDS && coverage.missed_tables().is_empty() {
            return;
        }
    }
    panic!(
        "no snapshot had rows of the tables {:?}; use their feature in src/cluster/whole",
        coverage.missed_tables()
    );
}
