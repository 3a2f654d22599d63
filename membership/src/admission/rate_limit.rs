//! Limits the rate at which unknown members are admitted, per source address and in total, because a holder
//! of the key can invent any number of them.
//!
//! A node that has just joined must learn the whole cluster, so the limit is suspended for
//! [`limits::ADMISSION_GRACE`]. A real member that is refused later is learned again from another source.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use shoal_api::Instant;

use crate::limits;
use crate::runtime::{Runtime, Via};

/// Leaky buckets for at most [`limits::ADMISSION_SOURCES`] addresses, and one for their total.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    /// The limit is suspended until this time.
    suspended_until: Instant,
    /// When each bucket will be empty. Each admission adds one interval.
    sources: BTreeMap<IpAddr, Instant>,
    total: Instant,
}

/// Adds one admission to a bucket, unless that exceeds the burst.
fn acquire(empty_at: &mut Instant, now: Instant, interval: Duration, burst: u32) -> bool {
    let next = now.max(*empty_at) + interval;
    let fits = next.since(now) <= interval * burst;
    if fits {
        *empty_at = next;
    }
    fits
}

impl RateLimiter {
    /// Suspends the limit, because this node has just joined.
    pub fn suspend(&mut self, now: Instant) {
        self.suspended_until = now + limits::ADMISSION_GRACE;
    }

    /// Whether the sender behind `via` may add one more unknown member. Counts a refusal.
    pub fn admit(&mut self, rt: &mut Runtime, via: Via) -> bool {
        let admitted = self.acquire(rt.now, via.address().ip());
        rt.stats.admissions_refused += u64::from(!admitted);
        admitted
    }

    fn acquire(&mut self, now: Instant, from: IpAddr) -> bool {
        if now < self.suspended_until {
            return true;
        }
        if !self.sources.contains_key(&from) && self.sources.len() >= limits::ADMISSION_SOURCES {
            self.sources.retain(|_, empty_at| *empty_at > now);
            if self.sources.len() >= limits::ADMISSION_SOURCES {
                return false;
            }
        }
        let source = self.sources.entry(from).or_insert(now);
        let (interval, burst) = (limits::ADMISSION_INTERVAL, limits::ADMISSION_BURST);
        let (total_interval, total_burst) = (
            limits::TOTAL_ADMISSION_INTERVAL,
            limits::TOTAL_ADMISSION_BURST,
        );
        acquire(source, now, interval, burst)
            && acquire(&mut self.total, now, total_interval, total_burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::V4(number.into())
    }

    fn admitted(limiter: &mut RateLimiter, now: Instant, from: IpAddr, tries: u32) -> u32 {
        let tries = (0..tries).filter(|_| limiter.acquire(now, from));
        u32::try_from(tries.count()).expect("few")
    }

    #[test]
    fn the_limit_per_address_starts_after_the_grace_period() {
        let mut limiter = RateLimiter::default();
        let start = Instant::from_nanos(7);
        limiter.suspend(start);
        assert_eq!(admitted(&mut limiter, start, address(1), 9_000), 9_000);
        let now = start + limits::ADMISSION_GRACE;
        let share = limits::ADMISSION_BURST;
        assert_eq!(admitted(&mut limiter, now, address(1), 9_000), share);
        assert_eq!(admitted(&mut limiter, now, address(2), 10), 10);
        let later = now + limits::ADMISSION_INTERVAL * 3;
        assert_eq!(admitted(&mut limiter, later, address(1), 9_000), 3);
    }

    #[test]
    fn the_total_rate_and_the_number_of_addresses_are_bounded() {
        let mut limiter = RateLimiter::default();
        let now = Instant::from_nanos(7);
        let each = 2;
        let sources = 2 * limits::ADMISSION_SOURCES as u32;
        let total: u32 = (0..sources)
            .map(|source| admitted(&mut limiter, now, address(source), each))
            .sum();
        assert_eq!(total, limits::TOTAL_ADMISSION_BURST);
        assert_eq!(limiter.sources.len(), limits::ADMISSION_SOURCES);
        let later = now + limits::ADMISSION_INTERVAL * each;
        assert_eq!(admitted(&mut limiter, later, address(u32::MAX), 1), 1);
        assert_eq!(limiter.sources.len(), 1);
    }
}
