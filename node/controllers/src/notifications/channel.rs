//! The order, the rate limit and the backoff of one channel.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::Instant;

use super::queue::{Key, Queued};
use crate::Deadlines;
use crate::limits::{NOTIFY_AT_ONCE, NOTIFY_PAUSE, NOTIFY_WAIT_MOST};

/// A destination of notifications. It has at most one batch in progress.
#[derive(Clone, Debug)]
pub struct Channel {
    pub(super) name: String,
    events: Option<Vec<&'static str>>,
    per_minute: u32,
    pub(super) pace: Pace,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    is_sending: bool,
    /// Consecutive failures.
    failures: u32,
    /// When the last batch began or, if it failed, when the controller saw that.
    since: Option<Instant>,
    /// The used part of the rate limit, in messages, and when that was computed.
    used: (f64, Instant),
    /// The notification that failed last. Later ones of other objects go first, because it may always fail.
    failed: Option<Key>,
}

impl Channel {
    /// A channel that receives `events`, or all if that is `None`. The ledger records deliveries by `name`.
    pub fn new(name: String, events: Option<Vec<&'static str>>, per_minute: u32) -> Channel {
        Channel {
            name,
            events,
            per_minute,
            pace: Pace::default(),
        }
    }

    /// Whether it should receive a notification, and has not.
    pub(super) fn awaits(&self, row: &Queued) -> bool {
        let events = self.events.as_ref();
        events.is_none_or(|it| it.contains(&row.event.as_str()))
            && !row.delivered.contains(&self.name)
    }

    /// Begins the next batch, or sets the deadline for it. The notifications of one object keep their order.
    pub(super) fn next_batch(
        &mut self,
        ready: &[Queued],
        now: Instant,
        wake: &mut Deadlines,
    ) -> Option<Vec<Key>> {
        let mut open: Vec<_> = ready.iter().filter(|row| self.awaits(row)).collect();
        let (pace, rate) = (&mut self.pace, f64::from(self.per_minute.max(1)));
        if pace.is_sending || open.is_empty() {
            return None;
        }
        if pace.failures > 0 {
            pace.since.get_or_insert(now);
        }
        let used = (pace.used.0 - now.since(pace.used.1).as_secs_f64() * rate / 60.0).max(0.0);
        pace.used = (used, now);
        let refilled = now + Duration::from_secs_f64((used + 1.0 - rate).max(0.0) * 60.0 / rate);
        let backoff = NOTIFY_PAUSE * 2u32.saturating_pow(pace.failures.saturating_sub(1));
        let due = pace.since.map_or(refilled, |at| {
            refilled.max(at + backoff.min(NOTIFY_WAIT_MOST))
        });
        if now < due {
            wake.at(due);
            return None;
        }
        let before = open.iter().filter(|row| Some(row.key) <= pace.failed);
        let held: BTreeSet<&str> = before.map(|row| row.object.as_str()).collect();
        open.sort_by_key(|row| held.contains(row.object.as_str()));
        open.truncate(((rate - used) as usize).clamp(1, NOTIFY_AT_ONCE));
        (pace.is_sending, pace.since) = (true, Some(now));
        Some(open.into_iter().map(|row| row.key).collect())
    }

    /// Ends the batch.
    pub(super) fn finish(&mut self, delivered: usize, failed: Option<Key>) {
        let pace = &mut self.pace;
        pace.is_sending = false;
        pace.used.0 += (delivered + usize::from(failed.is_some())) as f64;
        if delivered > 0 {
            pace.failures = 0;
        }
        if failed.is_some() {
            (pace.failed, pace.since) = (failed, None);
            pace.failures = pace.failures.saturating_add(1);
        }
    }
}
