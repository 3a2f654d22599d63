//! Cron expressions: five fields, six with leading seconds, or an alias such as `@daily`.

use jiff::civil::{Date, DateTime};

use super::calendar::tomorrow;

/// A set of small numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Set(u64);

impl Set {
    fn has(self, number: i8) -> bool {
        self.0 & (1 << number) != 0
    }

    /// How many members are greater than `number`.
    fn count_above(self, number: i8) -> u32 {
        (self.0 >> (number + 1)).count_ones()
    }

    /// The greatest member.
    fn last(self) -> Option<i8> {
        self.0.checked_ilog2().map(|bit| bit as i8)
    }

    /// The smallest member that is at least `least`.
    fn from(self, least: i8) -> Option<i8> {
        (least..60).find(|number| self.has(*number))
    }
}

/// A parsed cron expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cron {
    seconds: Set,
    minutes: Set,
    hours: Set,
    days: Set,
    months: Set,
    weekdays: Set,
    /// Whether both the day of the month and the weekday are restricted. A day then matches if
    /// either does.
    either: bool,
}

/// The number of days to search for the next match: 29 February can be eight years away.
const DAYS: u32 = 366 * 9;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "sunday",
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
];

impl Cron {
    /// Parses an expression.
    ///
    /// # Errors
    /// The expression is invalid.
    pub fn parse(text: &str) -> Result<Cron, String> {
        let expanded = expand(text);
        let text = match expanded.as_deref().unwrap_or(text).trim() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            other => other,
        };
        let fields: Vec<&str> = text.split_whitespace().collect();
        let (second, rest) = match fields[..] {
            [second, .., _] if fields.len() == 6 => (second, &fields[1..]),
            _ if fields.len() == 5 => ("0", &fields[..]),
            _ => {
                let count = fields.len();
                return Err(format!(
                    "a cron expression has 5 or 6 fields, '{text}' has {count}; one time alone is written as R1/TIME/P1D"
                ));
            }
        };
        let cron = Cron {
            seconds: field(second, 0, 59, &[])?,
            minutes: field(rest[0], 0, 59, &[])?,
            hours: field(rest[1], 0, 23, &[])?,
            days: field(rest[2], 1, 31, &[])?,
            months: field(rest[3], 1, 12, &MONTHS)?,
            weekdays: field(rest[4], 0, 7, &WEEKDAYS)?,
            either: !rest[2].starts_with(['*', '?']) && !rest[4].starts_with(['*', '?']),
        };
        let begin = DateTime::constant(2024, 1, 1, 0, 0, 0, 0);
        match cron.after(begin) {
            Some(_) => Ok(cron),
            None => Err(format!("'{text}' never comes")),
        }
    }

    /// The first matching local time after `at`.
    pub fn after(&self, at: DateTime) -> Option<DateTime> {
        let (mut day, time) = (at.date(), at.time());
        // Search the first day from the next second, and later days from midnight.
        let mut from = Some((time.hour(), time.minute(), time.second() + 1));
        for _ in 0..DAYS {
            if self.is_on(day)
                && let Some((hour, minute, second)) = self.within(from.unwrap_or_default())
            {
                return Some(day.at(hour, minute, second, 0));
            }
            from = None;
            day = tomorrow(day)?;
        }
        None
    }

    /// For one of the expression's times: how many follow in the same hour, and the seconds until the last of them.
    pub(super) fn rest_of_hour(&self, at: DateTime) -> Option<(u32, u64)> {
        let (minute, second) = (at.minute(), at.second());
        let count = self.minutes.count_above(minute) * self.seconds.0.count_ones()
            + self.seconds.count_above(second);
        let minutes = i64::from(self.minutes.last()? - minute);
        let seconds = minutes * 60 + i64::from(self.seconds.last()? - second);
        Some((count, u64::try_from(seconds).ok()?))
    }

    fn is_on(&self, day: Date) -> bool {
        let weekday = day.weekday().to_sunday_zero_offset();
        let weekday = self.weekdays.has(weekday) || (weekday == 0 && self.weekdays.has(7));
        let of_month = self.days.has(day.day());
        let is_day = match self.either {
            true => weekday || of_month,
            false => weekday && of_month,
        };
        is_day && self.months.has(day.month())
    }

    /// The first matching time of day at or after this one.
    fn within(&self, (hour, minute, second): (i8, i8, i8)) -> Option<(i8, i8, i8)> {
        let first_second = self.seconds.from(0)?;
        let first_minute = self.minutes.from(0)?;
        if self.hours.has(hour) {
            if self.minutes.has(minute)
                && let Some(second) = self.seconds.from(second)
            {
                return Some((hour, minute, second));
            }
            if let Some(minute) = self.minutes.from(minute + 1) {
                return Some((hour, minute, first_second));
            }
        }
        let hour = self.hours.from(hour + 1)?;
        Some((hour, first_minute, first_second))
    }
}

/// Rewrites the spellings that `field` and release 0.1 do not read: full names of months and weekdays, ranges that wrap
/// around such as `SAT-SUN`, and `@DAILY` in upper case. Returns `None` if `text` has none.
pub fn expand(text: &str) -> Option<String> {
    if text.trim_start().starts_with('@') {
        return Some(text.to_ascii_lowercase()).filter(|lower| lower != text);
    }
    let mut fields: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    let [_, _, _, .., months, weekdays] = &mut fields[..] else {
        return None;
    };
    let mut is_changed = false;
    for (field, names, first) in [(months, &MONTHS[..], 1), (weekdays, &WEEKDAYS[..], 0)] {
        let parts = field.split(',').map(|part| {
            let expanded = expand_part(part, names, first);
            is_changed |= expanded.is_some();
            expanded.unwrap_or_else(|| part.to_owned())
        });
        *field = parts.collect::<Vec<String>>().join(",");
    }
    is_changed.then(|| fields.join(" "))
}

