//! Services under routine operations, faults and restores.

use std::time::Duration;

use shoal_sim::worlds::World;

#[test]
fn services_converge_and_keep_their_volumes() {
    let mut restores = 0;
    let seeds = shoal_testkit::scaled(4, 10);
    for seed in 1..=seeds {
        let report = World::Services.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
        let counted = report.counts.iter().find(|(name, _)| *name == "restores");
        restores += counted.map_or(0, |(_, count)| *count);
    }
    assert!(restores >= seeds, "only {restores} restores");
}
