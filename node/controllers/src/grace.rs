//! Grace periods on the monotonic clock. A wrong calendar cannot shorten them, and a new leader restarts them.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::Instant;

/// The candidates for a deletion, each with the end of its grace period.
#[derive(Debug)]
pub(crate) struct Grace<K>(BTreeMap<K, Instant>);

impl<K> Default for Grace<K> {
    fn default() -> Grace<K> {
        Grace(BTreeMap::new())
    }
}

impl<K: Ord> Grace<K> {
    /// Replaces the candidates. The period of a new one starts now.
    pub fn observe(&mut self, all: impl IntoIterator<Item = K>, now: Instant, period: Duration) {
        let timed = all.into_iter().map(|key| {
            let end = self.0.get(&key).copied().unwrap_or(now + period);
            (key, end)
        });
        self.0 = timed.collect();
    }

    /// The candidates whose period has ended.
    pub fn expired(&self, now: Instant) -> impl Iterator<Item = &K> {
        self.0.iter().filter(move |it| *it.1 <= now).map(|it| it.0)
    }

    /// The other candidates, with the ends of their periods.
    pub fn running(&self, now: Instant) -> impl Iterator<Item = (&K, &Instant)> {
        self.0.iter().filter(move |it| now < *it.1)
    }
}
