//! The two clocks: a monotonic [`Instant`] for timeouts and a wall-clock [`Timestamp`] for records.
//!
//! Neither type reads a clock. The shell or the simulator supplies the values.

use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A point on a monotonic clock, in nanoseconds since an arbitrary start.
///
/// Two instants compare only when they come from the same clock: one process, or the ledger.
/// Arithmetic saturates at both ends, so that a far deadline is "never" and not a wrap.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Instant(u64);

impl Instant {
    /// The start of the clock.
    pub const ZERO: Instant = Instant(0);
    /// Later than everything that will ever happen.
    pub const NEVER: Instant = Instant(u64::MAX);

    /// An instant that many nanoseconds after the clock's start.
    pub const fn from_nanos(nanos: u64) -> Instant {
        Instant(nanos)
    }

    /// Nanoseconds since the clock's start.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// How long after `earlier` this is; zero if it is not after it.
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Instant(self.0.saturating_add(nanos))
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Instant(self.0.saturating_sub(nanos))
    }
}

impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:09}s",
            self.0 / 1_000_000_000,
            self.0 % 1_000_000_000
        )
    }
}

/// A point in calendar time, in nanoseconds since 1970-01-01T00:00:00Z.
///
/// It may jump in either direction between two readings: it is for records and for cron, never for
/// waiting.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Timestamp(i64);

impl Timestamp {
    /// The calendar time that many nanoseconds after 1970.
    pub const fn from_nanos(nanos: i64) -> Timestamp {
        Timestamp(nanos)
    }

    /// Nanoseconds since 1970.
    pub const fn as_nanos(self) -> i64 {
        self.0
    }

    /// Converts Mesos' seconds since 1970, saturating.
    pub fn from_seconds(seconds: f64) -> Timestamp {
        let whole = seconds.floor();
        let rest = ((seconds - whole) * 1e9) as i64;
        Timestamp(
            (whole as i64)
                .saturating_mul(1_000_000_000)
                .saturating_add(rest),
        )
    }

    /// Seconds since 1970, as Mesos writes them.
    pub fn as_seconds(self) -> f64 {
        // Seconds and fraction are converted separately, because current times in nanoseconds exceed the precision of
        // an `f64`.
        let whole = self.0.div_euclid(1_000_000_000);
        let rest = self.0.rem_euclid(1_000_000_000);
        whole as f64 + rest as f64 / 1e9
    }
}

/// Days from 0000-03-01 to 1970-01-01. A year that starts in March has its leap day last.
const EPOCH: i64 = 719_468;
/// Days of 400 years.
const CYCLE: i64 = 146_097;
const DAY: i64 = 86_400;

impl Add<Duration> for Timestamp {
    type Output = Timestamp;

    /// Saturates.
    fn add(self, later: Duration) -> Timestamp {
        let nanos = i64::try_from(later.as_nanos()).unwrap_or(i64::MAX);
        Timestamp(self.0.saturating_add(nanos))
    }
}

impl fmt::Display for Timestamp {
    /// RFC 3339, truncated to milliseconds: `2026-01-31T23:59:59.123Z`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.div_euclid(1_000_000);
        let (seconds, millis) = (millis.div_euclid(1000), millis.rem_euclid(1000));
        let (days, time) = (seconds.div_euclid(DAY), seconds.rem_euclid(DAY));
        let days = days + EPOCH;
        let (cycle, day) = (days.div_euclid(CYCLE), days.rem_euclid(CYCLE));
        // Subtracts the cycle's leap days so far: every fourth year has one, except every hundredth.
        let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        // From March, month lengths repeat the pattern 31, 30, 31, 30, 31.
        let month = (5 * day + 2) / 153;
        let day = day - (153 * month + 2) / 5 + 1;
        let month = if month < 10 { month + 3 } else { month - 9 };
        let year = 400 * cycle + year + i64::from(month <= 2);
        let (hour, minute, second) = (time / 3600, time / 60 % 60, time % 60);
        write!(
            f,
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z"
        )
    }
}

impl FromStr for Timestamp {
    type Err = &'static str;

    /// Parses the `Display` format, with up to nine decimals.
    fn from_str(text: &str) -> Result<Timestamp, &'static str> {
        const FORM: &str = "it is no time such as 2026-01-31T23:59:59.123Z";
        let rest = text.strip_suffix('Z').ok_or(FORM)?;
        let (whole, decimals) = rest.split_once('.').unwrap_or((rest, "0"));
        let marks = [(4, b'-'), (7, b'-'), (10, b'T'), (13, b':'), (16, b':')];
        let bytes = whole.as_bytes();
        let is_formed = marks.iter().all(|(at, mark)| bytes.get(*at) == Some(mark));
        if bytes.len() != 19 || !is_formed || !whole.is_ascii() {
            return Err(FORM);
        }
        let number = |from: usize, to: usize, range: std::ops::RangeInclusive<i64>| {
            let digits = &whole[from..to];
            let read = digits.parse::<i64>().ok();
            let read = read.filter(|_| digits.bytes().all(|digit| digit.is_ascii_digit()));
            read.filter(|number| range.contains(number)).ok_or(FORM)
        };
        let (year, month) = (number(0, 4, 0..=9999)?, number(5, 7, 1..=12)?);
        let day = number(8, 10, 1..=31)?;
        let time = number(11, 13, 0..=23)? * 3600 + number(14, 16, 0..=59)? * 60;
        let time = time + number(17, 19, 0..=59)?;
        let is_decimal = (1..=9).contains(&decimals.len());
        if !is_decimal || !decimals.bytes().all(|digit| digit.is_ascii_digit()) {
            return Err(FORM);
        }
        let nanos: i64 = format!("{decimals:0<9}").parse().map_err(|_| FORM)?;
        let (year, month) = match month {
            1 | 2 => (year - 1, month + 9),
            _ => (year, month - 3),
        };
        let (cycle, year) = (year.div_euclid(400), year.rem_euclid(400));
        let day = (153 * month + 2) / 5 + day - 1 + 365 * year + year / 4 - year / 100;
        let seconds = (cycle * CYCLE + day - EPOCH) * DAY + time;
        let nanos = seconds
            .checked_mul(1_000_000_000)
            .and_then(|all| all.checked_add(nanos));
        nanos.map(Timestamp).ok_or("it is too far away")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip() {
        let cases = [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_123, "2000-02-29T00:00:00.123Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_798_761_599_000, "2026-12-31T23:59:59.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ];
        for (millis, text) in cases {
            let time = Timestamp::from_nanos(millis * 1_000_000);
            assert_eq!(time.to_string(), text);
            assert_eq!(text.parse(), Ok(time), "{text}");
        }
        let short: Timestamp = "2000-03-01T00:00:00Z".parse().unwrap();
        assert_eq!(short.as_nanos(), 951_868_800 * 1_000_000_000);
        for bad in [
            "",
            "2000-03-01",
            "2000-13-01T00:00:00Z",
            "2000-03-01T00:00:00",
            "é",
        ] {
            assert!(bad.parse::<Timestamp>().is_err(), "{bad}");
        }
    }

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Instant::NEVER + Duration::from_secs(1), Instant::NEVER);
        assert_eq!(Instant::ZERO - Duration::from_secs(1), Instant::ZERO);
        assert_eq!(
            Instant::from_nanos(5).since(Instant::from_nanos(9)),
            Duration::ZERO
        );
    }
}
