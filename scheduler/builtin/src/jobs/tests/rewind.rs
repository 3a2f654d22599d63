//! Schedules after the leader's clock has jumped.

use shoal_api::FormatLevel;

use super::*;

const DAY: u64 = 86_400;

impl World {
    /// An hourly job that has fired at 00:00 and 01:00, and then under a clock that is 30 days ahead.
    fn after_a_jump(times: Option<u32>, level: FormatLevel) -> World {
        let mut world = World::new();
        world.now.level = level;
        world.set("a", spec(every(3_600, times))).unwrap();
        for seconds in [0, 3_600, 30 * DAY, 3_600] {
            world.pass(seconds);
            world.run(TaskState::Finished);
        }
        world
    }

    /// Sets the clock, and returns how many schedules the leader rewinds.
    fn set_clock(&mut self, time: &str) -> usize {
        self.now.wall = at(time);
        let rewinds: Vec<_> = self.jobs.find_rewinds(self.now.wall).collect();
        // A second leader may propose the same.
        for rewind in rewinds.iter().chain(&rewinds) {
            let command = JobsCommand::Rewind(Proto(rewind.clone()));
            self.apply(command).unwrap();
        }
        rewinds.len()
    }
}

#[test]
fn a_schedule_resumes_once_the_clock_is_corrected() {
    let mut world = World::after_a_jump(None, FormatLevel::NEWEST);
    assert!(world.row("a").is_ahead_of(at("2026-01-01T02:30:00Z")));
    assert_eq!(world.set_clock("2026-01-01T02:30:00Z"), 1);
    assert_eq!(world.row("a").next, Some(at("2026-01-01T03:00:00Z")));
    assert!(!world.row("a").is_ahead_of(world.now.wall));
    assert_eq!(world.set_clock("2026-01-01T02:31:00Z"), 0);
    world.pass(29 * 60);
    assert_eq!(world.run(TaskState::Finished).len(), 1);
}

#[test]
fn repetitions_that_the_jump_used_up_return() {
    let mut world = World::after_a_jump(Some(10), FormatLevel::NEWEST);
    assert_eq!(world.row("a").spec.switch, Switch::Off);
    world.set_clock("2026-01-01T02:30:00Z");
    let row = world.row("a");
    assert_eq!((row.left, row.spec.switch), (Some(7), Switch::On));
}

#[test]
fn a_clock_that_is_behind_repeats_no_run() {
    let mut world = World::after_a_jump(None, FormatLevel::NEWEST);
    let next = world.row("a").next;
    for time in ["1970-01-01T00:00:00Z", "2026-01-01T00:30:00Z"] {
        assert_eq!(world.set_clock(time), 0, "{time}");
        assert!(world.row("a").is_ahead_of(world.now.wall));
    }
    assert_eq!(world.set_clock("2026-01-31T01:30:00Z"), 0);
    assert_eq!(world.row("a").next, next);
}

#[test]
fn level_2_records_no_gap() {
    assert!(
        World::after_a_jump(None, FormatLevel(2))
            .jobs
            .gaps
            .is_empty()
    );
}
