//! Lamport clocks, which order events and queries without synchronized wall clocks.

use std::fmt;

use crate::limits;

/// The logical time of an event or a query: later than any that its originator had seen. Times start at 1,
/// and a clock at 0 has seen nothing. Source: Lamport 1978.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LamportTime(pub u64);

impl LamportTime {
    /// Advances the clock for a local event.
    pub(crate) fn tick(&mut self) -> LamportTime {
        self.0 = self.0.saturating_add(1);
        *self
    }

    /// Advances the clock to a time that another node has reached.
    pub(crate) fn witness(&mut self, other: LamportTime) {
        *self = (*self).max(other);
    }

    /// Rejects 0, and a time so far ahead that it could exhaust the clock.
    pub(crate) fn is_plausible(self, other: LamportTime) -> bool {
        other.0 > 0 && other.0.saturating_sub(self.0) <= limits::LAMPORT_JUMP
    }

    /// Whether `other` is older than the deduplication window.
    pub(crate) fn is_expired(self, other: LamportTime) -> bool {
        other.0.saturating_add(limits::LAMPORT_WINDOW) <= self.0
    }
}

impl fmt::Display for LamportTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A node's Lamport clocks. The shell persists them, so that a restarted node does not deliver events and
/// queries again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clocks {
    pub event: LamportTime,
    pub query: LamportTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_monotonic_and_cannot_be_exhausted() {
        let mut time = LamportTime::default();
        assert_eq!(time.tick(), LamportTime(1));
        time.witness(LamportTime(9));
        time.witness(LamportTime(3));
        assert_eq!(time.tick(), LamportTime(10));
        assert!(!time.is_plausible(LamportTime(u64::MAX)) && !time.is_plausible(LamportTime(0)));
        assert!(time.is_plausible(LamportTime(1_000_000)));
        let window = limits::LAMPORT_WINDOW;
        let late = LamportTime(window + 5);
        assert!(late.is_expired(LamportTime(5)) && !late.is_expired(LamportTime(6)));
    }
}
