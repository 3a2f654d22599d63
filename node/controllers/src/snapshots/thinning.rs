//! Thins the older snapshots of a volume to minutes, hours and days.
//!
//! Each period keeps its *first* snapshot, where restic keeps the last. A volume's oldest snapshot thus survives a
//! mistake in the same period. Only periods that have a snapshot count, so neither a pause of the schedule nor a jump
//! of the clock expires the history.

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// The length of a period in seconds, and how many of the latest ones keep a snapshot. Each length divides the next, so
/// the first snapshot of a long period is also the first of a short one.
const PERIODS: [(u64, usize); 5] = [
    (MINUTE, 5),
    (15 * MINUTE, 5),
    (HOUR, 6),
    (6 * HOUR, 5),
    (DAY, 8),
];

/// The snapshots that stay. `all` has the newest first, and `taken` gives a time in seconds since 1970.
pub fn survivors<T>(all: &[T], taken: impl Fn(&T) -> u64) -> Vec<&T> {
    let mut firsts = Vec::new();
    for (length, count) in PERIODS {
        let periods = all.chunk_by(|one, other| taken(one) / length == taken(other) / length);
        firsts.extend(periods.take(count).filter_map(<[T]>::last));
    }
    firsts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What remains, newest first, if each snapshot is followed by a thinning.
    fn remaining(times: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut all = Vec::new();
        for time in times {
            all.insert(0, time);
            let stay = Vec::from_iter(survivors(&all, |it| *it).into_iter().copied());
            all.retain(|it| *it == time || stay.contains(it));
        }
        all
    }

    #[test]
    fn the_first_snapshot_outlives_a_mistake_in_its_own_minute() {
        let first = DAY + 5;
        let left = remaining((first..first + HOUR).step_by(10));
        assert_eq!(left.last(), Some(&first));
    }

    #[test]
    fn the_distance_to_the_next_older_snapshot_grows_with_the_age() {
        let now = 10 * DAY + 13 * HOUR + 1_234;
        let left = remaining((0..=now).step_by(30));
        assert!(left.len() <= 30, "{left:?}");
        for (age, gap) in [
            (3 * MINUTE, MINUTE),
            (HOUR, 15 * MINUTE),
            (5 * HOUR, HOUR),
            (DAY, 6 * HOUR),
            (7 * DAY, DAY),
        ] {
            let before = left.iter().find(|it| **it <= now - age).unwrap();
            assert!(now - age - before < gap, "{age}: {left:?}");
        }
    }

    #[test]
    fn a_jump_of_the_clock_keeps_the_history() {
        let times = (0..HOUR).step_by(60).chain([400 * DAY, HOUR]);
        let left = remaining(times);
        assert!(left.contains(&0) && left.contains(&(45 * MINUTE)));
    }
}
