//! The feed under faults.

use std::time::Duration;

use shoal_sim::worlds::World;

#[test]
fn tables_and_reports_converge_and_never_go_back() {
    for seed in 1..=shoal_testkit::scaled(20, 2_000) {
        let report = World::Feed.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
    }
}
