//! Decides when to campaign: after a seeded election timeout, or early if the connection to the
//! leader breaks.
//!
//! Raft draws its timeout from a global RNG at every reset. [`ElectionClock`] overwrites it with a
//! pure function of the seed, id, term, role and number of resets. One seed therefore gives one
//! trace, and two replicas that draw the same timeout once do not keep doing so.

use std::time::Duration;

use shoal_api::{Instant, Prng, RaftId};

use crate::limits;

/// The election timeout of one replica.
#[derive(Clone, Debug)]
pub(crate) struct ElectionClock {
    seed: u64,
    id: RaftId,
    election_ticks: u32,
    elapsed: usize,
    resets: u64,
}

impl ElectionClock {
    pub(crate) fn new(seed: u64, id: RaftId, election_ticks: u32) -> ElectionClock {
        ElectionClock {
            seed,
            id,
            election_ticks,
            elapsed: 0,
            resets: 0,
        }
    }

    /// The timeout in ticks for Raft's current state. Call it after every call into Raft.
    pub(crate) fn timeout(&mut self, term: u64, role: u64, elapsed: usize) -> usize {
        if elapsed < self.elapsed {
            self.resets += 1;
        }
        self.elapsed = elapsed;
        let mut mixed = self.seed;
        for part in [self.id.0, term, role, self.resets] {
            mixed = (mixed.rotate_left(23) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        let ticks = u64::from(self.election_ticks);
        let drawn = ticks + Prng::new(mixed).below(ticks);
        usize::try_from(drawn).expect("ticks are few")
    }
}

/// The schedule of early election attempts after the connection to the leader breaks.
///
/// Two replicas that campaign simultaneously split the vote. Each therefore adds a delay by its
/// rank, before every attempt, so that a collision does not repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hint {
    /// The time of the next attempt.
    pub(crate) next: Instant,
    /// The number of remaining attempts.
    left: u32,
    /// The delay for this replica's rank.
    stagger: Duration,
}

impl Hint {
    /// Schedules the first attempt of a replica with this rank.
    pub(crate) fn new(now: Instant, rank: u32) -> Hint {
        let stagger = limits::HINT_STAGGER * rank;
        Hint {
            next: now + stagger,
            left: limits::HINT_ATTEMPTS,
            stagger,
        }
    }

    /// Schedules the next attempt. `None` after the last one.
    pub(crate) fn again(self, now: Instant) -> Option<Hint> {
        (self.left > 1).then(|| Hint {
            next: now + limits::HINT_RETRY + self.stagger,
            left: self.left - 1,
            ..self
        })
    }

    /// Postpones the next attempt while an election that this replica voted in may still succeed.
    pub(crate) fn yielded(self, now: Instant) -> Hint {
        Hint {
            next: self.next.max(now + limits::HINT_YIELD + self.stagger),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_in_range_and_vary_with_every_reset() {
        let mut clock = ElectionClock::new(1, RaftId(1), 16);
        let mut seen = Vec::new();
        for round in 0..200 {
            let drawn = clock.timeout(7, 0, 5);
            assert!((16..32).contains(&drawn));
            assert_eq!(drawn, clock.timeout(7, 0, 6), "no reset, no new draw");
            clock.timeout(7, 0, 0);
            if round < 50 {
                seen.push(drawn);
            }
        }
        seen.sort_unstable();
        seen.dedup();
        assert!(seen.len() > 8, "draws hardly vary: {seen:?}");
    }

    #[test]
    fn replicas_that_drew_alike_part() {
        let mut clocks = [1, 2].map(|id| ElectionClock::new(1, RaftId(id), 16));
        let mut differ = 0;
        for _ in 0..100 {
            let [a, b] = clocks.each_mut().map(|clock| {
                clock.timeout(3, 0, 9);
                clock.timeout(3, 0, 0)
            });
            differ += u32::from(a != b);
        }
        assert!(differ > 70, "only {differ} of 100 draws differ");
    }
}
