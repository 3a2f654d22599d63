//! Parses the start of an ISO 8601 schedule. Source: Joda-Time, `ISODateTimeFormat.dateTimeParser`, which Chronos uses.
//!
//! Beyond Joda-Time, a space may replace the `T`, and the basic format (`20310304T0500`) is accepted.

use jiff::civil::{Date, DateTime, ISOWeekDate, Time, Weekday};
use jiff::tz::Offset;

const SECOND: u64 = 1_000_000_000;

/// The local time and the offset that `text` names. A missing offset is UTC.
pub(super) fn parse(text: &str) -> Option<(DateTime, Offset)> {
    // A time zone annotation, as in `Z[UTC]`, has no effect.
    let text = text.split_once('[').map_or(text, |(text, _)| text).trim();
    let (day, rest) = text.split_once(['T', 't', ' ']).unwrap_or((text, ""));
    let at = rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len());
    let (clock, zone) = rest.split_at(at);
    let day = match (day, clock) {
        ("", "") => return None,
        ("", _) => Date::constant(1970, 1, 1),
        _ => date(day)?,
    };
    Some((day.to_datetime(time(clock.trim())?), offset(zone)?))
}

/// A number of 1 to `digits` digits.
fn number(text: &str, digits: usize) -> Option<i16> {
    let is_number = text.len() <= digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

fn two_digits(text: &str) -> Option<i8> {
    i8::try_from(number(text, 2)?).ok()
}

/// A calendar date, an ordinal date or a week date. Leading zeros and trailing fields are optional.
fn date(text: &str) -> Option<Date> {
    if let Ok(date) = text.parse() {
        return Some(date);
    }
    let fields: Vec<&str> = text.split('-').collect();
    let (year, rest) = fields.split_first()?;
    let year = number(year, 4)?;
    let (first, second) = match rest {
        [] => ("1", "1"),
        [ordinal] if ordinal.len() == 3 && !ordinal.starts_with(['W', 'w']) => {
            let day = Date::new(year, 1, 1).ok()?.with();
            return day.day_of_year(number(ordinal, 3)?).build().ok();
        }
        [first] => (*first, "1"),
        [first, second] => (*first, *second),
        _ => return None,
    };
    let day = two_digits(second)?;
    match first.strip_prefix(['W', 'w']) {
        Some(week) => {
            let weekday = Weekday::from_monday_one_offset(day).ok()?;
            let date = ISOWeekDate::new(year, two_digits(week)?, weekday);
            date.ok().map(ISOWeekDate::date)
        }
        None => Date::new(year, two_digits(first)?, day).ok(),
    }
}

/// Hours, minutes and seconds, with or without colons. The last field may have a decimal fraction.
fn fields(text: &str) -> Option<Vec<i8>> {
    let is_basic = !text.contains(':') && matches!(text.len(), 4 | 6);
    let fields: Option<Vec<i8>> = match is_basic {
        true => (0..text.len())
            .step_by(2)
            .map(|at| two_digits(text.get(at..at + 2)?))
            .collect(),
        false => text.split(':').map(two_digits).collect(),
    };
    fields.filter(|fields| fields.len() <= 3)
}

/// Nanoseconds since midnight.
fn nanos(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let (mut total, mut unit) = (0, 0);
    let units = [(3600, 23), (60, 59), (1, 60)];
    for (value, (seconds, most)) in fields(whole)?.into_iter().zip(units) {
        if value > most {
            return None;
        }
        // A leap second counts as the second before it.
        total += u64::from(value.min(59).unsigned_abs()) * seconds * SECOND;
        unit = seconds;
    }
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let fraction: u64 = format!("{fraction:0<9.9}").parse().ok()?;
    Some(total + fraction * unit)
}

fn time(text: &str) -> Option<Time> {
    if text.is_empty() {
        return Some(Time::midnight());
    }
    let since = jiff::SignedDuration::from_nanos(i64::try_from(nanos(text)?).ok()?);
    Time::midnight().checked_add(since).ok()
}

fn offset(text: &str) -> Option<Offset> {
    let text = text.strip_prefix(['Z', 'z']).unwrap_or(text);
    let (sign, rest) = match text.split_at_checked(1) {
        None if text.is_empty() => return Some(Offset::UTC),
        Some(("+", rest)) => (1, rest),
        Some(("-", rest)) => (-1, rest),
        None | Some(_) => return None,
    };
    Offset::from_seconds(sign * i32::try_from(nanos(rest)? / SECOND).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_names_its_time() {
        for (text, expected, seconds) in [
            ("2033-7-9T6:5:4Z", "2033-07-09T06:05:04", 0),
            ("2033-07-09t06:05z", "2033-07-09T06:05:00", 0),
            ("2033-07-09T06", "2033-07-09T06:00:00", 0),
            ("2033-07-09T6.5", "2033-07-09T06:30:00", 0),
            ("2033-07-09T06:05,25", "2033-07-09T06:05:15", 0),
            (
                "2033-07-09T06:05:04,0123456789",
                "2033-07-09T06:05:04.012345678",
                0,
            ),
            ("2033-07-09T23:59:60Z[UTC]", "2033-07-09T23:59:59", 0),
            ("2033-07-09T+02", "2033-07-09T00:00:00", 7200),
            ("2033-07-09 06:05:04-03:30", "2033-07-09T06:05:04", -12_600),
            ("2033-07-09 06:05:04 +0545", "2033-07-09T06:05:04", 20_700),
            ("2033-07-09T06:05:04Z-05:00", "2033-07-09T06:05:04", -18_000),
            ("20330709T060504+0100", "2033-07-09T06:05:04", 3600),
            ("2033", "2033-01-01T00:00:00", 0),
            ("2033-7", "2033-07-01T00:00:00", 0),
            ("2033-060T12:00", "2033-03-01T12:00:00", 0),
            ("2033-W01", "2033-01-03T00:00:00", 0),
            ("2033-W2-7T01:00", "2033-01-16T01:00:00", 0),
            ("T04:30", "1970-01-01T04:30:00", 0),
        ] {
            let (time, offset) = parse(text).unwrap_or_else(|| panic!("{text}"));
            let found = (time.to_string(), offset.seconds());
            assert_eq!(found, (expected.to_owned(), seconds), "{text}");
        }
    }

    #[test]
    fn impossible_and_ambiguous_times_are_refused() {
        for text in [
            "",
            "T",
            "2033-02-29",
            "2033-13-01",
            "2033-366",
            "2033-W54",
            "09-07-2033",
            "2033-07-09T24:00",
            "2033-07-09T06:60",
            "2033-07-09T06:05:04.",
            "2033-07-09T06:05:04:03",
            "2033-07-09T06:05+25:00",
            "2033-07-09T06:05 PM",
            "2033-07-09T06:05ZPST",
            "2033-07-09T0é0",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
