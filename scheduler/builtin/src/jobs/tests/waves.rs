//! Backfills of dependent jobs, and duration statistics.

use super::*;

#[test]
fn backfilled_waves_run_sequentially() {
    let mut world = World::new();
    world.set("root", spec(every(10, None))).unwrap();
    let after = spec(Trigger::Parents(vec![name("root")]));
    world.set("slow", after).unwrap();
    let times = [10, 20, 30].map(|second| at(&format!("2026-01-01T00:00:{second}Z")));
    let (job, times) = (name("root"), times.to_vec());
    world.apply(JobsCommand::Backfill { job, times }).unwrap();
    assert_eq!(world.run(TaskState::Finished), ["root"]);
    let [root, slow] = world.place()[..] else {
        panic!("expected two runs");
    };
    world.update(slow, TaskState::Running);
    world.update(root, TaskState::Running);
    world.update(root, TaskState::Finished);
    assert_eq!(world.run(TaskState::Finished), ["root"]);
    assert!(!world.jobs.is_waiting(), "the first has not ended");
    world.update(slow, TaskState::Finished);
    for _ in 0..2 {
        assert_eq!(world.run(TaskState::Finished), ["slow"]);
    }
    let ran = |due| (Fate::Succeeded, due, 0);
    assert_eq!(world.outcomes("slow"), [ran(10), ran(20), ran(30)]);
}

#[test]
fn a_duration_is_measured_from_the_start() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    world.pass(5);
    let id = world.place()[0];
    world.update(id, TaskState::Running);
    world.pass(2);
    world.update(id, TaskState::Finished);
    assert_eq!(world.jobs.took(id.job).unwrap().millis, [2000]);
}
