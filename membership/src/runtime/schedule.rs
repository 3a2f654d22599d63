//! The machine's timers, ordered by deadline and then by insertion.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::Instant;

use crate::wire::Identity;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// One of `foca`'s timers.
    Swim(foca::Timer<Identity>),
    /// Send a round of hellos to the seeds.
    Join,
    /// Run a gossip round.
    Gossip,
    /// Try to reach a failed member.
    Reconnect,
    /// Ask witnesses about an unanswered probe.
    ThirdStage,
    /// Expire suspicions, or request confirmations.
    Suspicion,
    /// Call unverified members.
    BulkProbe,
    /// Continue a check or an indirect ping for another member.
    Witness,
    /// Start a state sync.
    Sync,
    /// Deliver buffered events, end queries and retransmit replies.
    Broadcast,
    /// Retry metadata fetches. It only causes a step, at whose end they are sent.
    Pull,
    /// Remove departed members whose retention has expired.
    Reap,
    /// The intent to leave has been gossiped for long enough.
    Leave,
    /// The leave itself has been gossiped for long enough.
    Ended,
}

/// Bounded by its users: a timer that fires sets itself again at most once, and `foca` has only a few.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    timers: BTreeMap<(Instant, u64), Timer>,
    set: u64,
}

impl Schedule {
    pub fn set(&mut self, at: Instant, timer: Timer) {
        self.set += 1;
        self.timers.insert((at, self.set), timer);
    }

    fn find(&self, timer: &Timer) -> Option<(Instant, u64)> {
        let found = self.timers.iter().find(|(_, other)| *other == timer);
        found.map(|(key, _)| *key)
    }

    /// Makes a timer fire no later than `at`, setting it if necessary.
    pub fn hasten(&mut self, at: Instant, timer: Timer) {
        if self.find(&timer).is_none_or(|(due, _)| due > at) {
            self.replace(at, timer);
        }
    }

    /// Like [`Schedule::hasten`], but does nothing if the timer is not set.
    pub fn advance(&mut self, at: Instant, timer: Timer) {
        if self.find(&timer).is_some_and(|(due, _)| due > at) {
            self.replace(at, timer);
        }
    }

    /// Sets a timer unless it is already set.
    pub fn ensure(&mut self, at: Instant, timer: Timer) {
        if self.find(&timer).is_none() {
            self.set(at, timer);
        }
    }

    /// Sets a timer, cancelling its previous deadline.
    pub fn replace(&mut self, at: Instant, timer: Timer) {
        if let Some(key) = self.find(&timer) {
            self.timers.remove(&key);
        }
        self.set(at, timer);
    }

    pub fn next(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    /// The next timer that is due.
    pub fn take_due(&mut self, now: Instant) -> Option<Timer> {
        let entry = self.timers.first_entry()?;
        (entry.key().0 <= now).then(|| entry.remove())
    }

    /// Delays the probe and suspicion timers, keeping their order.
    pub fn postpone_swim(&mut self, by: Duration) {
        let timers = std::mem::take(&mut self.timers);
        for ((at, set), timer) in timers {
            let at = match timer {
                Timer::Swim(_) | Timer::ThirdStage | Timer::Suspicion => at + by,
                Timer::Join
                | Timer::Witness
                | Timer::BulkProbe
                | Timer::Gossip
                | Timer::Reconnect
                | Timer::Sync
                | Timer::Broadcast
                | Timer::Pull
                | Timer::Reap
                | Timer::Leave
                | Timer::Ended => at,
            };
            self.timers.insert((at, set), timer);
        }
    }

    pub fn clear(&mut self) {
        self.timers.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn timers_fire_by_deadline_then_by_insertion() {
        let mut schedule = Schedule::default();
        schedule.set(at(5), Timer::Sync);
        schedule.set(at(3), Timer::Pull);
        schedule.set(at(3), Timer::Join);
        assert_eq!(schedule.next(), Some(at(3)));
        assert_eq!(schedule.take_due(at(2)), None);
        assert_eq!(schedule.take_due(at(5)), Some(Timer::Pull));
        assert_eq!(schedule.take_due(at(5)), Some(Timer::Join));
        assert_eq!(schedule.take_due(at(5)), Some(Timer::Sync));
        assert_eq!(schedule.take_due(at(5)), None);
    }

    #[test]
    fn hastening_never_delays() {
        let mut schedule = Schedule::default();
        schedule.hasten(at(9), Timer::Sync);
        schedule.hasten(at(4), Timer::Sync);
        schedule.hasten(at(6), Timer::Sync);
        assert_eq!(schedule.take_due(at(9)), Some(Timer::Sync));
        assert_eq!(schedule.next(), None);
    }
}
