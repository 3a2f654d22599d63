//! Holds entries until they are written, and aggregates floods of refusals.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use shoal_host::telemetry::metrics::{catalogue, counter};

use crate::audit::entry::{Entry, Event, Outcome};
use crate::audit::limits;

/// A principal and an address. Both are absent for the callers beyond [`limits::CALLERS`].
type Caller = (Option<String>, Option<IpAddr>);

/// The entries that wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    changes: Vec<Entry>,
    refusals: Vec<Entry>,
    /// Entries that found no room since the last batch.
    dropped: u64,
    /// When the counts below start again.
    window_end: Option<Instant>,
    /// The refusals of each caller in this window. Anonymous callers cannot take the places of the others.
    anonymous: BTreeMap<Caller, u32>,
    authenticated: BTreeMap<Caller, u32>,
    aggregates: BTreeMap<(Caller, Outcome), Entry>,
}

impl Queue {
    pub fn push(&mut self, now: Instant, mut entry: Entry) {
        if entry.is_change() {
            return self.append(entry);
        }
        self.advance(now);
        self.window_end.get_or_insert(now + limits::WINDOW);
        let (counts, budget) = match entry.principal {
            Some(_) => (&mut self.authenticated, limits::AUTHENTICATED_REFUSALS),
            None => (&mut self.anonymous, limits::ANONYMOUS_REFUSALS),
        };
        let mut caller = (entry.principal.clone(), entry.source);
        if counts.len() < limits::CALLERS || counts.contains_key(&caller) {
            let count = counts.entry(caller.clone()).or_default();
            *count = count.saturating_add(1);
            if *count <= budget {
                return self.append(entry);
            }
        } else {
            caller = (None, None);
            (entry.principal, entry.source) = (None, None);
        }
        counter(&catalogue::AUDIT_AGGREGATED, &[]).increment(1);
        let aggregate = self.aggregates.entry((caller, entry.result));
        aggregate
            .and_modify(|sum| merge(sum, &entry))
            .or_insert(entry);
    }

    fn append(&mut self, entry: Entry) {
        let list = match entry.is_change() {
            true => &mut self.changes,
            false => &mut self.refusals,
        };
        if list.len() < limits::QUEUED {
            return list.push(entry);
        }
        counter(&catalogue::AUDIT_DROPPED, &[]).increment(1);
        self.dropped += u64::from(entry.is_change());
    }

    /// Notes changes that could not be written, so that the log reports the gap.
    pub fn note_dropped(&mut self, count: u64) {
        self.dropped += count;
    }

    /// Ends the window if its time has come.
    pub fn advance(&mut self, now: Instant) {
        if self.window_end.take_if(|end| *end <= now).is_some() {
            self.anonymous.clear();
            self.authenticated.clear();
            self.release_aggregates();
        }
    }

    /// Queues the aggregates, which otherwise wait for the end of the window.
    pub fn release_aggregates(&mut self) {
        for entry in std::mem::take(&mut self.aggregates).into_values() {
            self.append(entry);
        }
    }

    /// When [`Queue::advance`] has work.
    pub fn deadline(&self) -> Option<Instant> {
        self.window_end.filter(|_| !self.aggregates.is_empty())
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.refusals.is_empty()
    }

    /// Removes the queued changes and refusals.
    pub fn take(&mut self) -> [Vec<Entry>; 2] {
        if self.dropped > 0 {
            let gap = Event::new("audit.dropped", Outcome::Unknown);
            let mut gap = gap
                .detail("changes were not recorded: the disk was slow or full")
                .0;
            gap.count = std::mem::take(&mut self.dropped);
            self.changes.push(gap);
        }
        [&mut self.changes, &mut self.refusals].map(std::mem::take)
    }
}

/// Adds an entry to an aggregate, which keeps only what all its entries have in common.
fn merge(sum: &mut Entry, entry: &Entry) {
    sum.count += entry.count;
    sum.time = entry.time;
    sum.status = sum.status.filter(|_| sum.status == entry.status);
    for (own, other) in [
        (&mut sum.action, &entry.action),
        (&mut sum.object, &entry.object),
        (&mut sum.detail, &entry.detail),
    ] {
        if own != other {
            "*".clone_into(own);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn refusal(action: &str, address: u32) -> Event {
        Event::new(action, Outcome::Refused).source(Ipv4Addr::from_bits(address).into())
    }

    #[test]
    fn a_flood_from_one_address_becomes_one_entry_at_the_end_of_the_window() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        for number in 0..5000 {
            queue.push(now, refusal(&format!("GET /{number}"), 1).object("same").0);
        }
        let own = limits::ANONYMOUS_REFUSALS;
        assert_eq!(queue.take()[1].len(), own as usize);
        queue.advance(queue.deadline().unwrap());
        let [_, sums] = queue.take();
        let sums: Vec<_> = sums
            .iter()
            .map(|sum| (sum.count, &*sum.action, &*sum.object))
            .collect();
        assert_eq!(sums, [(5000 - u64::from(own), "*", "same")]);
        assert_eq!(queue.deadline(), None);
    }

    #[test]
    fn a_flood_from_many_addresses_hides_no_principal_and_no_change() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        (0..20_000).for_each(|address| queue.push(now, refusal("GET /state", address).0));
        queue.push(now, refusal("DELETE /v2/apps/web", 7).principal("ann").0);
        queue.push(now, Event::new("PUT /v2/apps/web", Outcome::Ok).0);
        queue.release_aggregates();
        let [changes, refusals] = queue.take();
        assert_eq!((changes.len(), refusals.len()), (1, limits::CALLERS + 2));
        assert_eq!(
            refusals.iter().map(|entry| entry.count).sum::<u64>(),
            20_001
        );
        assert!(
            refusals
                .iter()
                .any(|entry| entry.principal.as_deref() == Some("ann"))
        );
    }

    #[test]
    fn changes_that_find_no_room_are_reported() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        for _ in 0..limits::QUEUED + 3 {
            queue.push(now, Event::new("POST /v2/apps", Outcome::Ok).0);
        }
        let gap = queue.take()[0].pop().unwrap();
        assert_eq!((&*gap.action, gap.count), ("audit.dropped", 3));
    }
}
