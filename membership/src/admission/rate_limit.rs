//! Limits the rate at which unknown members are admitted, per source address and in total, because a holder
//! of the key can invent any number of them.
//!
//! A node that has just joined must learn the whole cluster, so the limit is suspended for
//! [`limits::WELCOME`]. A real member that is refused later is learned again from another source.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use shoal_api::Instant;

use crate::limits;
use crate::runtime::{Runtime, Via};

/// Leaky buckets for at most [`limits::STRANGER_SOURCES`] addresses, and one for their total.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    /// The limit is suspended until this time.
    open: Instant,
    /// When each bucket will be empty. Each admission adds one interval.
    sources: BTreeMap<IpAddr, Instant>,
    all: Instant,
}

/// Adds one admission to a bucket, unless that exceeds the burst.
fn take(forgiven: &mut Instant, now: Instant, pause: Duration, most: u32) -> bool {
    let next = now.max(*forgiven) + pause;
    let fits = next.since(now) <= pause * most;
    if fits {
        *forgiven = next;
    }
    fits
}

impl RateLimiter {
    /// Suspends the limit, because this node has just joined.
    pub fn open(&mut self, now: Instant) {
        self.open = now + limits::WELCOME;
    }

    /// Whether the sender behind `via` may add one more unknown member. Counts a refusal.
    pub fn admit(&mut self, rt: &mut Runtime, via: Via) -> bool {
        let admitted = self.take(rt.now, via.address().ip());
        rt.stats.strangers_refused += u64::from(!admitted);
        admitted
    }

    fn take(&mut self, now: Instant, from: IpAddr) -> bool {
        if now < self.open {
            return true;
        }
        if !self.sources.contains_key(&from) && self.sources.len() >= limits::STRANGER_SOURCES {
            self.sources.retain(|_, forgiven| *forgiven > now);
            if self.sources.len() >= limits::STRANGER_SOURCES {
                return false;
            }
        }
        let source = self.sources.entry(from).or_insert(now);
        let (pause, most) = (limits::STRANGER_PAUSE, limits::STRANGERS);
        let (pause_of_all, most_of_all) = (limits::STRANGER_PAUSE_OF_ALL, limits::STRANGERS_OF_ALL);
        take(source, now, pause, most) && take(&mut self.all, now, pause_of_all, most_of_all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::V4(number.into())
    }

    fn taken(limiter: &mut RateLimiter, now: Instant, from: IpAddr, tries: u32) -> u32 {
        let tries = (0..tries).filter(|_| limiter.take(now, from));
        u32::try_from(tries.count()).expect("few")
    }

    #[test]
    fn the_limit_per_address_starts_after_the_grace_period() {
        let mut limiter = RateLimiter::default();
        let start = Instant::from_nanos(7);
        limiter.open(start);
        assert_eq!(taken(&mut limiter, start, address(1), 9_000), 9_000);
        let now = start + limits::WELCOME;
        let share = limits::STRANGERS;
        assert_eq!(taken(&mut limiter, now, address(1), 9_000), share);
        assert_eq!(taken(&mut limiter, now, address(2), 10), 10);
        let later = now + limits::STRANGER_PAUSE * 3;
        assert_eq!(taken(&mut limiter, later, address(1), 9_000), 3);
    }

    #[test]
    fn the_total_rate_and_the_number_of_addresses_are_bounded() {
        let mut limiter = RateLimiter::default();
        let now = Instant::from_nanos(7);
        let each = 2;
        let sources = 2 * limits::STRANGER_SOURCES as u32;
        let all: u32 = (0..sources)
            .map(|source| taken(&mut limiter, now, address(source), each))
            .sum();
        assert_eq!(all, limits::STRANGERS_OF_ALL);
        assert_eq!(limiter.sources.len(), limits::STRANGER_SOURCES);
        let later = now + limits::STRANGER_PAUSE * each;
        assert_eq!(taken(&mut limiter, later, address(u32::MAX), 1), 1);
        assert_eq!(limiter.sources.len(), 1);
    }
}
