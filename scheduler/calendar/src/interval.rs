//! Repeating intervals of ISO 8601: `R3/2026-01-01T00:00:00Z/P1D`. Source: Chronos.

use std::fmt::Write as _;
use std::sync::Arc;

use shoal_api::Timestamp;
use shoal_api::job::{Clocks, Schedule, Step};

use crate::calendar;
use crate::cron::Cron;

const SECOND: u64 = 1_000_000_000;

/// Parses a schedule: an interval, or a cron expression, which is an extension to Chronos. Without
/// a start, it begins at `now`.
///
/// # Errors
/// The schedule is invalid.
pub fn parse(text: &str, zone: &str, clocks: Clocks, now: Timestamp) -> Result<Schedule, String> {
    parse_as("Cannot parse schedule", text, zone, clocks, now)
}

/// Like [`parse`], whose syntax errors have Chronos' wording.
///
/// # Errors
/// The problem. A syntax error starts with `heading`.
pub fn parse_as(
    heading: &str,
    text: &str,
    zone: &str,
    clocks: Clocks,
    now: Timestamp,
) -> Result<Schedule, String> {
    let zone = known_zone(zone);
    let wrong = || format!("{heading} '{text}'");
    if !text.trim_start().starts_with(['R', 'r']) {
        Cron::parse(text).map_err(|why| format!("{}: {why}", wrong()))?;
        let mut schedule = Schedule {
            first: now,
            times: None,
            zone,
            step: Step::Cron(Arc::from(text)),
            clocks,
        };
        schedule.first = calendar::following(&schedule, now).ok_or_else(wrong)?;
        return Ok(schedule);
    }
    let form = "R[TIMES]/START/PERIOD, such as R5/2026-01-31T13:00:00Z/PT1H";
    let no_interval = || format!("{}: expected {form}", wrong());
    let [count, start, step] = text.trim().splitn(3, '/').collect::<Vec<&str>>()[..] else {
        return Err(no_interval());
    };
    let times = match &count[1..] {
        "" => None,
        digits => Some(digits.parse().map_err(|_| no_interval())?),
    };
    let step = period(if step.is_empty() { "P" } else { step });
    let step = match step.ok_or_else(no_interval)? {
        Step::Period {
            months: 0,
            days: 0,
            nanos: ..SECOND,
        } => match times {
            // The period of a job that does not repeat has no effect.
            Some(0 | 1) => Step::Period {
                months: 0,
                days: 0,
                nanos: 24 * 3600 * SECOND,
            },
            Some(_) | None => return Err(format!("{}: the shortest period is PT1S", wrong())),
        },
        step => step,
    };
    let first = match start {
        "" => Schedule::empty_start(now),
        start => calendar::start(start, &zone)
            .map(Schedule::written_start)
            .ok_or_else(|| match is_far(start) {
                true => too_late(text),
                false => format!("{}: '{start}' is not an ISO 8601 date or time", wrong()),
            })?,
    };
    if first < Timestamp::from_nanos(SECOND as i64) {
        return Err(format!("the start of '{text}' is before 1970!"));
    }
    let mut schedule = Schedule {
        first,
        times,
        zone,
        step,
        clocks,
    };
    calendar::anchor(&mut schedule, start);
    Ok(schedule)
}

fn too_late(text: &str) -> String {
    format!("the start of '{text}' is after 2261, the last supported year")
}

fn known_zone(zone: &str) -> Arc<str> {
    match calendar::zone(zone) {
        Some(_) => Arc::from(zone),
        // Java treats an unknown zone name as GMT.
        None => Arc::from("GMT"),
    }
}

/// Whether the year of a start is outside the range of timestamps.
fn is_far(start: &str) -> bool {
    let year = start
        .split('-')
        .next()
        .and_then(|year| year.parse::<u32>().ok());
    year.is_some_and(|year| year > 2261)
}

/// A period such as `P1Y2M3W4DT5H6M7.5S`, in either letter case; weeks are days. It may be zero.
/// Its time part is capped at 584 years, which is longer than the supported range of times.
pub fn period(text: &str) -> Option<Step> {
    let text = text.to_ascii_uppercase().replace(',', ".");
    let rest = text.strip_prefix('P')?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let (mut months, mut days, mut millis) = (0_u32, 0_u32, 0_u64);
    for (number, unit) in parts(date)? {
        let number: u32 = number.parse().ok()?;
        match unit {
            'Y' => months = months.checked_add(number.checked_mul(12)?)?,
            'M' => months = months.checked_add(number)?,
            'W' => days = days.checked_add(number.checked_mul(7)?)?,
            'D' => days = days.checked_add(number)?,
            _ => return None,
        }
    }
    for (number, unit) in parts(time)? {
        let seconds = match unit {
            'H' => 3600,
            'M' => 60,
            'S' => 1,
            _ => return None,
        };
        let number: f64 = number
            .parse()
            .ok()
            .filter(|number| (0.0..1e9).contains(number))?;
        millis = millis.saturating_add((number * 1e3).round() as u64 * seconds);
    }
    let nanos = millis.min(u64::MAX / 1_000_000) * 1_000_000;
    Some(Step::Period {
        months,
        days,
        nanos,
    })
}

