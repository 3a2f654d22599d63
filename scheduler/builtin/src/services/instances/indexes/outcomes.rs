//! What happened to each index: whether it has finished, and its failures under `restart.per_index`.
//!
//! A service that [tracks finished indexes](ServiceSpec::tracks_finished) keeps its declared count in its definition,
//! and only its goal shrinks. An index in backoff, or at its restart limit, stays active and gets no pending instance.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Instant, ServiceId, ServiceSpec, Timestamp};
use shoal_ledger::Proto;

use crate::limits::INDEXES_NAMED;
use crate::services::{
    Action, ActionKind, Delay, Due, Indexes, Moment, ServiceChange, ServiceRow, Services, Tries,
};

/// A finished index, or the [`Delay`] of an active one. Times are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct OutcomeRow {
    #[prost(bool, tag = "1")]
    pub(crate) is_finished: bool,
    /// The configuration that failed.
    #[prost(int64, tag = "2")]
    configured: i64,
    #[prost(uint64, tag = "3")]
    wait: u64,
    #[prost(uint64, tag = "4")]
    until: u64,
    #[prost(uint64, tag = "5")]
    first_failure: u64,
    #[prost(uint32, tag = "6")]
    failures: u32,
}

impl OutcomeRow {
    fn delay(self, configured: Timestamp) -> Option<Delay> {
        (!self.is_finished && self.configured == configured.as_nanos()).then_some(Delay {
            wait: Duration::from_nanos(self.wait),
            until: Instant::from_nanos(self.until),
            tries: Tries {
                since: Instant::from_nanos(self.first_failure),
                count: self.failures,
            },
        })
    }
}

/// Whether finished indexes stay finished when the service is applied or scaled.
fn keeps_finished(spec: &ServiceSpec) -> bool {
    let rules = spec.supervision();
    spec.tracks_finished() && rules.stays_finished && !rules.starts_on_apply
}

impl Indexes {
    fn outcomes(&self, service: u64) -> impl Iterator<Item = (u32, OutcomeRow)> {
        let rows = self.outcomes.range((service, 0)..=(service, u32::MAX));
        rows.map(|((_, index), row)| (*index, row.0))
    }

    /// The indexes that have finished the service's goal, including those that a scale-down has removed since.
    pub fn finished(&self, service: u64) -> impl Iterator<Item = u32> {
        self.outcomes(service)
            .filter(|(_, it)| it.is_finished)
            .map(|(index, _)| index)
    }

    /// How many instances of the newest definition have not finished.
    pub fn unfinished(&self, row: &ServiceRow) -> u32 {
        let is_counted =
            |index: &u32| *index < row.spec.instances && row.configured == row.goal.configured;
        row.spec.instances - self.finished(row.number).filter(is_counted).count() as u32
    }

    /// The declared count that needs no scaling.
    pub(crate) fn covered(&self, row: &ServiceRow) -> u32 {
        match keeps_finished(&row.spec) {
            true => row.goal.instances + row.spec.instances - self.unfinished(row),
            false => row.goal.instances,
        }
    }

    /// The indexes whose instances of that configuration have failed.
    pub fn delays(
        &self,
        service: u64,
        configured: Timestamp,
    ) -> impl Iterator<Item = (u32, Delay)> {
        self.outcomes(service)
            .filter_map(move |(index, it)| Some((index, it.delay(configured)?)))
    }

    /// Whether an index is in backoff or at its restart limit.
    pub(crate) fn has_delayed(&self, row: &ServiceRow, now: Instant) -> bool {
        self.delays(row.number, row.goal.configured)
            .any(|(_, it)| it.until > now)
    }

    /// When the backoff of the service ends, or else the next backoff of an index.
    pub fn backoff_end(&self, row: &ServiceRow, now: Instant) -> Instant {
        let all = self
            .delays(row.number, row.goal.configured)
            .map(|(_, it)| it.until);
        let next = all.filter(|it| *it > now && *it != Instant::NEVER).min();
        next.unwrap_or(Instant::ZERO).max(row.delay.until)
    }

    /// The indexes that have reached the restart limit, in ascending order.
    fn exhausted(&self, row: &ServiceRow) -> Vec<u32> {
        let all = self.delays(row.number, row.goal.configured);
        all.filter(|(_, it)| it.is_for_ever())
            .map(|(index, _)| index)
            .collect()
    }

    /// Names the indexes that have reached the restart limit, if there are any.
    pub fn exhaustion(&self, row: &ServiceRow) -> Option<String> {
        let all = self.exhausted(row);
        let named = Vec::from_iter(all.iter().take(INDEXES_NAMED).map(u32::to_string)).join(", ");
        let subject = match all.len() {
            0 => return None,
            1 => format!("index {named}"),
            2..=INDEXES_NAMED => format!("indexes {named}"),
            count => format!("indexes {named} and {} more", count - INDEXES_NAMED),
        };
        Some(format!("{subject} reached the restart limit"))
    }

    /// As [`ServiceRow::awaits_retry`], for the service or any of its indexes.
    pub fn awaits_retry(&self, row: &ServiceRow) -> bool {
        row.awaits_retry()
            || (row.spec.supervision().stays_finished && !self.exhausted(row).is_empty())
    }

