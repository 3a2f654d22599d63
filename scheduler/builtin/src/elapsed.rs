//! Waits that the leader measures with the wall clock, because the ledger stores their start as a wall time.

use std::time::Duration;

use shoal_api::Timestamp;

use crate::limits::CLOCK_JUMP;

/// Whether `wait` has passed since `start`. A wait that started while the clock was far ahead counts as passed.
pub fn has_elapsed(start: Timestamp, wait: Duration, now: Timestamp) -> bool {
    start + wait <= now || now + CLOCK_JUMP < start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrected_clock_ends_the_wait_and_a_small_skew_does_not() {
        let (start, wait) = (Timestamp::from_seconds(9_000.0), Duration::from_secs(5));
        let found = [9_005.0, 9_004.0, 8_990.0, 1_000.0]
            .map(|now| has_elapsed(start, wait, Timestamp::from_seconds(now)));
        assert_eq!(found, [true, false, false, true]);
    }
}
