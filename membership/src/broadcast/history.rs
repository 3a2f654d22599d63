//! Recent user events, retained for deduplication and for members that missed them.

use std::collections::BTreeSet;

use crate::limits;
use crate::wire::{LamportTime, UserEvent};

/// How a received event relates to the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hearing {
    /// New, and to be delivered.
    New,
    /// New, but it precedes this node's join, so it is only forwarded.
    Before,
    /// A duplicate.
    Known,
    /// Too old to check for duplication.
    Old,
}

/// The newest [`limits::EVENTS_KEPT`] events, and the time from which this node delivers events.
#[derive(Debug)]
pub(crate) struct EventRing {
    kept: BTreeSet<UserEvent>,
    /// Older events are refused.
    floor: LamportTime,
    /// Older events are not delivered.
    first: LamportTime,
    /// Whether `first` is final.
    begun: bool,
    /// Whether this node waits for its seed's clock to set `first`.
    awaits: bool,
}

impl EventRing {
    /// `heard` is the saved clock, or zero for a new node. With `replay`, a new node also delivers events
    /// from before its join.
    pub fn new(heard: LamportTime, replay: bool) -> EventRing {
        let restarted = heard > LamportTime(0);
        EventRing {
            kept: BTreeSet::new(),
            floor: LamportTime(0),
            first: LamportTime(heard.0 + u64::from(restarted)),
            begun: restarted || replay,
            awaits: false,
        }
    }

    /// Waits for the seed's clock, unless the start of delivery is already fixed.
    pub fn await_begin(&mut self) {
        self.awaits = !self.begun;
    }

    pub fn awaits_begin(&self) -> bool {
        self.awaits
    }

    /// Fixes the start of delivery at its current value. A node does so when it acts as a seed.
    pub fn settle(&mut self) {
        self.begun = true;
        self.awaits = false;
    }

    /// Starts delivery after the seed's clock, if this node was waiting for it.
    pub fn begin(&mut self, clock: LamportTime) {
        if self.awaits {
            self.settle();
            self.first = LamportTime(clock.0.saturating_add(1));
        }
    }

    pub fn hear(&mut self, clock: LamportTime, event: &UserEvent) -> Hearing {
        if event.ltime < self.floor || clock.forgot(event.ltime) {
            return Hearing::Old;
        }
        if !self.kept.insert(event.clone()) {
            return Hearing::Known;
        }
        while self.kept.len() > limits::EVENTS_KEPT {
            // Evict all events with the oldest time, so that `floor` alone describes what is forgotten.
            let oldest = self.kept.first().expect("it is full").ltime;
            self.floor = LamportTime(oldest.0 + 1);
            self.kept.retain(|event| event.ltime > oldest);
        }
        if event.ltime < self.first {
            Hearing::Before
        } else {
            Hearing::New
        }
    }

    pub fn newest(&self, most: usize) -> impl Iterator<Item = &UserEvent> {
        self.kept.iter().rev().take(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::EventName;

    fn event(ltime: u64, payload: &'static str) -> UserEvent {
        UserEvent {
            ltime: LamportTime(ltime),
            name: EventName::new("deploy").expect("a name"),
            payload: payload.into(),
            coalesce: false,
        }
    }

    #[test]
    fn duplicates_are_detected() {
        let mut ring = EventRing::new(LamportTime(0), true);
        let clock = LamportTime(3);
        assert_eq!(ring.hear(clock, &event(3, "a")), Hearing::New);
        assert_eq!(ring.hear(clock, &event(3, "b")), Hearing::New);
        assert_eq!(ring.hear(clock, &event(3, "a")), Hearing::Known);
        let later = LamportTime(3 + limits::LAMPORT_WINDOW);
        assert_eq!(ring.hear(later, &event(3, "a")), Hearing::Old);
    }

    #[test]
    fn earlier_events_are_delivered_only_on_replay_or_restart() {
        for (heard, replay, expected) in [
            (0, false, [Hearing::Before, Hearing::Before, Hearing::New]),
            (0, true, [Hearing::New, Hearing::New, Hearing::New]),
            (5, false, [Hearing::Before, Hearing::New, Hearing::New]),
        ] {
            let mut ring = EventRing::new(LamportTime(heard), replay);
            ring.begin(LamportTime(7));
            ring.await_begin();
            ring.begin(LamportTime(8));
            ring.begin(LamportTime(2));
            let clock = LamportTime(9);
            let all = [5, 8, 9].map(|ltime| ring.hear(clock, &event(ltime, "")));
            assert_eq!(all, expected, "{heard} {replay}");
        }
    }

    #[test]
    fn an_evicted_event_is_not_new_again() {
        let mut ring = EventRing::new(LamportTime(0), true);
        let most = limits::EVENTS_KEPT as u64 + 3;
        let clock = LamportTime(most);
        for ltime in 1..=most {
            assert_eq!(ring.hear(clock, &event(ltime, "")), Hearing::New);
        }
        assert_eq!(ring.newest(usize::MAX).count(), limits::EVENTS_KEPT);
        assert_eq!(ring.hear(clock, &event(3, "")), Hearing::Old);
        assert_eq!(ring.hear(clock, &event(4, "")), Hearing::Known);
    }
}
