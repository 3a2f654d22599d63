//! A floating address under faults.

use std::time::Duration;

use shoal_sim::worlds::World;

#[test]
fn one_healthy_agent_holds_the_address() {
    for seed in 1..=shoal_testkit::scaled(20, 2_000) {
        let report = World::Floating.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
    }
}
