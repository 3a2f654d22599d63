//! The seeded pseudorandom number generator of all state machines.

use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// A deterministic generator: equal seeds give equal sequences.
///
/// Each purpose takes its own [`Prng::child`], so that a new consumer does not shift the draws of the others. Not
/// cryptographically secure. Source: xoshiro256++.
#[derive(Clone, Debug)]
pub struct Prng {
    seed: u64,
    generator: Xoshiro256PlusPlus,
}

impl Prng {
    pub fn new(seed: u64) -> Prng {
        Prng {
            seed,
            generator: Xoshiro256PlusPlus::seed_from_u64(seed),
        }
    }

    /// An independent generator that depends only on this one's seed and on `purpose`.
    pub fn child(&self, purpose: &str) -> Prng {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64 ^ self.seed;
        for byte in purpose.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Prng::new(hash.rotate_left(29).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// 64 uniform bits.
    pub fn next_u64(&mut self) -> u64 {
        self.generator.next_u64()
    }

    /// 128 uniform bits, for ids.
    pub fn next_u128(&mut self) -> u128 {
        (u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())
    }

    /// A uniform draw from `0..bound`. Panics if `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the range of a random draw is empty");
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// True with a probability of `per_mille` / 1000.
    pub fn chance(&mut self, per_mille: u16) -> bool {
        self.below(1000) < u64::from(per_mille)
    }

    /// Puts a slice in random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for i in (1..items.len()).rev() {
            let j = self.below(i as u64 + 1) as usize;
            items.swap(i, j);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_seeds_agree_and_children_differ() {
        let (mut a, mut b) = (Prng::new(7), Prng::new(7));
        assert_eq!(a.next_u128(), b.next_u128());
        let (mut x, mut y) = (a.child("probe"), a.child("gossip"));
        assert_ne!(x.next_u64(), y.next_u64());
        assert_eq!(b.child("probe").next_u64(), a.child("probe").next_u64());
    }

    #[test]
    fn draws_stay_below_their_bound() {
        let mut rng = Prng::new(1);
        for bound in 1..200 {
            assert!(rng.below(bound) < bound);
        }
    }
}
