//! Partial updates: an update that is limited to a range of indexes.
//!
//! Its deployment succeeds when those indexes are updated. The service then keeps two definitions until a later
//! change finishes the update or replaces it.

use shoal_api::{ServiceId, ServiceSpec, Timestamp};
use shoal_ledger::Proto;

use crate::services::{Fate, Indexes, Pace, ServiceRow, Services};

/// An inclusive range of indexes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Span {
    #[prost(uint32, tag = "1")]
    first: u32,
    #[prost(uint32, tag = "2")]
    last: u32,
}

const ALL: Span = Span {
    first: 0,
    last: u32::MAX,
};

/// The indexes that run a definition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RangeRow {
    /// The `configured` time of that definition, in nanoseconds.
    #[prost(int64, tag = "1")]
    configured: i64,
    /// Sorted and disjoint.
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
    /// The value of `spans` before the last change, which a rollback restores.
    #[prost(message, repeated, tag = "3")]
    previous: Vec<Span>,
}

impl RangeRow {
    pub(crate) fn contains(&self, index: u32) -> bool {
        let at = self.spans.partition_point(|span| span.last < index);
        self.spans.get(at).is_some_and(|span| span.first <= index)
    }
}

/// Which indexes a change applies to.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    All,
    /// Inclusive ranges.
    Only(Vec<(u32, u32)>),
}

fn merged(spans: impl IntoIterator<Item = Span>) -> Vec<Span> {
    let valid = spans.into_iter().filter(|span| span.first <= span.last);
    let mut spans: Vec<Span> = valid.collect();
    spans.sort_by_key(|span| span.first);
    spans.dedup_by(|next, kept| {
        let touches = next.first <= kept.last.saturating_add(1);
        if touches {
            kept.last = kept.last.max(next.last);
        }
        touches
    });
    spans
}

impl Indexes {
    pub(crate) fn range_of(&self, row: &ServiceRow) -> Option<&RangeRow> {
        row.goal.former.as_ref()?;
        let Proto(range) = self.ranges.get(&row.number)?;
        (range.configured == row.goal.configured.as_nanos()).then_some(range)
    }

    /// Whether an instance of the definition with that `configured` time may be pending.
    pub(crate) fn wants(&self, row: &ServiceRow, configured: Timestamp) -> bool {
        let former = row.goal.former.as_ref();
        let is_former = former.is_some_and(|former| former.configured == configured);
        row.goal.wants(configured) || (is_former && self.range_of(row).is_some())
    }
}

impl Services {
    /// The indexes that run the newest definition, as inclusive ranges, while a service is partially updated.
    pub fn update_range(&self, service: u64) -> Option<Vec<(u32, u32)>> {
        let range = self.indexes.range_of(self.numbered(service)?)?;
        let spans = range.spans.iter().map(|span| (span.first, span.last));
        (range.spans != [ALL]).then(|| spans.collect())
    }

    /// Records which indexes a new change applies to. `before` is the definition that it replaced.
    pub(crate) fn limit_update(
        &mut self,
        (id, before): (&ServiceId, Option<&ServiceSpec>),
        scope: &Scope,
        is_rollback: bool,
    ) {
        let Some((row, before)) = self.service(id).zip(before) else {
            return;
        };
        let configured = row.configured.as_nanos();
        let stored = self.indexes.ranges.get(&row.number).map(|range| &range.0);
        let stored = stored.filter(|range| range.configured == configured);
        let current = stored.map(|range| range.spans.clone());
        let (spans, previous) = match (scope, current) {
            (Scope::All, None) => return,
            (Scope::All, Some(current)) if is_rollback => {
                let previous = stored.map(|range| range.previous.clone());
                (previous.unwrap_or_default(), current)
            }
            (Scope::All, Some(current)) if before.instances != row.spec.instances => {
                (current.clone(), current)
            }
            (Scope::All, Some(current)) => (vec![ALL], current),
            (Scope::Only(ranges), current) => {
                let current = current.filter(|spans| *spans != [ALL]).into_iter();
                let previous = merged(current.flatten().chain(self.updated_indexes(row)));
                let asked = ranges.iter().map(|&(first, last)| Span { first, last });
                (merged(asked.chain(previous.clone())), previous)
            }
        };
        debug_assert!(spans.is_sorted_by(|a, b| a.last < b.first));
        let range = RangeRow {
            configured,
            spans,
            previous,
        };
        self.indexes.ranges.insert(row.number, Proto(range));
    }

    /// The indexes whose instances already run a service's newest definition.
    fn updated_indexes(&self, row: &ServiceRow) -> impl Iterator<Item = Span> {
        let all = self.instances.identified(row.number);
        all.filter_map(|(_, instance, identity)| {
            let stays = instance.placed()?.fate == Fate::Stays;
            let (first, last) = (identity?.index, identity?.index);
            (stays && instance.configured == row.configured).then_some(Span { first, last })
        })
    }

    /// Completes the update of a service. The former definition is dropped unless some indexes keep it.
    pub(crate) fn finish_update(&mut self, id: &ServiceId) {
        let Some(row) = self.service(id) else {
            return;
        };
        let (service, range) = (row.number, self.indexes.range_of(row));
        let is_outside = |index| range.is_some_and(|range| !range.contains(index));
        let is_partial = self.indexes.active(service).any(is_outside);
        if !is_partial {
            self.indexes.ranges.remove(&service);
        }
        self.definitions.update(id, |row| {
            row.goal.pace = Pace::Goes;
            if !is_partial {
                row.goal.former = None;
            }
        });
    }
}
