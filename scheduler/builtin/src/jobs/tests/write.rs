//! Where a schedule starts after a write, and what a long absence costs.

use shoal_api::FormatLevel;

use super::*;
use crate::limits::JOB_RUNS;

/// A job that catches up with every time of the last 100 days.
fn with_catch_up(trigger: Trigger) -> JobSpec {
    JobSpec {
        lateness: Some(Duration::from_secs(100 * 86_400)),
        catch_up: CatchUp::All,
        overlap: Overlap::Allow,
        ..spec(trigger)
    }
}

fn changed(trigger: Trigger, change: impl FnOnce(&mut Schedule)) -> Trigger {
    let Trigger::Schedule(mut schedule) = trigger else {
        panic!("expected a schedule");
    };
    change(&mut schedule);
    Trigger::Schedule(schedule)
}

impl World {
    /// `R[times]//PT[seconds]S`, written now.
    fn with_empty_start(&self, seconds: u64, times: Option<u32>) -> JobSpec {
        let first = Schedule::empty_start(self.now.wall);
        spec(changed(every(seconds, times), |schedule| {
            schedule.first = first
        }))
    }

    /// Fires until the job has caught up, and returns the number of entries.
    fn catch_up(&mut self, seconds: u64) -> usize {
        self.pass(seconds);
        let mut entries = 1;
        while self.jobs.due_at(self.now.wall).next().is_some() {
            self.pass(0);
            entries += 1;
        }
        entries
    }
}

#[test]
fn a_new_job_runs_only_its_latest_past_time() {
    for (times, due, left) in [
        (None, 100, None),
        (Some(20), 100, Some(9)),
        (Some(3), 20, Some(0)),
    ] {
        let mut world = World::new();
        world.pass(105);
        world.set("job", with_catch_up(every(10, times))).unwrap();
        assert_eq!(world.catch_up(0), 1);
        world.run(TaskState::Finished);
        assert_eq!(world.outcomes("job"), [(Fate::Succeeded, due, 0)]);
        assert_eq!(world.row("job").left, left);
    }
}

#[test]
fn an_edit_runs_no_past_time() {
    for before in [every(1_000, None), Trigger::Parents(vec![name("parent")])] {
        let mut world = World::new();
        world.set("parent", spec(every(10, Some(0)))).unwrap();
        world.set("job", spec(before)).unwrap();
        world.pass(105);
        world.run(TaskState::Finished);
        world
            .set("job", with_catch_up(every(10, Some(20))))
            .unwrap();
        world.catch_up(0);
        assert!(!world.jobs.is_waiting());
        let row = world.row("job");
        assert_eq!(
            (row.next, row.left),
            (Some(at("2026-01-01T00:01:50Z")), Some(9))
        );

        world.set("job", with_catch_up(every(10, Some(2)))).unwrap();
        let row = world.row("job");
        assert_eq!((row.next, row.spec.switch), (None, Switch::Off));
    }
}

#[test]
fn a_delayed_edit_does_not_repeat_a_time() {
    let mut world = World::new();
    world.set("job", with_catch_up(every(10, None))).unwrap();
    world.pass(5);
    let (spec, mode) = (with_catch_up(every(5, None)), WriteMode::Apply);
    let edit = JobWrite::new(name("job"), spec, Past::default(), mode, world.now.wall);
    world.pass(5);
    assert_eq!(world.run(TaskState::Finished).len(), 2);
    world.apply(JobsCommand::Write(Box::new(edit))).unwrap();
    world.catch_up(0);
    assert!(!world.jobs.is_waiting());
}

#[test]
fn applying_the_same_schedule_restarts_nothing() {
    for level in [FormatLevel::FIRST, FormatLevel::NEWEST] {
        let mut world = World::new();
        world.now.level = level;
        world
            .set("job", world.with_empty_start(100, Some(3)))
            .unwrap();
        world.pass(1);
        assert_eq!(world.run(TaskState::Finished), ["job"]);
        // The job of an earlier level is recognized after the upgrade.
        for level in [level, FormatLevel::NEWEST] {
            world.now.level = level;
            world.pass(1);
            let before = world.row("job").clone();
            world
                .write(
                    "job",
                    world.with_empty_start(100, Some(3)),
                    WriteMode::Apply,
                )
                .unwrap();
            assert_eq!(*world.row("job"), before);
        }
        let edited = JobSpec {
            retries: 7,
            ..world.with_empty_start(100, Some(3))
        };
        world.write("job", edited, WriteMode::Apply).unwrap();
        world.pass(1);
        let row = world.row("job");
        assert_eq!((row.left, row.successes, row.spec.retries), (Some(2), 1, 7));
        assert!(!world.jobs.is_waiting());

        world
            .write("job", world.with_empty_start(50, None), WriteMode::Apply)
            .unwrap();
        world.pass(1);
        assert!(
            world.jobs.is_waiting(),
            "another schedule with an empty start starts now"
        );
    }
}

