//! Limits the rate of failing enrollments, each of which costs a quorum read and a log line.

use std::sync::{Mutex, PoisonError};

use shoal_api::Instant;

use crate::limits;

/// A token bucket, stored as the time at which it is full again.
#[derive(Debug)]
pub struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// A full bucket.
    pub const fn new() -> Throttle {
        Throttle(Mutex::new(None))
    }

    /// Takes one attempt from the bucket. Returns false if it is empty.
    pub fn allows(&self, now: Instant) -> bool {
        let mut full_at = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let next = full_at.map_or(now, |at| at.max(now)) + limits::ENROLL_FAILURE_INTERVAL;
        let is_allowed =
            next.since(now) <= limits::ENROLL_FAILURE_INTERVAL * limits::ENROLL_FAILURE_BURST;
        if is_allowed {
            *full_at = Some(next);
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_one_attempt_per_interval() {
        let (throttle, start) = (Throttle::new(), shoal_host::clock::now());
        let allowed = |now| (0..1000).filter(|_| throttle.allows(now)).count();
        assert_eq!(allowed(start), 20);
        assert_eq!(allowed(start + limits::ENROLL_FAILURE_INTERVAL * 3), 3);
        assert_eq!(allowed(start + limits::ENROLL_FAILURE_INTERVAL * 500), 20);
    }
}
