//! Estimates the wall-clock time for local jobs, and decides whether to trust the machine's clock.
//!
//! Machines without a clock battery start in the past, and clocks are set by mistake. A clock is *trusted* unless it is
//! before the last known time, or far from the majority of *witnesses*: clock samples from other members. While the
//! agent is disconnected, the last agreed time also votes, advanced by the monotonic clock. Nothing here sets a clock.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use shoal_api::{Instant, NodeId, Timestamp};

use crate::limits;

/// A wall-clock time, and the instant at which it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reading {
    at: Instant,
    time: Timestamp,
}

impl Reading {
    fn by(self, now: Instant) -> Timestamp {
        self.time + now.since(self.at)
    }
}

/// Whether the agent has a session. With one, the cluster's time overrides the last known time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Connected,
    Disconnected,
}

/// The machine's wall clock, and samples of other members' clocks.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    own: Reading,
    /// The latest last.
    witnesses: VecDeque<(NodeId, Reading)>,
    /// The agreed time, if a witness has contributed to it since the agent started.
    witnessed: Option<Reading>,
    /// A lower bound for the time.
    floor: Reading,
    /// When the agent started.
    began: Instant,
    /// Since when the agent has had a session.
    joined: Option<Instant>,
    /// When a new job last contradicted the estimate, unless a sample has confirmed the estimate since.
    contradicted: Option<Instant>,
    is_trusted: bool,
}

fn is_near(one: Timestamp, other: Timestamp) -> bool {
    u128::from(one.as_nanos().abs_diff(other.as_nanos())) <= limits::CLOCK_SKEW.as_nanos()
}

impl Clock {
    /// `known` is the latest time in the checkpoint log.
    pub fn new(now: Instant, known: Timestamp) -> Clock {
        let reading = |time| Reading { at: now, time };
        Clock {
            own: reading(Timestamp::default()),
            witnesses: VecDeque::new(),
            witnessed: None,
            floor: reading(known),
            began: now,
            joined: None,
            contradicted: None,
            is_trusted: true,
        }
    }

    /// The time on the machine's own clock.
    pub fn own(&self, now: Instant) -> Timestamp {
        self.own.by(now)
    }

    /// The machine's time if it is trusted, and otherwise the best estimate.
    pub fn best(&self, now: Instant) -> Timestamp {
        match self.is_trusted {
            true => self.own(now),
            false => self.witnessed.unwrap_or(self.floor).by(now),
        }
    }

    /// When the agent started.
    pub fn began(&self) -> Instant {
        self.began
    }

    pub fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    pub fn is_witnessed(&self) -> bool {
        self.witnessed.is_some()
    }

    pub fn is_contradicted(&self) -> bool {
        self.contradicted.is_some()
    }

    /// Until when runs must wait for a witness, because the estimate may be ahead and a claimed time never repeats.
    /// `known` is another lower bound for the time.
    pub fn doubted_until(&self, now: Instant, known: Timestamp) -> Option<Instant> {
        let has_leapt = self.own(now) > self.floor.by(now).max(known) + limits::CLOCK_LEAP;
        let after_start = self.began + limits::WITNESS_WAIT;
        let after_start = (self.witnessed.is_none() && has_leapt).then_some(after_start);
        let after_job = self.contradicted.map(|at| at + limits::WITNESS_AGE);
        after_start.max(after_job).filter(|until| now < *until)
    }

    /// Takes the latest time in a job that this agent has not run since a master assigned it. If that time fits the
    /// machine's clock, it contradicts a later estimate: every clock may have been corrected since the estimate was made.
    pub fn add_assignment(&mut self, now: Instant, known: Timestamp) {
        let horizon = self.own(now) + limits::CLOCK_SKEW;
        if known <= horizon && horizon < self.best(now) {
            self.contradicted = Some(now);
        }
    }

    /// Takes a reading of the machine's clock.
    pub fn read(&mut self, now: Instant, time: Timestamp, link: Link) {
        self.own = Reading { at: now, time };
        self.vote(now, link);
    }

    /// Takes a sample of another member's clock.
    pub fn add_sample(&mut self, now: Instant, node: NodeId, time: Timestamp, link: Link) {
        self.witnesses.retain(|(other, _)| *other != node);
        if self.witnesses.len() >= limits::WITNESSES {
            self.witnesses.pop_front();
        }
        self.witnesses.push_back((node, Reading { at: now, time }));
        self.vote(now, link);
        if is_near(time, self.best(now)) {
            self.contradicted = None;
        }
    }

    /// Raises the lower bound to the time that jobs are using, once witnesses have had time to contradict it.
    pub fn raise_floor(&mut self, now: Instant) {
        if now.since(self.began) >= limits::WITNESS_WAIT {
            let time = self.best(now).max(self.floor.by(now));
            self.floor = Reading { at: now, time };
        }
    }

    /// A session counts only after a clock sample has had time to arrive.
    fn stable_link(&mut self, now: Instant, link: Link) -> Link {
        self.joined = (link == Link::Connected).then(|| self.joined.unwrap_or(now));
        match self.joined {
            Some(joined) if now.since(joined) >= limits::WITNESS_WAIT => Link::Connected,
            Some(_) | None => Link::Disconnected,
        }
    }

