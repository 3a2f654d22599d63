//! A rate limit, as a virtual clock that each admitted request advances.

use std::time::Duration;

use shoal_api::Instant;

const BURST: Duration = Duration::from_secs(1);

/// Admits a burst of one second, and then the rate. A request is never too large for an idle limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    paid_until: Instant,
}

impl Rate {
    /// Whether the next request would be admitted.
    pub fn is_open(&self, now: Instant) -> bool {
        self.paid_until < now + BURST
    }

    /// Whether a request of this cost is admitted.
    pub fn admit(&mut self, now: Instant, cost: usize, per_second: u32) -> bool {
        let is_admitted = self.is_open(now);
        if is_admitted {
            let cost = u32::try_from(cost).unwrap_or(u32::MAX);
            self.paid_until = self.paid_until.max(now) + BURST * cost / per_second.max(1);
        }
        is_admitted
    }
}
