//! Keeps an agent's downloads within its share of the site's bandwidth.

use std::time::{Duration, Instant};

/// The agents that download at the same time have equal shares.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The neighbours that use the uplink.
    pub rivals: u64,
    /// The received bytes that exceed the rate limit so far.
    pub debt: u64,
    paid: Option<Instant>,
}

impl Pace {
    /// This agent's bytes per second, if the site has a limit.
    pub fn rate(&self, bandwidth: u64) -> Option<u64> {
        (bandwidth > 0).then(|| (bandwidth / (self.rivals + 1)).max(1))
    }

    /// The time until the next request may start. Idle time earns no credit.
    pub fn delay(&mut self, now: Instant, bandwidth: u64) -> Duration {
        let passed = now - self.paid.replace(now).unwrap_or(now);
        let Some(rate) = self.rate(bandwidth) else {
            self.debt = 0;
            return Duration::ZERO;
        };
        self.debt = self
            .debt
            .saturating_sub((passed.as_secs_f64() * rate as f64).ceil() as u64);
        Duration::from_secs_f64(self.debt as f64 / rate as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_follows_the_share_and_the_limit() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(pace.delay(at(0), 100).is_zero() && pace.delay(at(60), 100).is_zero());
        pace.debt += 500;
        assert_eq!(pace.delay(at(61), 100).as_secs(), 4);
        pace.rivals = 1;
        assert_eq!(pace.delay(at(61), 100).as_secs(), 8);
        assert!(pace.delay(at(61), 0).is_zero());
    }
}