/// Numbers, each with its unit.
fn parts(text: &str) -> Option<Vec<(&str, char)>> {
    let mut found = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let unit = rest[end..].chars().next()?;
        found.push((&rest[..end], unit));
        rest = &rest[end + unit.len_utf8()..];
    }
    Some(found)
}

/// Formats the remaining schedule: its next time, and the number of times left.
pub fn show(schedule: &Schedule, next: Option<Timestamp>, left: Option<u32>) -> String {
    let start = calendar::show(next.unwrap_or(schedule.first), &schedule.zone);
    show_from(schedule, &start, left)
}

/// A schedule with its own start, which may be empty, and its total number of times.
pub fn show_stored(schedule: &Schedule) -> String {
    match schedule.has_empty_start() {
        true => show_from(schedule, "", schedule.times),
        false => show(schedule, None, schedule.times),
    }
}

fn show_from(schedule: &Schedule, start: &str, times: Option<u32>) -> String {
    match &schedule.step {
        Step::Cron(text) => text.to_string(),
        Step::Period {
            months,
            days,
            nanos,
        }
        | Step::PeriodFromGap {
            months,
            days,
            nanos,
            ..
        } => {
            let times = times.map(|times| times.to_string()).unwrap_or_default();
            format!("R{times}/{start}/{}", show_period(*months, *days, *nanos))
        }
    }
}

fn show_period(months: u32, days: u32, nanos: u64) -> String {
    let mut text = "P".to_owned();
    let mut push = |number: u64, unit: &str| {
        if number > 0 {
            // Writing to a `String` cannot fail.
            let _ = write!(text, "{number}{unit}");
        }
    };
    push(u64::from(months / 12), "Y");
    push(u64::from(months % 12), "M");
    push(u64::from(days), "D");
    if nanos > 0 {
        let seconds = nanos / SECOND;
        let (hours, minutes, rest) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        let millis = nanos % SECOND / 1_000_000;
        text.push('T');
        for (number, unit) in [(hours, "H"), (minutes, "M")] {
            if number > 0 {
                let _ = write!(text, "{number}{unit}");
            }
        }
        match millis {
            0 if rest > 0 => drop(write!(text, "{rest}S")),
            0 => {}
            millis => drop(write!(text, "{rest}.{millis:03}S")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_long_period_does_not_wrap_around() {
        let longest = period("PT5124095H34M33.709S");
        assert!(longest.is_some());
        for text in ["PT5124096H", "PT999999999M", "PT999999999H59M"] {
            assert_eq!(period(text), longest, "{text}");
        }
    }

    #[test]
    fn schedules_are_read_and_written() {
        let now: Timestamp = "2026-12-18T12:00:00Z".parse().unwrap();
        let shown = |text: &str, zone: &str| {
            let schedule = parse(text, zone, Clocks::default(), now);
            let schedule = schedule.unwrap_or_else(|why| panic!("{why}"));
            show(&schedule, Some(schedule.first), schedule.times)
        };
        for (text, zone, expected) in [
            (
                "R5/2014-03-08T20:00:00.000Z/PT2H",
                "",
                "R5/2014-03-08T20:00:00.000Z/PT2H",
            ),
            (
                "R/2014-03-08T20:00:00+02:00/P1W",
                "",
                "R/2014-03-08T18:00:00.000Z/P7D",
            ),
            ("R/2014-03-08/P1Y2M", "", "R/2014-03-08T00:00:00.000Z/P1Y2M"),
            (
                "R1/2014-03-08T20:00:00Z/PT24H",
                "America/Los_Angeles",
                "R1/2014-03-08T20:00:00.000-08:00/PT24H",
            ),
            (
                "R0/2014-03-08T20:00:00Z/PT1.5S",
                "nowhere",
                "R0/2014-03-08T20:00:00.000Z/PT1.500S",
            ),
            (
                "r/2033-7-9t6:00z/pt1,5s",
                "",
                "R/2033-07-09T06:00:00.000Z/PT1.500S",
            ),
            (
                "R1/2033-07-09 06:00+02:00/PT0S",
                "",
                "R1/2033-07-09T04:00:00.000Z/PT24H",
            ),
            ("R1/2033-W01/", "", "R1/2033-01-03T00:00:00.000Z/PT24H"),
            ("0 9 * * SAT-SUN", "", "0 9 * * SAT-SUN"),
            ("R//PT1M", "", "R/2026-12-18T12:00:00.000Z/PT1M"),
            ("30 4 * * *", "Europe/Berlin", "30 4 * * *"),
        ] {
            assert_eq!(shown(text, zone), expected, "{text}");
        }
        for bad in [
            "",
            "R/x/PT1M",
            "R/2014-03-08/P",
            "R/2014-03-08/PT0S",
            "R/2014-03-08/PT0.5S",
            "Rx//PT1M",
            "* * *",
            "R/1960-01-01/P1D",
        ] {
            assert!(parse(bad, "", Clocks::default(), now).is_err(), "{bad}");
        }
        let is_empty = |text| {
            parse(text, "", Clocks::default(), now)
                .unwrap()
                .has_empty_start()
        };
        assert!(is_empty("R//P1D") && !is_empty("R/2026-01-01T00:00:00.123456Z/P1D"));
        let why = parse("R//PT0S", "", Clocks::default(), now).unwrap_err();
        assert_eq!(
            why,
            "Cannot parse schedule 'R//PT0S': the shortest period is PT1S"
        );
    }
}
