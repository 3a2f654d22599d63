//! The written day and hour of a schedule, across short months and clock changes.

use super::*;
use shoal_calendar::cursor::Cursor;

fn schedule(start: &str, zone: &str, step: Step) -> Schedule {
    let mut schedule = Schedule {
        first: calendar::start(start, zone).unwrap(),
        times: None,
        zone: Arc::from(zone),
        step,
        clocks: Clocks::default(),
    };
    calendar::anchor(&mut schedule, start);
    schedule
}

fn period(months: u32, days: u32) -> Step {
    Step::Period {
        months,
        days,
        nanos: 0,
    }
}

/// The first times, in local time and to the minute.
fn local_times(schedule: &Schedule, count: usize) -> Vec<String> {
    let first = between(schedule, schedule.first, calendar::END, count);
    let shown = |at| calendar::show(at, &schedule.zone)[..16].to_owned();
    first.into_iter().map(shown).collect()
}

#[test]
fn a_start_in_a_skipped_hour_keeps_its_hour() {
    let mut daily = schedule("2040-03-25T02:30:00", "Europe/Berlin", period(0, 1));
    assert_eq!(
        local_times(&daily, 2),
        ["2040-03-25T03:30", "2040-03-26T02:30"]
    );
    daily.clocks.skipped = SkippedHour::Skip;
    assert_eq!(
        calendar::first_time(&daily),
        Some(at("2040-03-26T00:30:00Z"))
    );

    let monthly = schedule("2024-03-31T02:30:00", "Europe/Berlin", period(1, 0));
    let times = ["2024-03-31T03:30", "2024-04-30T02:30", "2024-05-31T02:30"];
    assert_eq!(local_times(&monthly, 3), times);

    // The skipped hour is the last one of its day.
    let weekly = schedule("2026-03-28T23:30:00", "America/Nuuk", period(0, 7));
    assert_eq!(
        local_times(&weekly, 2),
        ["2026-03-29T00:30", "2026-04-04T23:30"]
    );
}

#[test]
fn months_keep_the_day_that_was_written() {
    let east = schedule("2026-03-01T00:30:00+02:00", "", period(1, 0));
    let times = ["2026-03-01T00:30", "2026-04-01T00:30", "2026-05-01T00:30"];
    assert_eq!(local_times(&east, 3), times);
    let west = schedule("2026-01-30T20:00:00-08:00", "", period(1, 0));
    let times = ["2026-01-30T20:00", "2026-02-28T20:00", "2026-03-30T20:00"];
    assert_eq!(local_times(&west, 3), times);
    let leap = local_times(&schedule("2028-02-29", "", period(12, 0)), 5);
    assert_eq!(
        [&leap[1], &leap[4]],
        ["2029-02-28T00:00", "2032-02-29T00:00"]
    );
}

#[test]
fn every_time_of_a_skipped_hour_runs_once() {
    let minutes = |start: &str, zone: &str, cron: &str, count| -> Vec<String> {
        let times = local_times(&schedule(start, zone, Step::Cron(Arc::from(cron))), count);
        times.iter().map(|time| time[11..].to_owned()).collect()
    };
    let berlin = |cron, count| minutes("2026-03-29T01:20:00", "Europe/Berlin", cron, count);
    assert_eq!(
        berlin("*/15 2 * * *", 5),
        ["03:00", "03:15", "03:30", "03:45", "02:00"]
    );
    assert_eq!(
        berlin("*/30 * * * *", 4),
        ["01:30", "03:00", "03:30", "04:00"]
    );
    // Clocks go from 02:00 to 02:30, so the run for 02:15 follows that for 02:40.
    let times = minutes(
        "2026-10-04T00:00:00",
        "Australia/Lord_Howe",
        "15,40 2 * * *",
        3,
    );
    assert_eq!(times, ["02:40", "02:45", "02:15"]);
}

#[test]
fn counting_by_the_hour_equals_counting_one_by_one() {
    let twice = Clocks {
        skipped: SkippedHour::Skip,
        repeated: RepeatedHour::Twice,
    };
    for start in ["2026-03-28T11:07:00", "2026-10-24T11:07:00"] {
        for cron in ["10,50 */7 * * * *", "*/20 2 * * *", "5-9 1-3 * * *"] {
            for clocks in [Clocks::default(), twice] {
                let mut schedule = schedule(start, "Europe/Berlin", Step::Cron(Arc::from(cron)));
                schedule.clocks = clocks;
                let end = schedule.first + Duration::from_secs(2 * 86_400 + 1);
                let all = between(&schedule, schedule.first, end, usize::MAX);
                for count in [all.len(), all.len() - 1] {
                    let mut cursor = Cursor::new(&schedule, Some(all[0]), Some(count as u32));
                    let series = cursor.take_before(end).unwrap();
                    assert_eq!(
                        (series.times as usize, series.last),
                        (count, all[count - 1]),
                        "{schedule:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn level_1_gets_a_plain_period() {
    let daily = schedule("2040-03-25T02:30:00", "Europe/Berlin", period(0, 1));
    let mut world = World::new();
    world.now.level = shoal_api::FormatLevel::FIRST;
    world
        .set("job", spec(Trigger::Schedule(daily.clone())))
        .unwrap();
    let plain = Schedule {
        step: period(0, 1),
        ..daily
    };
    assert_eq!(world.row("job").spec.trigger, Trigger::Schedule(plain));
}
