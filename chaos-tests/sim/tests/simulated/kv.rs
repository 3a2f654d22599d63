//! ZooKeeper clients under faults.

use std::time::Duration;

use shoal_sim::worlds::World;

#[test]
fn locks_and_the_order_of_writes_hold() {
    for seed in 1..=10 {
        let report = World::Kv.run(seed, Duration::from_secs(60), None);
        assert_eq!(report.violation, None, "seed {seed}");
    }
}
