//! The limit on unconfirmed answers about unknown tasks.

use shoal_agent::limits::TOMBSTONES;

use crate::script::Script;

#[test]
fn the_oldest_tombstone_is_evicted() {
    let (mut script, mut transcript) = (Script::new(), String::new());
    for command in "start; masters a; listed; connected 1; welcome 1 fence=1.1".split("; ") {
        script.run(command, &mut transcript);
    }
    // The oldest has the highest key.
    script.run("kill 1 z@1 fence=1.1", &mut transcript);
    for launch in 1..=TOMBSTONES {
        script.run(&format!("kill 1 a@{launch} fence=1.1"), &mut transcript);
    }
    script.run("written", &mut transcript);
    assert_eq!(transcript.matches("send 1 update a@").count(), TOMBSTONES);
    assert!(!transcript.contains("update z@1"));
}
