//! The order, the rate limit and the backoff of one channel.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{Instant, Timestamp};
use shoal_ledger::records::{Records, Transaction};

use super::queue::{Key, Queued};
use super::{ChannelRecord, FailureRecord, Sent};
use crate::Deadlines;
use crate::limits::{
    NOTIFY_AT_ONCE, NOTIFY_ERROR_CHARS, NOTIFY_FAILURES, NOTIFY_PAUSE, NOTIFY_WAIT_MOST,
};

/// A destination of notifications or heartbeats. It has at most one batch or heartbeat in progress.
#[derive(Debug)]
pub(super) struct Channel {
    pub record: ChannelRecord,
    pace: Pace,
    /// The result of the latest attempt, until the ledger reflects it.
    unrecorded: Option<Result<(), String>>,
}

#[derive(Debug, Default)]
struct Pace {
    is_sending: bool,
    /// Consecutive failures.
    failures: u32,
    /// When the last attempt began or, if it failed, when the controller saw that.
    since: Option<Instant>,
    /// The used part of the rate limit, in messages, and when that was computed.
    used: (f64, Instant),
    /// The notification that failed last. Later ones of other objects go first, because it may always fail.
    failed: Option<Key>,
}

impl Pace {
    fn backoff(&self) -> Duration {
        let doubled = NOTIFY_PAUSE * 2u32.saturating_pow(self.failures.saturating_sub(1));
        doubled.min(NOTIFY_WAIT_MOST)
    }
}

impl Channel {
    pub fn new(record: ChannelRecord) -> Channel {
        Channel {
            record,
            pace: Pace::default(),
            unrecorded: None,
        }
    }

    /// Begins the next heartbeat, or sets the deadline for it.
    pub fn begins_heartbeat(&mut self, now: Instant, wake: &mut Deadlines) -> bool {
        let pace = &mut self.pace;
        let Some(seconds) = self.record.every_seconds.filter(|_| !pace.is_sending) else {
            return false;
        };
        let mut pause = Duration::from_secs(seconds.into());
        if pace.failures > 0 {
            pace.since.get_or_insert(now);
            pause = pause.min(pace.backoff());
        }
        if let Some(due) = pace.since.map(|at| at + pause).filter(|due| now < *due) {
            wake.at(due);
            return false;
        }
        (pace.is_sending, pace.since) = (true, Some(now));
        true
    }

    /// Begins the next batch, or sets the deadline for it. The notifications of one object keep their order.
    pub fn next_batch(
        &mut self,
        ready: &[Queued],
        now: Instant,
        wake: &mut Deadlines,
    ) -> Option<Vec<Key>> {
        let mut open: Vec<_> = ready.iter().filter(|row| self.record.awaits(row)).collect();
        let (pace, rate) = (&mut self.pace, f64::from(self.record.per_minute.max(1)));
        if pace.is_sending || open.is_empty() {
            return None;
        }
        if pace.failures > 0 {
            pace.since.get_or_insert(now);
        }
        let used = (pace.used.0 - now.since(pace.used.1).as_secs_f64() * rate / 60.0).max(0.0);
        pace.used = (used, now);
        let refilled = now + Duration::from_secs_f64((used + 1.0 - rate).max(0.0) * 60.0 / rate);
        let due = pace
            .since
            .map_or(refilled, |at| refilled.max(at + pace.backoff()));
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

    /// Ends the batch or the heartbeat.
    pub fn finish(&mut self, sent: &Sent) {
        let pace = &mut self.pace;
        pace.is_sending = false;
        pace.used.0 += (sent.delivered.len() + usize::from(sent.failed.is_some())) as f64;
        let has_beaten = self.record.every_seconds.is_some() && sent.error.is_none();
        if has_beaten || !sent.delivered.is_empty() {
            (pace.failures, self.unrecorded) = (0, Some(Ok(())));
        }
        if let Some(error) = &sent.error {
            (pace.failed, pace.since) = (sent.failed, None);
            pace.failures = pace.failures.saturating_add(1);
            if pace.failures >= NOTIFY_FAILURES {
                self.unrecorded = Some(Err(error.chars().take(NOTIFY_ERROR_CHARS).collect()));
            }
        }
    }

    /// Writes whether the channel keeps failing, if the ledger says otherwise.
    pub fn record_failure(&mut self, records: &Records, now: Timestamp, writes: &mut Transaction) {
        let Some(result) = &self.unrecorded else {
            return;
        };
        let known = records.get::<FailureRecord>(&self.record.name);
        let wanted = result.as_ref().err().map(|error| FailureRecord {
            since: known.as_ref().map_or(now.as_nanos(), |it| it.since),
            error: error.clone(),
            is_heartbeat: self.record.every_seconds.is_some(),
        });
        match wanted {
            wanted if wanted == known => self.unrecorded = None,
            Some(wanted) => writes.put(&self.record.name, &wanted),
            None => writes.delete::<FailureRecord>(&self.record.name),
        }
    }
}