#[test]
fn a_finished_one_off_job_runs_again_only_by_chronos_rules() {
    let mut world = World::new();
    let mut runs = |mode| {
        world
            .write("job", world.with_empty_start(100, Some(1)), mode)
            .unwrap();
        world.pass(1);
        (
            world.run(TaskState::Finished).len(),
            world.row("job").spec.switch,
        )
    };
    assert_eq!(runs(WriteMode::Apply), (1, Switch::Off));
    assert_eq!(runs(WriteMode::Apply), (0, Switch::Off));
    assert_eq!(runs(WriteMode::Replace), (1, Switch::Off));
}

#[test]
fn times_with_one_outcome_cost_one_entry() {
    const MONTH: u32 = 30 * 86_400;
    let cron = changed(every(1, None), |schedule| {
        schedule.step = Step::Cron(Arc::from("* * * * * *"))
    });
    for trigger in [every(1, None), cron] {
        let after_a_month = |spec: JobSpec| {
            let mut world = World::new();
            world.set("job", spec).unwrap();
            (world.catch_up(MONTH.into()), world.outcomes("job"))
        };
        let all = with_catch_up(trigger);
        let off = JobSpec {
            switch: Switch::Off,
            ..all.clone()
        };
        assert_eq!(after_a_month(off), (1, vec![(Fate::Skipped, 0, MONTH)]));
        let all_but_last = (1, vec![(Fate::Skipped, 0, MONTH - 1)]);
        let last = JobSpec {
            catch_up: CatchUp::Last,
            ..all.clone()
        };
        assert_eq!(after_a_month(last), all_but_last);
        let replace = JobSpec {
            overlap: Overlap::Replace,
            ..all.clone()
        };
        assert_eq!(after_a_month(replace), all_but_last);
        let too_many = (Fate::Missed, JOB_RUNS as i64, MONTH - JOB_RUNS as u32);
        assert_eq!(after_a_month(all), (JOB_RUNS + 1, vec![too_many]));
    }
}

#[test]
fn demands_follow_the_definition_and_need_level_2() {
    use shoal_api::task::Demand;

    let mut world = World::new();
    let now = world.now.wall;
    let spec = spec(every(10, None));
    let mut write = JobWrite::new(
        name("job"),
        spec.clone(),
        Past::default(),
        WriteMode::Apply,
        now,
    );
    write.demands = vec![Demand::NoNetwork];
    let command = world.jobs.write_command(write, FormatLevel::FIRST, now);
    let command = command.filter(|command| matches!(command, JobsCommand::Write(_)));
    let command = command.unwrap();
    let stored = |world: &World| world.jobs.demands.get(&1).map(|row| row.0.clone());

    world.apply(command.clone()).unwrap();
    assert_eq!(stored(&world), Some(vec![Demand::NoNetwork]));
    world.set("job", spec).unwrap();
    assert_eq!(stored(&world), None);
    world.apply(command).unwrap();
    world.apply(JobsCommand::Remove(name("job"))).unwrap();
    assert_eq!(stored(&world), None);
}

#[test]
fn level_1_stores_a_cron_expression_that_the_first_release_reads() {
    let cron = |text: &str| {
        let step = Step::Cron(Arc::from(text));
        changed(every(10, None), |schedule| schedule.step = step)
    };
    let mut world = World::new();
    world.now.level = FormatLevel::FIRST;
    world.set("job", spec(cron("0 9 * * sat-sun"))).unwrap();
    assert_eq!(world.row("job").spec.trigger, cron("0 9 * * 6,0"));
}

#[test]
fn the_upgrade_changes_only_the_default_delivery_of_native_jobs() {
    let mut world = World::new();
    let all = [
        ("native", r#"{"workload":{"job":{"command":"x"}}}"#),
        ("explicit", r#"{"workload":{"job":{"delivery":"once"}}}"#),
        ("chronos", r#"{"command":"x"}"#),
    ];
    for (job, definition) in all {
        let mut spec = spec(every(10, None));
        spec.definition = definition.into();
        world.set(job, spec).unwrap();
    }
    let feature = shoal_api::Feature::AgentProbes;
    (world.jobs).adopt_default_delivery(feature.last_level_without(), feature.level());
    assert_eq!(
        all.map(|(job, _)| world.row(job).spec.delivery),
        [Delivery::AtMostOnce, Delivery::Once, Delivery::Once]
    );
}
