//! What runs after a restore.

use super::*;

impl World {
    /// Treats the ledger as a backup that is restored `seconds` later.
    pub(super) fn restore_after(&mut self, seconds: u64) {
        self.now.wall = self.now.wall + Duration::from_secs(seconds);
        self.jobs.begin_incarnation(1 << 28, self.now);
        assert_eq!(self.jobs.next_due(), Some(Instant::ZERO));
        self.pass(0);
    }
}

#[test]
fn the_lost_times_run_only_when_asked() {
    let mut world = World::new();
    let with_catch_up = JobSpec {
        lateness: Some(Duration::from_secs(600)),
        catch_up: CatchUp::All,
        ..spec(every(10, None))
    };
    world.set("job", with_catch_up.clone()).unwrap();
    world.pass(0);
    world.restore_after(55);
    world.pass(0);
    assert!(!world.jobs.is_waiting());
    assert_eq!(
        world.outcomes("job"),
        [(Fate::Missed, 0, 5)],
        "the queued run, and five times"
    );

    world.set("new", with_catch_up).unwrap();
    world.pass(0);
    assert_eq!(world.run(TaskState::Finished), ["new"]);
    let (job, times) = (name("job"), vec![at("2026-01-01T00:00:30Z")]);
    world.apply(JobsCommand::Backfill { job, times }).unwrap();
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    world.pass(5);
    assert_eq!(world.run(TaskState::Finished), ["job", "new"]);
}

#[test]
fn a_run_that_its_agent_has_forgotten_does_not_start_again() {
    for end in [TaskState::Dropped, TaskState::Gone] {
        let mut world = World::new();
        let spec = JobSpec {
            delivery: Delivery::AtLeastOnce,
            ..spec(every(1_000, None))
        };
        world.set("job", spec).unwrap();
        world.pass(0);
        let run = world.place()[0];
        world.restore_after(55);
        assert_eq!(world.apply(JobsCommand::Doubt(vec![run])), Ok(Vec::new()));
        world.update(run, end);
        assert_eq!(world.jobs.runs_of(run.job).count(), 0);
        assert_eq!(world.outcomes("job"), [(Fate::Lost, 0, 0)]);
    }
}