    fn vote(&mut self, now: Instant, link: Link) {
        let link = self.stable_link(now, link);
        self.witnesses
            .retain(|(_, reading)| now.since(reading.at) <= limits::WITNESS_AGE);
        let (own, floor) = (self.own(now), self.floor.by(now));
        let is_possible =
            |time: &Timestamp| link == Link::Connected || *time + limits::CLOCK_SKEW >= floor;
        let others = self.witnesses.iter().map(|(_, reading)| reading.by(now));
        let remembered = self.witnessed.filter(|_| link == Link::Disconnected);
        let others = others
            .filter(is_possible)
            .chain(remembered.map(|known| known.by(now)));
        let all = std::iter::once(own)
            .filter(is_possible)
            .chain(others.clone());
        let votes = |one: &Timestamp| all.clone().filter(|other| is_near(*one, *other)).count();
        // The earliest time wins a tie, because a claimed time never repeats. With a session, the agent's own clock
        // loses it.
        let yields = |one: &Timestamp| link == Link::Connected && *one == own;
        let winner = all
            .clone()
            .max_by_key(|one| (votes(one), !yields(one), Reverse(*one)));
        let is_witnessed = others.clone().next().is_some();
        self.is_trusted = winner.is_some_and(|winner| is_near(winner, own));
        if let Some(time) = winner.filter(|_| is_witnessed) {
            let is_confirmed = votes(&time) > 1 || link == Link::Connected;
            let reading = Reading { at: now, time };
            if is_confirmed {
                self.floor = reading;
            }
            self.witnessed = (is_confirmed || !self.is_trusted).then_some(reading);
        } else if link == Link::Connected {
            // It is the only node: its master has the same clock.
            (self.floor, self.witnessed, self.is_trusted) = (self.own, None, true);
        }
        self.contradicted = self.contradicted.filter(|_| !self.is_trusted);
    }

    /// The wait until `time`, by the best estimate.
    pub fn until(&self, now: Instant, time: Timestamp) -> Duration {
        let ahead = time.as_nanos().saturating_sub(self.best(now).as_nanos());
        Duration::from_nanos(u64::try_from(ahead).unwrap_or(0))
    }

    /// Converts a time of the machine's clock to the best estimate.
    pub fn corrected(&self, now: Instant, own: Timestamp) -> Timestamp {
        let off = (self.best(now).as_nanos()).saturating_sub(self.own(now).as_nanos());
        Timestamp::from_nanos(own.as_nanos().saturating_add(off))
    }
}

#[cfg(test)]
mod tests {
    use super::Link::{Connected, Disconnected};
    use super::*;

    const KNOWN: i64 = 1_000_000;

    fn time(seconds: i64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    /// Returns the trust and the best estimate after these readings.
    fn estimate(own: i64, others: &[i64], link: Link) -> (bool, Timestamp) {
        let now = Instant::ZERO + limits::WITNESS_WAIT;
        let mut clock = Clock::new(now, time(KNOWN));
        clock.joined = Some(Instant::ZERO);
        clock.read(now, time(own), link);
        for (node, other) in (1..).zip(others) {
            clock.add_sample(now, NodeId(node), time(*other), link);
        }
        (clock.is_trusted(), clock.best(now))
    }

    #[test]
    fn a_clock_is_trusted_unless_contradicted() {
        let (later, far) = (KNOWN + 500, KNOWN + 9_000_000);
        for (own, others, link, trusted, best) in [
            (later, &[][..], Disconnected, true, later),
            (0, &[], Disconnected, false, KNOWN),
            // A whole site started in the past, or all but one.
            (0, &[0, 0], Disconnected, false, KNOWN),
            (0, &[0, 0, later], Disconnected, false, later),
            (later, &[0, 0], Disconnected, true, later),
            (far, &[later], Disconnected, false, later),
            // One witness is not enough to claim times that may be in the future.
            (later, &[far], Disconnected, true, later),
            (later, &[far, later, later], Disconnected, true, later),
            (later, &[far, far], Disconnected, false, far),
            (later, &[far], Connected, false, far),
            (later, &[later + 9, far], Disconnected, true, later),
            // The recorded time was wrong.
            (7, &[8], Connected, true, 7),
            (7, &[], Connected, true, 7),
            (later, &[7, 7], Connected, false, 7),
        ] {
            let found = estimate(own, others, link);
            assert_eq!(found, (trusted, time(best)), "{own} beside {others:?}");
        }
    }

    #[test]
    fn the_time_that_jobs_used_is_a_lower_bound() {
        let now = Instant::ZERO + limits::WITNESS_WAIT;
        let mut clock = Clock::new(Instant::ZERO, time(KNOWN));
        clock.read(now, time(KNOWN + 9_000), Disconnected);
        clock.raise_floor(now);
        clock.read(now, time(KNOWN + 5_000), Disconnected);
        assert_eq!(
            (clock.is_trusted(), clock.best(now)),
            (false, time(KNOWN + 9_000))
        );
    }

    #[test]
    fn the_agreed_time_outlasts_its_witnesses() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut clock = Clock::new(at(0), time(KNOWN));
        clock.read(at(0), time(KNOWN), Connected);
        clock.add_sample(at(0), NodeId(1), time(KNOWN), Connected);
        // The only neighbour's clock leaps, later its own.
        clock.add_sample(at(100), NodeId(2), time(KNOWN * 9), Disconnected);
        assert!(clock.is_trusted());
        clock.read(at(200), time(KNOWN * 5), Disconnected);
        assert_eq!(
            (clock.is_trusted(), clock.best(at(200))),
            (false, time(KNOWN + 200))
        );
        assert_eq!(
            clock.corrected(at(200), time(KNOWN * 5 - 1)),
            time(KNOWN + 199)
        );
        // A session opens before its master's clock sample arrives.
        clock.read(at(250), time(KNOWN * 5), Connected);
        assert!(!clock.is_trusted());
        clock.read(at(300), time(KNOWN + 301), Disconnected);
        assert!(clock.is_trusted());
    }
}