    pub(crate) fn delay(&self, key: (u64, u32), configured: Timestamp) -> Delay {
        let row = self.outcomes.get(&key);
        row.and_then(|it| it.0.delay(configured))
            .unwrap_or_default()
    }

    pub(crate) fn set_delay(&mut self, key: (u64, u32), configured: Timestamp, delay: Delay) {
        let is_finished = self.outcomes.get(&key).is_some_and(|it| it.0.is_finished);
        if self.active.contains(&key) && !is_finished {
            let row = OutcomeRow {
                is_finished,
                configured: configured.as_nanos(),
                wait: (Instant::ZERO + delay.wait).as_nanos(),
                until: delay.until.as_nanos(),
                first_failure: delay.tries.since.as_nanos(),
                failures: delay.tries.count,
            };
            self.outcomes.insert(key, Proto(row));
        }
    }

    fn clear_finished(&mut self, service: u64) {
        for index in Vec::from_iter(self.finished(service)) {
            self.outcomes.remove(&(service, index));
        }
    }

    fn mark_finished(&mut self, key: (u64, u32)) {
        let row = OutcomeRow {
            is_finished: true,
            ..OutcomeRow::default()
        };
        self.outcomes.insert(key, Proto(row));
    }
}

impl Services {
    /// Whether exhausted indexes pause the deployment. An update pauses at once, to keep its old instances. Any other
    /// deployment first waits for the other indexes.
    pub(crate) fn is_stalled(&self, row: &ServiceRow) -> bool {
        let (goal, exhausted) = (&row.goal, self.indexes.exhausted(row).len() as u32);
        exhausted > 0
            && match goal.spec.supervision().is_oneshot {
                true => exhausted >= goal.instances,
                false => {
                    goal.former.is_some()
                        || exhausted + self.serving_newest(row.number) >= goal.instances
                }
            }
    }

    /// Forgets the failures of all indexes, and schedules a reconciliation that starts them.
    pub(crate) fn clear_index_delays(&mut self, service: u64, now: Instant) {
        let failed = self
            .indexes
            .outcomes(service)
            .filter(|(_, it)| !it.is_finished);
        for (index, _) in Vec::from_iter(failed) {
            self.indexes.outcomes.remove(&(service, index));
            self.timers.set(now, Due::Service(service));
        }
    }

    /// Takes a finished index off the goal. A second instance of that index does not count again.
    pub(crate) fn finish_index(&mut self, id: &ServiceId, key: (u64, u32), now: Moment) {
        if self.indexes.active.contains(&key) {
            let index = BTreeSet::from([key.1]);
            self.indexes.release(key.0, &index);
            self.volumes.mark_released(key.0, &index, now.wall);
            self.indexes.mark_finished(key);
            self.definitions.update(id, |row| {
                row.goal.instances = row.goal.instances.saturating_sub(1)
            });
        }
    }

    /// Drops the outcomes that an action supersedes. Call it before the goal changes.
    pub(crate) fn reset_outcomes(&mut self, action: &Action, now: Instant) {
        let Some(row) = self.numbered(action.number) else {
            return;
        };
        let is_new = row.configured != row.goal.configured;
        if is_new || !keeps_finished(&row.spec) {
            self.indexes.clear_finished(action.number);
        }
        if is_new || action.kind == ActionKind::Restart {
            self.clear_index_delays(action.number, now);
        } else if self.indexes.outcomes(action.number).next().is_some() {
            // If only exhausted indexes are left, no status update would pause the deployment.
            self.timers.set(now, Due::Service(action.number));
        }
    }

    /// Converts the progress of a service whose index settings change while its instances stay.
    pub(crate) fn convert_outcomes(&mut self, change: &ServiceChange, now: Instant) {
        let (id, rules) = (&change.service, |it: &ServiceSpec| {
            (
                it.has_dense_indexes(),
                it.restarts_per_index(),
                it.tracks_finished(),
            )
        });
        let both = self.service(id).zip(change.wanted.spec());
        let Some((row, new)) = both
            .filter(|(row, new)| row.spec.config == new.config && rules(&row.spec) != rules(new))
        else {
            return;
        };
        let (service, mut spec) = (row.number, ServiceSpec::clone(&row.spec));
        match (spec.tracks_finished(), new.tracks_finished()) {
            (false, true) if row.configured == row.goal.configured => {
                let finished = self.finished(id);
                let inactive =
                    (0..=u32::MAX).filter(|it| !self.indexes.active.contains(&(service, *it)));
                for index in Vec::from_iter(inactive.take(finished as usize)) {
                    self.indexes.mark_finished((service, index));
                }
                spec = ServiceSpec {
                    instances: spec.instances + finished,
                    ..new.clone()
                };
            }
            (true, false) => {
                spec.instances = self.indexes.unfinished(row);
                self.indexes.clear_finished(service);
            }
            _ => {}
        }
        self.definitions.update(id, |row| row.spec = Arc::new(spec));
        if !new.restarts_per_index() {
            self.clear_index_delays(service, now);
        }
        self.timers.set(now, Due::Service(service));
    }
}

#[cfg(test)]
mod tests;
