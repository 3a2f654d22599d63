//! Bounds the time that a connection waits for its client.
//!
//! A connection that makes no progress and waits for no instance is idle, receives headers slowly, or has a client
//! that does not read. One rule covers all three, in both versions of HTTP, without a timer for each request.
//!
//! Buffers hide the progress of a slow reader for minutes. A connection is therefore cut only after its client has
//! had the time to read all that was sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::limits;

/// What the requests of one connection report to its watchdog.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    has_progressed: AtomicBool,
    sent_bytes: AtomicU64,
    waiting: AtomicUsize,
}

impl Activity {
    pub fn progress(&self) {
        self.has_progressed.store(true, Relaxed);
    }

    pub fn sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub fn wait(self: &Arc<Self>) -> Waiting {
        self.waiting.fetch_add(1, Relaxed);
        Waiting(Arc::clone(self))
    }
}

/// Exists while a request waits for its instance.
#[derive(Debug)]
pub(crate) struct Waiting(Arc<Activity>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.progress();
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

/// The state of a connection after a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Active,
    Quiet,
    /// The connection should announce that it closes.
    Expiring,
    Expired,
}

/// The time that a client has left.
#[derive(Debug)]
pub(crate) struct Watchdog {
    idle: Duration,
    /// How long the slowest acceptable client still needs for the bytes that were sent.
    reading: Duration,
}

impl Watchdog {
    pub fn new() -> Watchdog {
        Watchdog {
            idle: limits::INGRESS_FIRST_REQUEST,
            reading: Duration::ZERO,
        }
    }

    /// Accounts for one [`limits::INGRESS_TICK`].
    pub fn tick(&mut self, activity: &Activity) -> Verdict {
        let earned = Duration::from_secs(activity.sent_bytes.swap(0, Relaxed))
            / limits::INGRESS_READ_RATE_BYTES;
        self.reading = limits::INGRESS_READ_LAG
            .min(self.reading.saturating_sub(limits::INGRESS_TICK) + earned);
        if activity.has_progressed.swap(false, Relaxed) || activity.waiting.load(Relaxed) > 0 {
            self.idle = limits::INGRESS_IDLE;
            return Verdict::Active;
        }
        self.idle = self.idle.saturating_sub(limits::INGRESS_TICK);
        match self.idle {
            Duration::ZERO if self.reading.is_zero() => Verdict::Expired,
            limits::INGRESS_TICK => Verdict::Expiring,
            _ => Verdict::Quiet,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waiting_for_the_client_expires() {
        let (activity, mut watchdog) = (Arc::<Activity>::default(), Watchdog::new());
        let mut ticks = || (1..1000).find(|_| watchdog.tick(&activity) == Verdict::Expired);
        assert_eq!(ticks(), Some(10));
        let waiting = activity.wait();
        assert_eq!(ticks(), None);
        drop(waiting);
        assert_eq!(ticks(), Some(76));
        activity.sent(200 * limits::INGRESS_READ_RATE_BYTES as usize);
        assert_eq!(ticks(), Some(201));
        activity.sent(1 << 30);
        assert_eq!(ticks(), Some(901));
    }
}
