//! What time it is, for jobs that the agent runs by itself, and whether its own clock may be believed.
//!
//! Machines without a battery start in the past, and clocks are set by mistake. A clock is *trusted* unless it is before
//! the last time that the agent knew, or far from what most *witnesses* say: other members, and while no master is
//! reached also what they said last, counted on by the monotonic clock. Nothing here sets any clock.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use shoal_api::{Instant, NodeId, Timestamp};

use crate::limits;

/// A time of the calendar, and when it was so.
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

/// Whether a master commands the agent. Then the time of the cluster is right, whatever was known before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    Masters,
    CutOff,
}

/// The agent's clock, and what it knows of others.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    own: Reading,
    /// The latest last.
    witnesses: VecDeque<(NodeId, Reading)>,
    /// What time it is, if anybody has confirmed that in this life.
    witnessed: Option<Reading>,
    /// It is not earlier than this.
    floor: Reading,
    /// When the agent started.
    began: Instant,
    /// Since when a master commands it.
    joined: Option<Instant>,
    is_trusted: bool,
}

fn is_near(one: Timestamp, other: Timestamp) -> bool {
    u128::from(one.as_nanos().abs_diff(other.as_nanos())) <= limits::CLOCK_APART.as_nanos()
}

impl Clock {
    /// Of an agent that starts, and once knew that it was so late.
    pub fn new(now: Instant, known: Timestamp) -> Clock {
        let reading = |time| Reading { at: now, time };
        Clock {
            own: reading(Timestamp::default()),
            witnesses: VecDeque::new(),
            witnessed: None,
            floor: reading(known),
            began: now,
            joined: None,
            is_trusted: true,
        }
    }

    /// What the machine's own clock says.
    pub fn own(&self, now: Instant) -> Timestamp {
        self.own.by(now)
    }

    /// The same if it is trusted, and else the best that is known.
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

    /// Whether anybody has said in this life what time it is.
    pub fn is_witnessed(&self) -> bool {
        self.witnessed.is_some()
    }

    /// Until when no run is to begin, as a witness may yet say that the clock has leapt ahead. Times that were
    /// taken do not come again. It is at least as late as `known`.
    pub fn doubted_until(&self, now: Instant, known: Timestamp) -> Option<Instant> {
        let until = self.began + limits::WITNESS_WAIT;
        let has_leapt = self.own(now) > self.floor.by(now).max(known) + limits::CLOCK_LEAP;
        (now < until && self.witnessed.is_none() && has_leapt).then_some(until)
    }

    /// The machine's own clock is read.
    pub fn read(&mut self, now: Instant, time: Timestamp, company: Company) {
        self.own = Reading { at: now, time };
        self.judge(now, company);
    }

    /// That of another member is.
    pub fn hear(&mut self, now: Instant, node: NodeId, time: Timestamp, company: Company) {
        self.witnesses.retain(|(other, _)| *other != node);
        if self.witnesses.len() >= limits::WITNESSES {
            self.witnesses.pop_front();
        }
        self.witnesses.push_back((node, Reading { at: now, time }));
        self.judge(now, company);
    }

    /// Jobs go by the best time: it will not be earlier, once witnesses had their chance to say otherwise.
    pub fn rely(&mut self, now: Instant) {
        if now.since(self.began) >= limits::WITNESS_WAIT {
            let time = self.best(now).max(self.floor.by(now));
            self.floor = Reading { at: now, time };
        }
    }

    /// Masters count once there was time to hear a clock beside them.
    fn settled(&mut self, now: Instant, company: Company) -> Company {
        self.joined = (company == Company::Masters).then(|| self.joined.unwrap_or(now));
        match self.joined {
            Some(joined) if now.since(joined) >= limits::WITNESS_WAIT => Company::Masters,
            Some(_) | None => Company::CutOff,
        }
    }

    fn judge(&mut self, now: Instant, company: Company) {
        let company = self.settled(now, company);
        self.witnesses
            .retain(|(_, reading)| now.since(reading.at) <= limits::WITNESS_AGE);
        let (own, floor) = (self.own(now), self.floor.by(now));
        let is_possible =
            |time: &Timestamp| company == Company::Masters || *time + limits::CLOCK_APART >= floor;
        let others = self.witnesses.iter().map(|(_, reading)| reading.by(now));
        let remembered = self.witnessed.filter(|_| company == Company::CutOff);
        let others = others
            .filter(is_possible)
            .chain(remembered.map(|known| known.by(now)));
        let all = std::iter::once(own)
            .filter(is_possible)
            .chain(others.clone());
        let side = |one: &Timestamp| all.clone().filter(|other| is_near(*one, *other)).count();
        // Of those with as many on their side the earliest wins, as times that were taken do not come again; but
        // not the clock in question against that of its master.
        let yields = |one: &Timestamp| company == Company::Masters && *one == own;
        let winner = all
            .clone()
            .max_by_key(|one| (side(one), !yields(one), Reverse(*one)));
        let is_witnessed = others.clone().next().is_some();
        self.is_trusted = winner.is_some_and(|winner| is_near(winner, own));
        if let Some(time) = winner.filter(|_| is_witnessed) {
            let is_confirmed = side(&time) > 1 || company == Company::Masters;
            let reading = Reading { at: now, time };
            if is_confirmed {
                self.floor = reading;
            }
            self.witnessed = (is_confirmed || !self.is_trusted).then_some(reading);
        } else if company == Company::Masters {
            // It is the only node: its master has the same clock.
            (self.floor, self.witnessed, self.is_trusted) = (self.own, None, true);
        }
    }

