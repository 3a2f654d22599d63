//! Computes a job's scheduled times in its time zone.
//!
//! Only the leader evaluates a schedule, and it writes the result to the ledger, so replicas need
//! not have the same time zone data. Agents alone evaluate the schedules of their local jobs.
//!
//! By default, a time in an hour that daylight saving skips runs right after that hour, and a time
//! in a repeated hour runs only in its first pass.

use std::sync::OnceLock;
use std::time::Duration;

use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, ZonedDateTime};
use serde::{Deserialize, Serialize};
use shoal_api::Timestamp;
use shoal_api::job::{CatchUp, Clocks, JobSpec, RepeatedHour, Schedule, SkippedHour, Step};

use super::cron::Cron;
use super::cursor::Cursor;
use crate::limits::ON_TIME;

/// The maximum number of local times that one search visits. Ours.
const LOOKS: u32 = 10_000;

/// The average length of a Gregorian month.
const DAYS_OF_A_MONTH: f64 = 30.436_875;
const NANOS_OF_A_DAY: f64 = 86_400e9;

/// Java's aliases for time zones. Source: `java.time.ZoneId.SHORT_IDS`.
const JAVA: [(&str, &str); 25] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("EAT", "Africa/Addis_Ababa"),
    ("ECT", "Europe/Paris"),
    ("IET", "America/Indiana/Indianapolis"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("MIT", "Pacific/Apia"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("PST", "America/Los_Angeles"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

fn database() -> &'static TimeZoneDatabase {
    static BUNDLED: OnceLock<TimeZoneDatabase> = OnceLock::new();
    BUNDLED.get_or_init(TimeZoneDatabase::bundled)
}

/// Looks up a time zone. `None` if the name is unknown.
pub fn zone(name: &str) -> Option<TimeZone> {
    match name {
        "" | "UTC" | "Z" | "GMT" => Some(TimeZone::UTC),
        name => {
            let alias = JAVA.iter().find(|(own, _)| *own == name);
            let name = alias.map_or(name, |(_, zone)| zone);
            fixed(name).or_else(|| database().get(name).ok())
        }
    }
}

/// `GMT+2`, `GMT-0330` or `GMT+02:00`. Source: java.util.TimeZone.
fn fixed(name: &str) -> Option<TimeZone> {
    let rest = name.strip_prefix("GMT")?;
    let (sign, rest) = match rest.strip_prefix('+') {
        Some(rest) => (1, rest),
        None => (-1, rest.strip_prefix('-')?),
    };
    let digits: String = rest.replacen(':', "", 1);
    let is_known = (1..=4).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    let number: i32 = digits.parse().ok().filter(|_| is_known)?;
    let (hours, minutes) = match digits.len() {
        1 | 2 => (number, 0),
        _ => (number / 100, number % 100),
    };
    let offset = Offset::from_seconds(sign * (hours * 3600 + minutes * 60)).ok();
    offset
        .filter(|_| hours < 24 && minutes < 60)
        .map(TimeZone::fixed)
}

pub(super) fn zoned(at: Timestamp, zone: &TimeZone) -> Option<ZonedDateTime> {
    let at = jiff::Timestamp::from_nanosecond(at.as_nanos().into()).ok()?;
    Some(at.to_zoned_datetime(zone.clone()))
}

fn timestamp(at: &ZonedDateTime) -> Option<Timestamp> {
    let nanos = i64::try_from(at.timestamp().as_nanosecond()).ok()?;
    Some(Timestamp::from_nanos(nanos))
}

/// Converts a local time in a zone to a timestamp.
pub fn at_wall(wall: DateTime, zone_name: &str) -> Option<Timestamp> {
    let zone = zone(zone_name)?;
    timestamp(&wall.to_zoned_datetime(zone).ok()?)
}

/// The scheduled time after `at`, which must itself be a scheduled time. `None` if there is none.
pub fn following(schedule: &Schedule, at: Timestamp) -> Option<Timestamp> {
    let zone = zone(&schedule.zone).unwrap_or(TimeZone::UTC);
    match &schedule.step {
        Step::Period {
            months: 0,
            days: 0,
            nanos,
        } => {
            let next = at.as_nanos().checked_add(i64::try_from(*nanos).ok()?)?;
            (next > at.as_nanos()).then_some(Timestamp::from_nanos(next))
        }
        Step::Period {
            months,
            days,
            nanos,
        } => following_day(schedule, (*months, *days, *nanos), 0, &zone, at),
        Step::PeriodFromGap {
            months,
            days,
            nanos,
            gap_seconds,
        } => following_day(schedule, (*months, *days, *nanos), *gap_seconds, &zone, at),
        Step::Cron(text) => following_cron(&Cron::parse(text).ok()?, schedule.clocks, &zone, at),
    }
}

/// The first time of a schedule. It follows the start if the start is in a skipped hour that the job leaves out.
pub fn first_time(schedule: &Schedule) -> Option<Timestamp> {
    match schedule.step {
        Step::Period { .. } | Step::Cron(_) => Some(schedule.first),
        Step::PeriodFromGap { .. } => following(schedule, just_before(schedule.first)),
    }
}

/// Each time is a multiple of the period after the first. So a day without that hour, or a month
/// without that day, shifts no other time.
fn following_day(
    schedule: &Schedule,
    (months, days, nanos): (u32, u32, u64),
    gap_seconds: u32,
    zone: &TimeZone,
    at: Timestamp,
) -> Option<Timestamp> {
    let first = zoned(schedule.first, zone)?;
    let gap = SignedDuration::from_secs(gap_seconds.into());
    let written = first.datetime().checked_sub(gap).ok()?;
    let days_each = f64::from(months) * DAYS_OF_A_MONTH + f64::from(days);
    let each = days_each * NANOS_OF_A_DAY + nanos as f64;
    let since = at.as_nanos().saturating_sub(schedule.first.as_nanos());
    let about = (since as f64 / each) as i64;
    let candidates = (about - 2).max(0)..about.max(0) + 4;
    let times = candidates.filter_map(|count| {
        let span = jiff::Span::new()
            .try_months(i64::from(months).checked_mul(count)?)
            .and_then(|span| span.try_days(i64::from(days) * count));
        let exact = i64::try_from(nanos).ok()?.checked_mul(count)?;
        let wall = written.checked_add(span.ok()?).ok()?;
        let day = match count {
            // The start may be in the second pass of a repeated hour.
            0 => first.clone(),
            _ => wall.to_zoned_datetime(zone.clone()).ok()?,
        };
        let next = day.checked_add(SignedDuration::from_nanos(exact)).ok()?;
        let is_skipped = nanos == 0 && next.datetime() != wall;
        Some(by_clocks(&next, is_skipped, schedule.clocks))
    });
    times.flatten().flatten().find(|next| *next > at)
}

/// Applies the daylight saving rules to a local time, which then occurs zero, one or two times.
fn by_clocks(next: &ZonedDateTime, is_skipped: bool, clocks: Clocks) -> [Option<Timestamp>; 2] {
    if is_skipped && clocks.skipped == SkippedHour::Skip {
        return [None, None];
    }
    let again = match next
        .time_zone()
        .to_ambiguous_timestamp(next.datetime())
        .offset()
    {
        AmbiguousOffset::Fold { before, after }
            if clocks.repeated == RepeatedHour::Twice && next.offset() == before =>
        {
            on_wall(next.datetime(), after)
        }
        AmbiguousOffset::Fold { .. }
        | AmbiguousOffset::Gap { .. }
        | AmbiguousOffset::Unambiguous { .. } => None,
    };
    [timestamp(next), again]
}

/// Converts a local time at a UTC offset to a timestamp.
fn on_wall(wall: DateTime, offset: Offset) -> Option<Timestamp> {
    let at = offset.to_timestamp(wall).ok()?;
    let nanos = i64::try_from(at.as_nanosecond()).ok()?;
    Some(Timestamp::from_nanos(nanos))
}

pub(super) fn following_cron(
    cron: &Cron,
    clocks: Clocks,
    zone: &TimeZone,
    at: Timestamp,
) -> Option<Timestamp> {
    let now = zoned(at, zone)?;
    if clocks.repeated == RepeatedHour::Twice
        && let Some(next) = within_repeated(cron, &now)
    {
        return Some(next);
    }
    let runs_skipped = clocks.skipped == SkippedHour::Run;
    // The times of a skipped hour run after it, among the regular ones. The next time is the
    // earliest of both kinds.
    let mut shifted = runs_skipped.then(|| after_skipped(cron, &now)).flatten();
    let mut wall = now.datetime();
    for _ in 0..LOOKS {
        wall = cron.after(wall)?;
        let offset = zone.to_ambiguous_timestamp(wall).offset();
        if let AmbiguousOffset::Gap { before, .. } = offset {
            shifted = shifted.or_else(|| on_wall(wall, before).filter(|_| runs_skipped));
            continue;
        }
        // A repeated time resolves to its first pass, which may already be past.
        let next = timestamp(&wall.to_zoned_datetime(zone.clone()).ok()?)?;
        if next > at {
            return Some(shifted.map_or(next, |shifted| shifted.min(next)));
        }
    }
    shifted
}

/// The next time of a skipped hour, if clocks were put forward so recently that such times are
/// still pending.
fn after_skipped(cron: &Cron, now: &ZonedDateTime) -> Option<Timestamp> {
    let (zone, at) = (now.time_zone(), now.timestamp());
    let before = zone.to_offset(at.checked_sub(SignedDuration::from_hours(24)).ok()?);
    if before >= now.offset() {
        return None;
    }
    let wall = cron.after(before.to_datetime(at))?;
    let offset = zone.to_ambiguous_timestamp(wall).offset();
    on_wall(wall, before).filter(|_| matches!(offset, AmbiguousOffset::Gap { .. }))
}

/// The next time within the current repeated hour, for a job that runs in both passes.
fn within_repeated(cron: &Cron, now: &ZonedDateTime) -> Option<Timestamp> {
    let (zone, wall) = (now.time_zone(), now.datetime());
    let is_repeated = |at: &DateTime| {
        let offset = zone.to_ambiguous_timestamp(*at).offset();
        // Ignore the repeated hour of another year.
        let is_near = at.duration_since(wall).abs() < SignedDuration::from_hours(24);
        is_near && matches!(offset, AmbiguousOffset::Fold { .. })
    };
    let AmbiguousOffset::Fold { before, .. } = zone.to_ambiguous_timestamp(wall).offset() else {
        return None;
    };
    if let Some(next) = cron.after(wall).filter(is_repeated) {
        return on_wall(next, now.offset());
    }
    // Continue in the second pass, after clocks are put back.
    let change = zone.following(now.timestamp()).next();
    let change = change.filter(|_| now.offset() == before)?;
    let begin = change.offset().to_datetime(change.timestamp());
    let just_before = begin.checked_sub(SignedDuration::from_secs(1)).ok()?;
    let next = cron.after(just_before).filter(is_repeated)?;
    on_wall(next, change.offset())
}

/// Consecutive scheduled times with the same outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The first time.
    pub first: Timestamp,
    /// The last time.
    pub last: Timestamp,
    /// The number of times.
    pub times: u32,
}

impl Series {
    /// A series of one time.
    pub fn of(at: Timestamp) -> Series {
        Series {
            first: at,
            last: at,
            times: 1,
        }
    }
}

/// The outcome of each scheduled time of a job since the leader's last evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    /// The times that are too late to run.
    pub missed: Option<Series>,
    /// The times that could still run, but that the catch-up policy skips.
    pub skipped: Option<Series>,
    /// The time to run now.
    pub at: Option<Timestamp>,
    /// The next scheduled time.
    pub next: Option<Timestamp>,
}

