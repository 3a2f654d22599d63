//! Schedules after the leader's clock has jumped.

use shoal_api::FormatLevel;
use shoal_api::local::{LocalResult, Times};

use super::local::local;
use super::*;
use crate::limits::PIN_AGAIN;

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

    /// A local job whose first agent has followed the leader's clock for this many seconds, and that agent's pin.
    fn with_local_job(seconds: u64) -> (World, JobRunId) {
        let mut world = World::new();
        world.set("tidy", local(60, None)).unwrap();
        world.pass(0);
        world.reconcile_pins();
        let pin = world.place()[0];
        world.update(pin, TaskState::Running);
        world.pass(seconds);
        (world, pin)
    }

    /// The agent reports a run. Returns whether its pin is stopped.
    fn report_run(&mut self, pin: JobRunId, due: &str) -> bool {
        let (times, result) = (Times::of(at(due)), LocalResult::Succeeded);
        !self
            .report_with_kills(World::agent(), pin, times, result)
            .is_empty()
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

#[test]
fn an_agent_that_followed_the_jump_gets_a_pin_from_the_present() {
    let (mut world, pin) = World::with_local_job(30 * DAY);
    assert!(!world.report_run(pin, "2026-01-31T00:00:00Z"));
    assert_eq!(world.set_clock("2026-01-01T00:02:30Z"), 1);
    assert!(world.jobs.run(pin).unwrap().pin.unwrap().ends);
    // This run was still active at the correction.
    world.report_run(pin, "2026-01-31T00:01:00Z");
    world.update(pin, TaskState::Killed);
    world.pass(PIN_AGAIN.as_secs());
    world.reconcile_pins();
    let pin = world.place()[0];
    assert_eq!(world.progress(pin).taken, Some(at("2026-01-01T00:02:30Z")));
}

#[test]
fn a_pin_that_was_planned_before_the_correction_is_planned_again() {
    let (mut world, pin) = World::with_local_job(30 * DAY);
    world.report_run(pin, "2026-01-31T00:00:00Z");
    world.update(pin, TaskState::Failed);
    world.pass(PIN_AGAIN.as_secs());
    let [stale] = &world.plan_pins()[..] else {
        panic!("the agent gets the job again");
    };
    assert_eq!(world.set_clock("2026-01-01T00:02:30Z"), 1);
    world.apply(stale.clone()).unwrap();
    assert!(!(world.jobs).waits_for_clock(world.row("tidy"), world.now.wall));
    world.pass(PIN_AGAIN.as_secs());
    world.reconcile_pins();
    let pin = world.place()[0];
    assert_eq!(world.progress(pin).taken, Some(at("2026-01-01T00:02:30Z")));
}

#[test]
fn a_late_report_of_a_short_jump_stops_the_pin() {
    let (mut world, pin) = World::with_local_job(7_200);
    assert_eq!(world.set_clock("2026-01-01T00:02:30Z"), 1);
    assert!(world.report_run(pin, "2026-01-01T02:00:00Z"));
}

#[test]
fn an_agent_that_alone_was_hours_ahead_waits_and_is_reported() {
    let (mut world, pin) = World::with_local_job(60);
    let waits = |world: &World| (world.jobs).waits_for_clock(world.row("tidy"), world.now.wall);
    assert!(!waits(&world));
    assert!(!world.report_run(pin, "2026-01-01T02:00:00Z"));
    assert!(waits(&world));
}

#[test]
fn a_leader_whose_clock_is_behind_resets_no_agent() {
    let (mut world, pin) = World::with_local_job(60);
    assert_eq!(world.set_clock("1970-01-01T00:00:00Z"), 0);
    assert!(!world.report_run(pin, "2026-01-01T00:02:00Z"));
}

#[test]
fn a_restored_ledger_stops_a_pin_that_is_hours_ahead() {
    let (mut world, pin) = World::with_local_job(60);
    world.jobs.begin_incarnation(1_000, world.now);
    world.apply(JobsCommand::Tick).unwrap();
    assert!(world.report_run(pin, "2026-01-01T02:00:00Z"));
}

#[test]
fn raising_the_level_stops_a_pin_that_a_restored_ledger_of_level_2_accepted() {
    for (due, is_ahead) in [
        ("2026-01-01T02:00:00Z", true),
        ("2026-01-01T00:01:00Z", false),
    ] {
        let (mut world, pin) = World::with_local_job(60);
        world.now.level = FormatLevel(2);
        world.jobs.begin_incarnation(1_000, world.now);
        world.apply(JobsCommand::Tick).unwrap();
        assert!(!world.report_run(pin, due));
        let mut ends = Vec::new();
        world.jobs.recheck_pins(world.now, &mut ends);
        assert_eq!(ends, []);

        world.now.level = FormatLevel(3);
        world.jobs.recheck_pins(world.now, &mut ends);
        assert_eq!(ends.len(), usize::from(is_ahead), "{due}");
        assert!(!(world.jobs).waits_for_clock(world.row("tidy"), world.now.wall));
    }
}

#[test]
fn a_schedule_resumes_if_only_the_first_entry_after_a_restore_had_the_wrong_clock() {
    let mut world = World::new();
    world.set("a", spec(every(3_600, None))).unwrap();
    world.jobs.begin_incarnation(1_000, world.now);
    world.set_clock("2026-01-31T00:00:00Z");
    world.apply(JobsCommand::Tick).unwrap();
    world.set_clock("2026-01-01T02:30:00Z");
    world.pass(0);

    assert_eq!(world.set_clock("2026-01-01T02:31:00Z"), 1);
    assert_eq!(world.row("a").next, Some(at("2026-01-01T03:00:00Z")));
    world.pass(29 * 60);
    assert_eq!(world.run(TaskState::Finished).len(), 1);
}

#[test]
fn a_schedule_resumes_if_the_clock_is_corrected_between_a_decision_and_its_entry() {
    let mut world = World::new();
    world.set("a", spec(every(3_600, None))).unwrap();
    let (job, from) = (world.row("a").number, world.row("a").next.unwrap());
    let found = (world.jobs).find_due(job, at("2026-01-31T00:00:00Z"), world.now.level);
    let fire = JobsCommand::Fire {
        job,
        from,
        found: found.unwrap(),
        unheard: Vec::new(),
    };
    world.apply(fire).unwrap();

    assert_eq!(world.set_clock("2026-01-01T00:01:00Z"), 1);
    assert_eq!(world.row("a").next, Some(at("2026-01-01T01:00:00Z")));
}
