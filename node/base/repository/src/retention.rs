//! Decides which backups of one series to keep.

use std::collections::BTreeSet;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// 1 January 1970 was a Thursday, and a week starts on Monday.
const WEEK_OFFSET: u64 = 3 * DAY;

/// A backup stays if any rule keeps it. As in restic, only periods that have a backup count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The newest backups.
    pub last: u32,
    /// The hours, days, weeks and months, in UTC, whose last backup stays.
    pub periods: [u32; 4],
}

impl Retention {
    /// Keeps the newest backups only.
    pub fn last(last: u32) -> Retention {
        Retention {
            last,
            ..Retention::default()
        }
    }

    /// Whether each backup stays. `times` are in seconds since 1970, with the newest backup first.
    pub(crate) fn select(&self, times: &[u64]) -> Vec<bool> {
        let mut seen: [BTreeSet<u64>; 4] = Default::default();
        let decide = |(position, time): (usize, &u64)| {
            let mut stays = position < self.last as usize;
            for ((seen, wanted), period) in seen.iter_mut().zip(self.periods).zip(periods(*time)) {
                stays |= seen.len() < wanted as usize && seen.insert(period);
            }
            stays
        };
        times.iter().enumerate().map(decide).collect()
    }
}

/// The numbers of the hour, the day, the week and the month of a time.
fn periods(time: u64) -> [u64; 4] {
    let moment = jiff::Timestamp::from_second(time.cast_signed()).unwrap_or_default();
    let date = jiff::tz::Offset::UTC.to_datetime(moment);
    let month = u64::from(date.year().unsigned_abs()) * 12 + u64::from(date.month().unsigned_abs());
    [
        time / HOUR,
        time / DAY,
        time.saturating_add(WEEK_OFFSET) / (7 * DAY),
        month,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 4 January 2027, at 00:00.
    const MONDAY: u64 = 1_799_020_800;

    /// The ages in hours of what remains of 90 days of hourly backups, with a pruning after each.
    fn remaining(retention: Retention) -> Vec<u64> {
        let mut times = Vec::new();
        for age in (0..90 * 24).rev() {
            times.insert(0, MONDAY - age * HOUR);
            let mut stays = retention.select(&times).into_iter();
            times.retain(|_| stays.next().unwrap());
        }
        times.iter().map(|it| (MONDAY - it) / HOUR).collect()
    }

    #[test]
    fn each_rule_keeps_the_last_backup_of_its_periods() {
        for (last, periods, ages) in [
            (3, [0, 0, 0, 0], vec![0, 1, 2]),
            (1, [2, 0, 0, 0], vec![0, 1]),
            (1, [0, 3, 0, 0], vec![0, 1, 25]),
            (1, [0, 0, 3, 0], vec![0, 1, 169]),
            (2, [0, 3, 0, 3], vec![0, 1, 25, 73, 73 + 31 * 24]),
        ] {
            assert_eq!(remaining(Retention { last, periods }), ages);
        }
    }
}