impl Due {
    /// The number of times that were consumed.
    pub fn times(&self) -> u32 {
        let series = [self.missed, self.skipped].into_iter().flatten();
        let all = series.fold(0, |sum: u32, series| sum.saturating_add(series.times));
        all.saturating_add(u32::from(self.at.is_some()))
    }

    /// The last time that was consumed.
    pub fn last(&self) -> Option<Timestamp> {
        let series = [self.missed, self.skipped].into_iter().flatten();
        series.map(|series| series.last).chain(self.at).max()
    }
}

fn earlier(at: Timestamp, by: Duration) -> Timestamp {
    let nanos = i64::try_from(by.as_nanos()).unwrap_or(i64::MAX);
    Timestamp::from_nanos(at.as_nanos().saturating_sub(nanos))
}

/// Adds a duration to a timestamp.
pub fn later(at: Timestamp, by: Duration) -> Timestamp {
    let nanos = i64::try_from(by.as_nanos()).unwrap_or(i64::MAX);
    Timestamp::from_nanos(at.as_nanos().saturating_add(nanos))
}

/// Evaluates a job whose `next` time has passed, and that has `left` times remaining.
pub fn due(
    spec: &JobSpec,
    schedule: &Schedule,
    next: Timestamp,
    left: Option<u32>,
    now: Timestamp,
) -> Due {
    let cursor = Cursor::new(schedule, Some(next), left);
    due_by(spec.catch_up, spec.lateness, cursor, now)
}

