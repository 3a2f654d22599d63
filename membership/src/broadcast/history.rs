//! Recent user events, retained for deduplication and for members that missed them.

use std::collections::BTreeSet;

use crate::limits;
use crate::wire::{LamportTime, UserEvent};

/// How a received event relates to the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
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
pub(crate) struct History {
    kept: BTreeSet<UserEvent>,
    /// Older events are refused.
    floor: LamportTime,
    /// Older events are not delivered.
    first: LamportTime,
    /// Whether `first` is final.
    start_fixed: bool,
    /// Whether this node waits for its seed's clock to set `first`.
    awaits_start: bool,
}

impl History {
    /// `saved` is the saved clock, or zero for a new node. With `replay`, a new node also delivers events
    /// from before its join.
    pub fn new(saved: LamportTime, replay: bool) -> History {
        let restarted = saved > LamportTime(0);
        History {
            kept: BTreeSet::new(),
            floor: LamportTime(0),
            first: LamportTime(saved.0 + u64::from(restarted)),
            start_fixed: restarted || replay,
            awaits_start: false,
        }
    }

    /// Waits for the seed's clock, unless the start of delivery is already fixed.
    pub fn await_start(&mut self) {
        self.awaits_start = !self.start_fixed;
    }

    pub fn awaits_start(&self) -> bool {
        self.awaits_start
    }

    /// Fixes the start of delivery at its current value. A node does so when it acts as a seed.
    pub fn fix_start(&mut self) {
        self.start_fixed = true;
        self.awaits_start = false;
    }

    /// Starts delivery after the seed's clock, if this node was waiting for it.
    pub fn start_after(&mut self, clock: LamportTime) {
        if self.awaits_start {
            self.fix_start();
            self.first = LamportTime(clock.0.saturating_add(1));
        }
    }

    pub fn record(&mut self, clock: LamportTime, event: &UserEvent) -> Outcome {
        if event.ltime < self.floor || clock.is_expired(event.ltime) {
            return Outcome::Old;
        }
        if !self.kept.insert(event.clone()) {
            return Outcome::Known;
        }
        while self.kept.len() > limits::EVENTS_KEPT {
            // Evict all events with the oldest time, so that `floor` alone describes what is forgotten.
            let oldest = self.kept.first().expect("it is full").ltime;
            self.floor = LamportTime(oldest.0 + 1);
            self.kept.retain(|event| event.ltime > oldest);
        }
        if event.ltime < self.first {
            Outcome::Before
        } else {
            Outcome::New
        }
    }

    pub fn newest(&self, max: usize) -> impl Iterator<Item = &UserEvent> {
        self.kept.iter().rev().take(max)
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
        let mut history = History::new(LamportTime(0), true);
        let clock = LamportTime(3);
        assert_eq!(history.record(clock, &event(3, "a")), Outcome::New);
        assert_eq!(history.record(clock, &event(3, "b")), Outcome::New);
        assert_eq!(history.record(clock, &event(3, "a")), Outcome::Known);
        let later = LamportTime(3 + limits::LAMPORT_WINDOW);
        assert_eq!(history.record(later, &event(3, "a")), Outcome::Old);
    }

    #[test]
    fn earlier_events_are_delivered_only_on_replay_or_restart() {
        for (saved, replay, expected) in [
            (0, false, [Outcome::Before, Outcome::Before, Outcome::New]),
            (0, true, [Outcome::New, Outcome::New, Outcome::New]),
            (5, false, [Outcome::Before, Outcome::New, Outcome::New]),
        ] {
            let mut history = History::new(LamportTime(saved), replay);
            history.start_after(LamportTime(7));
            history.await_start();
            history.start_after(LamportTime(8));
            history.start_after(LamportTime(2));
            let clock = LamportTime(9);
            let all = [5, 8, 9].map(|ltime| history.record(clock, &event(ltime, "")));
            assert_eq!(all, expected, "{saved} {replay}");
        }
    }

    #[test]
    fn an_evicted_event_is_not_new_again() {
        let mut history = History::new(LamportTime(0), true);
        let max = limits::EVENTS_KEPT as u64 + 3;
        let clock = LamportTime(max);
        for ltime in 1..=max {
            assert_eq!(history.record(clock, &event(ltime, "")), Outcome::New);
        }
        assert_eq!(history.newest(usize::MAX).count(), limits::EVENTS_KEPT);
        assert_eq!(history.record(clock, &event(3, "")), Outcome::Old);
        assert_eq!(history.record(clock, &event(4, "")), Outcome::Known);
    }
}