/// One part of a field as numbers, if it needs rewriting. `names[0]` has the number `first`.
fn expand_part(part: &str, names: &[&str], first: usize) -> Option<String> {
    let number = |word: &str| {
        let lower = word.to_ascii_lowercase();
        let is_named = |name: &&str| lower.len() >= 3 && name.starts_with(&lower);
        let named = names.iter().position(is_named).map(|at| at + first);
        let number = named.or_else(|| word.parse().ok());
        number.filter(|number| (first..=names.len()).contains(number))
    };
    let (range, step) = part.split_at(part.find('/').unwrap_or(part.len()));
    let words: Vec<&str> = range.split('-').collect();
    let numbers: Vec<usize> = words.iter().copied().map(number).collect::<Option<_>>()?;
    let join = |numbers: &[usize], separator: &str| {
        let words: Vec<String> = numbers.iter().map(usize::to_string).collect();
        words.join(separator)
    };
    match numbers[..] {
        [from, to] if from > to => {
            let step = step.strip_prefix('/').unwrap_or("1").parse().ok();
            let all = (from..=to + names.len()).step_by(step.filter(|step| *step > 0)?);
            let all: Vec<usize> = all.map(|at| (at - first) % names.len() + first).collect();
            Some(join(&all, ","))
        }
        _ if words.iter().any(|word| word.len() > 3) => Some(join(&numbers, "-") + step),
        _ => None,
    }
}

fn field(text: &str, least: i8, most: i8, names: &[&str]) -> Result<Set, String> {
    let wrong = || format!("the cron field '{text}' is invalid: its values are {least} to {most}");
    let number = |text: &str| {
        let lower = text.to_ascii_lowercase();
        let named = names.iter().position(|name| name[..3] == lower);
        let named = named.map(|at| at as i8 + if names.len() == 12 { 1 } else { 0 });
        let read = named.or_else(|| text.parse().ok());
        read.filter(|number| (least..=most).contains(number))
            .ok_or_else(wrong)
    };
    let mut set = 0;
    for part in text.split(',') {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, step.parse::<i8>().ok().filter(|step| *step > 0)),
            None => (part, Some(1)),
        };
        let step = step.ok_or_else(wrong)?;
        let (first, last) = match range.split_once('-') {
            _ if range == "*" || range == "?" => (least, most),
            Some((first, last)) => (number(first)?, number(last)?),
            None if part.contains('/') => (number(range)?, most),
            None => (number(range)?, number(range)?),
        };
        if first > last {
            return Err(wrong());
        }
        let mut at = first;
        while at <= last {
            set |= 1_u64 << at;
            match at.checked_add(step) {
                Some(next) => at = next,
                None => break,
            }
        }
    }
    Ok(Set(set))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(text: &str, at: &str) -> String {
        let cron = Cron::parse(text).unwrap_or_else(|why| panic!("{why}"));
        cron.after(at.parse().unwrap()).unwrap().to_string()
    }

    #[test]
    fn ranges_of_weekdays_and_months_wrap_around() {
        for (text, expected) in [
            ("0 9 * * SAT-SUN", "0 9 * * 6,0"),
            (
                "0 0 9 * Nov-Feb fri-tue/2,wed",
                "0 0 9 * 11,12,1,2 5,0,2,wed",
            ),
            ("0 9 * * 7-2", "0 9 * * 0,1,2"),
            ("0 9 * March Monday-Thurs/2", "0 9 * 3 1-4/2"),
            ("@Weekly", "@weekly"),
        ] {
            assert_eq!(expand(text).as_deref(), Some(expected));
            assert_eq!(Cron::parse(text).unwrap(), Cron::parse(expected).unwrap());
        }
        assert_eq!(expand("0 9 * jan-MAR */2,mon-7"), None);
        for bad in [
            "0 9 * * 8-1",
            "0 9 * 0-1 *",
            "0 9 * * sat-sun/0",
            "0 9 * * sunny",
        ] {
            assert!(Cron::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn expressions_come_when_they_say() {
        for (text, at, expected) in [
            ("*/15 * * * *", "2026-01-31T23:50:00", "2026-02-01T00:00:00"),
            ("*/15 * * * *", "2026-01-31T23:44:59", "2026-01-31T23:45:00"),
            (
                "30 4 * * mon-fri",
                "2026-12-18T04:30:00",
                "2026-12-21T04:30:00",
            ),
            ("0 0 29 2 *", "2025-01-01T00:00:00", "2028-02-29T00:00:00"),
            ("0 12 1 * sun", "2026-12-18T00:00:00", "2026-12-20T12:00:00"),
            (
                "5,10 0 0 * * *",
                "2026-12-18T00:00:05",
                "2026-12-18T00:00:10",
            ),
            ("@hourly", "2026-12-18T10:00:00", "2026-12-18T11:00:00"),
            ("0 0 * * 7", "2026-12-18T10:00:00", "2026-12-20T00:00:00"),
        ] {
            assert_eq!(next(text, at), expected, "{text}");
        }
        for bad in [
            "",
            "* * * *",
            "60 * * * *",
            "0 0 31 2 *",
            "a * * * *",
            "5-1 * * * *",
            "*/0 * * * *",
        ] {
            assert!(Cron::parse(bad).is_err(), "{bad}");
        }
    }
}