/// Classifies the times from the cursor until `now` by their outcome.
pub fn due_by(
    catch_up: CatchUp,
    lateness: Option<Duration>,
    mut cursor: Cursor<'_>,
    now: Timestamp,
) -> Due {
    let missed = match lateness {
        Some(lateness) => cursor.take_before(earlier(now, lateness)),
        None => cursor.take_all_but_last(now),
    };
    let mut skipped = match catch_up {
        CatchUp::All => None,
        CatchUp::None | CatchUp::Last => cursor.take_all_but_last(now),
    };
    let mut at = cursor.take_one(now);
    let is_late = |at: &mut Timestamp| catch_up == CatchUp::None && later(*at, ON_TIME) < now;
    if let Some(last) = at.take_if(is_late) {
        skipped = Some(skipped.map_or(Series::of(last), |series| Series {
            last,
            times: series.times.saturating_add(1),
            ..series
        }));
    }
    Due {
        missed,
        skipped,
        at,
        next: cursor.upcoming(),
    }
}

/// The next `count` times for which a job runs, from a time that may be in the past.
pub fn runs_from(
    spec: &JobSpec,
    schedule: &Schedule,
    (next, left): (Option<Timestamp>, Option<u32>),
    now: Timestamp,
    count: usize,
) -> Vec<Timestamp> {
    let cursor = Cursor::new(schedule, next, left);
    let found = due_by(spec.catch_up, spec.lateness, cursor, now);
    let left = left.map(|left| left.saturating_sub(found.times()));
    let later = upcoming(schedule, found.next, left, count);
    found.at.into_iter().chain(later).take(count).collect()
}

