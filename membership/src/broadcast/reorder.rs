//! Events on their way to whoever acts on them, in the order of their logical times.
//!
//! Gossip brings the newest first, and loses some for a while. Each teller counts on from the latest
//! time that it has heard of, so a time without an event means one that is still to come: what is
//! later waits for it, and not for long.

use std::collections::BTreeMap;

use shoal_api::Instant;

use crate::limits;
use crate::wire::{LamportTime, UserEvent};

/// At most [`limits::EVENTS_WAITING`]; beyond it the earliest goes on, whatever is missing before it.
///
/// Invariant: after [`Order::next`] gave nothing, all that waits is later than the time after `upto`.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// Nothing of until then is waited for.
    upto: LamportTime,
    /// With how long each waits at most.
    waiting: BTreeMap<UserEvent, Instant>,
}

impl Order {
    /// Whatever is missing until then does not come, or is not for this node.
    pub fn skip(&mut self, upto: LamportTime) {
        self.upto = self.upto.max(upto);
    }

    /// Takes an event that waits for earlier ones until then at most.
    pub fn take(&mut self, event: UserEvent, until: Instant) {
        self.waiting.insert(event, until);
    }

    /// The next event that need not wait any more.
    pub fn next(&mut self, now: Instant) -> Option<UserEvent> {
        let first = self.waiting.first_key_value()?.0.ltime;
        let in_turn = first.0 <= self.upto.0.saturating_add(1);
        let full = self.waiting.len() > limits::EVENTS_WAITING;
        // Who has waited for long enough takes those before it along.
        if !in_turn && !full && self.due().is_none_or(|due| due > now) {
            return None;
        }
        self.skip(first);
        self.waiting.pop_first().map(|(event, _)| event)
    }

    /// When one of them has waited for long enough.
    pub fn due(&self) -> Option<Instant> {
        self.waiting.values().copied().min()
    }

    /// The earliest time of what waits.
    pub fn first(&self) -> Option<LamportTime> {
        self.waiting.first_key_value().map(|(event, _)| event.ltime)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::EventName;

    const SOON: Instant = Instant::from_nanos(7);

    fn given(order: &mut Order, ltimes: &[u64], now: Instant) -> Vec<u64> {
        for ltime in ltimes {
            let event = UserEvent {
                ltime: LamportTime(*ltime),
                name: EventName::new("deploy").expect("a name"),
                payload: "".into(),
                coalesce: false,
            };
            order.take(event, SOON);
        }
        std::iter::from_fn(|| order.next(now).map(|event| event.ltime.0)).collect()
    }

    #[test]
    fn later_events_wait_for_earlier_ones_and_not_for_ever() {
        let mut order = Order::default();
        let now = Instant::ZERO;
        assert_eq!(given(&mut order, &[3, 2, 1], now), [1, 2, 3]);
        assert_eq!(given(&mut order, &[6, 5], now), []);
        assert_eq!(
            (order.first(), order.due()),
            (Some(LamportTime(5)), Some(SOON))
        );
        assert_eq!(given(&mut order, &[4], now), [4, 5, 6]);
        assert_eq!(given(&mut order, &[9, 8], now), []);
        assert_eq!(given(&mut order, &[], SOON), [8, 9]);
        assert_eq!(
            given(&mut order, &[7], now),
            [7],
            "late is better than never"
        );
        order.skip(LamportTime(20));
        assert_eq!(given(&mut order, &[21], now), [21]);
    }

    #[test]
    fn few_wait() {
        let mut order = Order::default();
        let all: Vec<u64> = (0..=limits::EVENTS_WAITING as u64)
            .map(|n| 2 * n + 5)
            .collect();
        assert_eq!(given(&mut order, &all, Instant::ZERO), [5]);
    }
}
