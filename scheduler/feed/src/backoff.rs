//! Exponential backoff with jitter, so that agents that lose a master together do not return together.

use std::time::Duration;

use shoal_api::Prng;

/// The pauses between attempts. Each is between half of its ceiling and all of it, and the ceiling doubles.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    ceiling: Duration,
    rng: Prng,
}

impl Backoff {
    /// The ceiling grows from `first` to `longest`.
    pub fn new(first: Duration, longest: Duration, rng: Prng) -> Backoff {
        Backoff {
            first,
            longest,
            ceiling: first,
            rng,
        }
    }

    /// The pause after a failure.
    pub fn pause(&mut self) -> Duration {
        let pause = self.ceiling * (500 + self.rng.below(501) as u32) / 1000;
        self.ceiling = self.longest.min(self.ceiling * 2);
        pause
    }

    /// Returns to the first pause, after a success.
    pub fn reset(&mut self) {
        self.ceiling = self.first;
    }
}