/// The latest representable timestamp.
pub const END: Timestamp = Timestamp::from_nanos(i64::MAX);

/// The timestamp one nanosecond later.
pub fn just_after(at: Timestamp) -> Timestamp {
    Timestamp::from_nanos(at.as_nanos().saturating_add(1))
}

/// The timestamp one nanosecond earlier.
pub fn just_before(at: Timestamp) -> Timestamp {
    Timestamp::from_nanos(at.as_nanos().saturating_sub(1))
}

/// The next `count` times of a job, starting with `next`.
pub fn upcoming(
    schedule: &Schedule,
    next: Option<Timestamp>,
    left: Option<u32>,
    count: usize,
) -> Vec<Timestamp> {
    let most = left.map_or(count, |left| count.min(left as usize));
    std::iter::successors(next, |at| following(schedule, *at))
        .take(most)
        .collect()
}

/// At most `most` scheduled times from `from` to `to`, both inclusive.
pub fn between(schedule: &Schedule, from: Timestamp, to: Timestamp, most: usize) -> Vec<Timestamp> {
    let nanos = |at: Timestamp| at.as_nanos();
    let first = match schedule.step {
        Step::Cron(_) => following(schedule, just_before(from)),
        Step::Period {
            months: 0, days: 0, ..
        } if schedule.first >= from => Some(schedule.first),
        Step::Period {
            months: 0,
            days: 0,
            nanos: step,
        } => {
            let step = i64::try_from(step).unwrap_or(i64::MAX).max(1);
            let passed = nanos(from).saturating_sub(nanos(schedule.first));
            let steps = (passed - 1) / step + 1;
            let at = steps.checked_mul(step);
            at.and_then(|at| at.checked_add(nanos(schedule.first)))
                .map(Timestamp::from_nanos)
        }
        Step::Period { .. } | Step::PeriodFromGap { .. } => following(schedule, just_before(from)),
    };
    let times = std::iter::successors(first, |at| following(schedule, *at));
    let times = times.take(LOOKS as usize).skip_while(|at| *at < from);
    times.take_while(|at| *at <= to).take(most).collect()
}

