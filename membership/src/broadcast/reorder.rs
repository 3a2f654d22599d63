//! Delivers user events in Lamport order.
//!
//! Gossip sends the newest events first, and delays some. Each originator increments the latest time that
//! it has seen, so a gap in the times means that an event is still in transit. Later events wait for it, up
//! to a deadline.

use std::collections::BTreeMap;

use shoal_api::Instant;

use crate::limits;
use crate::wire::{LamportTime, UserEvent};

/// Beyond [`limits::EVENTS_WAITING`] events, the earliest is delivered despite a gap.
///
/// Invariant: after [`ReorderBuffer::next`] returns `None`, all buffered events are later than `upto + 1`.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    /// Gaps up to this time do not block delivery.
    upto: LamportTime,
    /// Each event with its delivery deadline.
    waiting: BTreeMap<UserEvent, Instant>,
}

impl ReorderBuffer {
    /// Stops waiting for events up to `upto`.
    pub fn skip(&mut self, upto: LamportTime) {
        self.upto = self.upto.max(upto);
    }

    /// Buffers an event, at most until `until`.
    pub fn insert(&mut self, event: UserEvent, until: Instant) {
        self.waiting.insert(event, until);
    }

    /// The next deliverable event.
    pub fn next(&mut self, now: Instant) -> Option<UserEvent> {
        let first = self.waiting.first_key_value()?.0.ltime;
        let in_turn = first.0 <= self.upto.0.saturating_add(1);
        let full = self.waiting.len() > limits::EVENTS_WAITING;
        // An event that reaches its deadline also releases all earlier ones.
        if !in_turn && !full && self.due().is_none_or(|due| due > now) {
            return None;
        }
        self.skip(first);
        self.waiting.pop_first().map(|(event, _)| event)
    }

    /// The earliest delivery deadline.
    pub fn due(&self) -> Option<Instant> {
        self.waiting.values().copied().min()
    }

    /// The time of the earliest buffered event.
    pub fn first(&self) -> Option<LamportTime> {
        self.waiting.first_key_value().map(|(event, _)| event.ltime)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::EventName;

    const SOON: Instant = Instant::from_nanos(7);

    fn delivered(order: &mut ReorderBuffer, ltimes: &[u64], now: Instant) -> Vec<u64> {
        for ltime in ltimes {
            let event = UserEvent {
                ltime: LamportTime(*ltime),
                name: EventName::new("deploy").expect("a name"),
                payload: "".into(),
                coalesce: false,
            };
            order.insert(event, SOON);
        }
        std::iter::from_fn(|| order.next(now).map(|event| event.ltime.0)).collect()
    }

    #[test]
    fn events_wait_for_earlier_ones_until_their_deadline() {
        let mut order = ReorderBuffer::default();
        let now = Instant::ZERO;
        assert_eq!(delivered(&mut order, &[3, 2, 1], now), [1, 2, 3]);
        assert_eq!(delivered(&mut order, &[6, 5], now), []);
        assert_eq!(
            (order.first(), order.due()),
            (Some(LamportTime(5)), Some(SOON))
        );
        assert_eq!(delivered(&mut order, &[4], now), [4, 5, 6]);
        assert_eq!(delivered(&mut order, &[9, 8], now), []);
        assert_eq!(delivered(&mut order, &[], SOON), [8, 9]);
        assert_eq!(
            delivered(&mut order, &[7], now),
            [7],
            "a late event is still delivered"
        );
        order.skip(LamportTime(20));
        assert_eq!(delivered(&mut order, &[21], now), [21]);
    }

    #[test]
    fn the_buffer_is_bounded() {
        let mut order = ReorderBuffer::default();
        let all: Vec<u64> = (0..=limits::EVENTS_WAITING as u64)
            .map(|n| 2 * n + 5)
            .collect();
        assert_eq!(delivered(&mut order, &all, Instant::ZERO), [5]);
    }
}