    /// How long it is until that time, by the best that is known.
    pub fn until(&self, now: Instant, time: Timestamp) -> Duration {
        let ahead = time.as_nanos().saturating_sub(self.best(now).as_nanos());
        Duration::from_nanos(u64::try_from(ahead).unwrap_or(0))
    }

    /// What time it was when the machine's own clock said that.
    pub fn corrected(&self, now: Instant, own: Timestamp) -> Timestamp {
        let off = (self.best(now).as_nanos()).saturating_sub(self.own(now).as_nanos());
        Timestamp::from_nanos(own.as_nanos().saturating_add(off))
    }
}

#[cfg(test)]
mod tests {
    use super::Company::{CutOff, Masters};
    use super::*;

    const KNOWN: i64 = 1_000_000;

    fn time(seconds: i64) -> Timestamp {
        Timestamp::from_nanos(seconds * 1_000_000_000)
    }

    /// Whether a clock is trusted, and the best time, after the own one and then these were read.
    fn judged(own: i64, others: &[i64], company: Company) -> (bool, Timestamp) {
        let now = Instant::ZERO + limits::WITNESS_WAIT;
        let mut clock = Clock::new(now, time(KNOWN));
        clock.joined = Some(Instant::ZERO);
        clock.read(now, time(own), company);
        for (node, other) in (1..).zip(others) {
            clock.hear(now, NodeId(node), time(*other), company);
        }
        (clock.is_trusted(), clock.best(now))
    }

    #[test]
    fn a_clock_is_believed_unless_something_speaks_against_it() {
        let (later, far) = (KNOWN + 500, KNOWN + 9_000_000);
        for (own, others, company, trusted, best) in [
            (later, &[][..], CutOff, true, later),
            (0, &[], CutOff, false, KNOWN),
            // A whole site started in the past, or all but one.
            (0, &[0, 0], CutOff, false, KNOWN),
            (0, &[0, 0, later], CutOff, false, later),
            (later, &[0, 0], CutOff, true, later),
            (far, &[later], CutOff, false, later),
            // One other is not enough to take times that may not have come.
            (later, &[far], CutOff, true, later),
            (later, &[far, later, later], CutOff, true, later),
            (later, &[far, far], CutOff, false, far),
            (later, &[far], Masters, false, far),
            (later, &[later + 9, far], CutOff, true, later),
            // What it knew was wrong.
            (7, &[8], Masters, true, 7),
            (7, &[], Masters, true, 7),
            (later, &[7, 7], Masters, false, 7),
        ] {
            let found = judged(own, others, company);
            assert_eq!(found, (trusted, time(best)), "{own} beside {others:?}");
        }
    }

    #[test]
    fn a_clock_that_jobs_went_by_does_not_go_back() {
        let now = Instant::ZERO + limits::WITNESS_WAIT;
        let mut clock = Clock::new(Instant::ZERO, time(KNOWN));
        clock.read(now, time(KNOWN + 9_000), CutOff);
        clock.rely(now);
        clock.read(now, time(KNOWN + 5_000), CutOff);
        assert_eq!(
            (clock.is_trusted(), clock.best(now)),
            (false, time(KNOWN + 9_000))
        );
    }

    #[test]
    fn what_was_witnessed_counts_when_nobody_is_left() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut clock = Clock::new(at(0), time(KNOWN));
        clock.read(at(0), time(KNOWN), Masters);
        clock.hear(at(0), NodeId(1), time(KNOWN), Masters);
        // The only neighbour's clock leaps, later its own.
        clock.hear(at(100), NodeId(2), time(KNOWN * 9), CutOff);
        assert!(clock.is_trusted());
        clock.read(at(200), time(KNOWN * 5), CutOff);
        assert_eq!(
            (clock.is_trusted(), clock.best(at(200))),
            (false, time(KNOWN + 200))
        );
        assert_eq!(
            clock.corrected(at(200), time(KNOWN * 5 - 1)),
            time(KNOWN + 199)
        );
        // A session is there sooner than the time of its master.
        clock.read(at(250), time(KNOWN * 5), Masters);
        assert!(!clock.is_trusted());
        clock.read(at(300), time(KNOWN + 301), CutOff);
        assert!(clock.is_trusted());
    }
}