/// The number of scheduled times from `from` to `to`, both inclusive. It is capped at 10,000 for
/// cron expressions and for periods of days or months.
pub fn count(schedule: &Schedule, from: Timestamp, to: Timestamp) -> u32 {
    let Step::Period {
        months: 0,
        days: 0,
        nanos,
    } = schedule.step
    else {
        return between(schedule, from, to, LOOKS as usize).len() as u32;
    };
    let Some(first) = between(schedule, from, to, 1).first().copied() else {
        return 0;
    };
    let passed = to.as_nanos().saturating_sub(first.as_nanos());
    let steps = u64::try_from(passed).unwrap_or(0) / nanos.max(1);
    u32::try_from(steps).unwrap_or(u32::MAX).saturating_add(1)
}

/// The next day, unless it is out of range.
pub(super) fn tomorrow(day: Date) -> Option<Date> {
    day.tomorrow().ok()
}

/// Parses a start time as Chronos does: a date, with an optional time and offset. A zone name
/// replaces the offset and keeps the local time.
pub fn start(text: &str, zone_name: &str) -> Option<Timestamp> {
    let (wall, offset) = super::start::parse(text)?;
    match zone_name {
        "" => on_wall(wall, offset),
        name => at_wall(wall, name),
    }
}

/// Makes a period of days or months count from the day and hour that `start` names, where `first` alone loses them.
pub fn anchor(schedule: &mut Schedule, start: &str) {
    let Step::Period {
        months,
        days,
        nanos,
    } = schedule.step
    else {
        return;
    };
    let first = zone(&schedule.zone).and_then(|zone| zoned(schedule.first, &zone));
    let Some(((written, offset), first)) = super::start::parse(start).zip(first) else {
        return;
    };
    let offset_at = first.time_zone().to_ambiguous_timestamp(written).offset();
    if let AmbiguousOffset::Gap { before, after } = offset_at
        && (months, days) != (0, 0)
    {
        schedule.step = Step::PeriodFromGap {
            months,
            days,
            nanos,
            gap_seconds: after.seconds().abs_diff(before.seconds()),
        };
    }
    // The 1st at 00:30+02:00 is the 28th, 30th or 31st in UTC, so months must be added at that offset.
    let at_offset = format!("GMT{offset}");
    let is_other_day = schedule.zone.is_empty() && first.date() != written.date();
    if months > 0 && is_other_day && fixed(&at_offset).is_some() {
        schedule.zone = at_offset.into();
    }
}

/// Formats a time in a zone, as `2026-01-31T13:05:09.250+01:00`.
pub fn show(at: Timestamp, zone_name: &str) -> String {
    let zone = zone(zone_name).unwrap_or(TimeZone::UTC);
    if zone == TimeZone::UTC {
        return at.to_string();
    }
    let shown = zoned(at, &zone).map(|at| at.strftime("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string());
    shown.unwrap_or_else(|| at.to_string())
}

/// Formats a time in UTC, as `01/31/26 13:05:09`. Source: Chronos.
pub fn show_short(at: Timestamp) -> String {
    let shown = zoned(at, &TimeZone::UTC).map(|at| at.strftime("%m/%d/%y %H:%M:%S").to_string());
    shown.unwrap_or_else(|| at.to_string())
}
