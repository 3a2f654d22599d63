//! Decides how long the owner waits for its next snapshot.

use std::time::Duration;

use crate::limits::{SNAPSHOT_PAUSE, SNAPSHOT_RETRY, SNAPSHOT_RETRY_MOST};

/// The time from the start of one snapshot to the start of the next.
#[derive(Clone, Copy)]
pub(super) struct Interval(pub Duration);

impl Interval {
    /// The wait after an agent restart, from wall-clock times: no other clock survives a restart. A
    /// snapshot with a time in the future has an unknown age, so the next one is due at once.
    pub fn after_restart(self, taken: Option<u64>, now: u64) -> Duration {
        let age = taken.and_then(|taken| now.checked_sub(taken));
        age.map_or(Duration::ZERO, |age| {
            self.0.saturating_sub(Duration::from_secs(age))
        })
    }

    pub fn after_success(self, took: Duration) -> Duration {
        self.0.saturating_sub(took).max(SNAPSHOT_PAUSE)
    }

    /// `earlier` counts the failures directly before this one.
    pub fn after_failure(self, earlier: u32) -> Duration {
        let backoff = SNAPSHOT_RETRY.saturating_mul(2_u32.saturating_pow(earlier));
        backoff.min(SNAPSHOT_RETRY_MOST).min(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Interval = Interval(Duration::from_secs(60));

    #[test]
    fn a_restart_neither_postpones_nor_repeats_a_snapshot() {
        let wait = |now| MINUTE.after_restart(Some(100), now).as_secs();
        assert_eq!([100, 145, 160, 9999, 99].map(wait), [60, 15, 0, 0, 0]);
        assert!(MINUTE.after_restart(None, 100).is_zero());
    }

    #[test]
    fn no_wait_exceeds_the_interval() {
        assert_eq!(
            [20, 90].map(|it| MINUTE.after_success(Duration::from_secs(it)).as_secs()),
            [40, 1]
        );
        assert_eq!(
            [0, 1, 99].map(|it| MINUTE.after_failure(it).as_secs()),
            [2, 4, 60]
        );
    }
}
