//! Replay protection with a sliding window per sender.
//!
//! Each encrypted packet has an authenticated sequence number. Within the window, packets may arrive in any
//! order and each is accepted once. Older packets are dropped.

use std::collections::BTreeMap;

use shoal_api::{Generation, NodeId};

use crate::limits;
use crate::wire::{Life, Sequence};

const WORDS: usize = limits::REPLAY_WINDOW / 64;

/// The windows of at most [`limits::MEMBERS`] senders.
#[derive(Debug, Default)]
pub(crate) struct ReplayFilter {
    senders: BTreeMap<NodeId, Window>,
}

impl ReplayFilter {
    /// Records a sequence number. Returns false if it is a replay, or is too old to tell. A full filter
    /// first evicts the senders that `keep` rejects.
    pub fn accept(
        &mut self,
        sender: Life,
        number: Sequence,
        keep: impl Fn(NodeId) -> bool,
    ) -> bool {
        if let Some(window) = self.senders.get_mut(&sender.node) {
            return window.accept(sender.generation, number);
        }
        if self.senders.len() >= limits::MEMBERS {
            self.senders.retain(|node, _| keep(*node));
        }
        if self.senders.len() < limits::MEMBERS {
            self.senders
                .insert(sender.node, Window::new(sender.generation, number));
        }
        true
    }

    /// Treats all numbers up to the sender's newest as seen.
    pub fn reject_earlier(&mut self, sender: NodeId) {
        if let Some(window) = self.senders.get_mut(&sender) {
            window.bits = Some(Box::new([u64::MAX; WORDS]));
        }
    }
}

/// The newest number of one sender, and a circular bitmap of those seen before it. The bitmap is allocated
/// lazily, because in a large cluster most senders have sent only one packet.
#[derive(Debug)]
struct Window {
    generation: Generation,
    newest: Sequence,
    bits: Option<Box<[u64; WORDS]>>,
}

impl Window {
    fn new(generation: Generation, number: Sequence) -> Window {
        Window {
            generation,
            newest: number,
            bits: None,
        }
    }

    fn bits(&mut self) -> &mut [u64; WORDS] {
        let (word, bit) = slot(self.newest);
        self.bits.get_or_insert_with(|| {
            let mut bits = Box::new([0; WORDS]);
            bits[word] = bit;
            bits
        })
    }

    fn accept(&mut self, generation: Generation, number: Sequence) -> bool {
        if generation < self.generation {
            return false;
        }
        // Two processes with the same generation, as from a copied disk, have unrelated counters. Both are
        // accepted until the one with the higher address supersedes the other.
        if generation > self.generation || !number.shares_counter_with(self.newest) {
            *self = Window::new(generation, number);
            return true;
        }
        if number > self.newest {
            let passed = number.0 - self.newest.0;
            if passed >= limits::REPLAY_WINDOW as u128 {
                *self = Window::new(generation, number);
                return true;
            }
            for step in 1..passed {
                self.unmark(Sequence(self.newest.0 + step));
            }
            self.mark(number);
            self.newest = number;
            return true;
        }
        let recent = self.newest.0 - number.0 < limits::REPLAY_WINDOW as u128;
        let fresh = recent && !self.is_marked(number);
        if fresh {
            self.mark(number);
        }
        fresh
    }

    fn mark(&mut self, number: Sequence) {
        let (word, bit) = slot(number);
        self.bits()[word] |= bit;
    }

    fn unmark(&mut self, number: Sequence) {
        let (word, bit) = slot(number);
        self.bits()[word] &= !bit;
    }

    fn is_marked(&self, number: Sequence) -> bool {
        let (word, bit) = slot(number);
        match &self.bits {
            Some(bits) => bits[word] & bit != 0,
            None => number == self.newest,
        }
    }
}

fn slot(number: Sequence) -> (usize, u64) {
    let at = (number.0 % limits::REPLAY_WINDOW as u128) as usize;
    (at / 64, 1 << (at % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(node: u128, generation: u64) -> Life {
        Life {
            node: NodeId(node),
            generation: Generation(generation),
            version: 1,
        }
    }

    fn all(_: NodeId) -> bool {
        true
    }

    #[test]
    fn each_number_is_accepted_once_in_any_order() {
        let mut filter = ReplayFilter::default();
        let numbers = [5_u128, 3, 4, 9, 1_000, 8, 999, 1_500, 600, 2_000_000];
        for number in numbers {
            assert!(filter.accept(life(1, 1), Sequence(number), all), "{number}");
        }
        for number in numbers {
            assert!(
                !filter.accept(life(1, 1), Sequence(number), all),
                "{number}"
            );
        }
        assert!(filter.accept(life(1, 1), Sequence(1_999_999), all));
        assert!(!filter.accept(life(1, 1), Sequence(10_000), all), "too old");
    }

    #[test]
    fn the_window_agrees_with_a_set() {
        let mut rng = shoal_api::Prng::new(7);
        let (mut filter, mut taken) = (ReplayFilter::default(), std::collections::BTreeSet::new());
        let mut newest = 0;
        for _ in 0..20_000 {
            let number = (newest + rng.below(1_500)).saturating_sub(1_200);
            let recent = newest < number + limits::REPLAY_WINDOW as u64;
            let fresh = recent && !taken.contains(&number);
            assert_eq!(
                filter.accept(life(1, 1), Sequence(u128::from(number)), all),
                fresh,
                "{number} of {newest}"
            );
            taken.insert(number);
            newest = newest.max(number);
        }
    }

    #[test]
    fn a_higher_generation_resets_the_window_and_a_lower_one_is_rejected() {
        let mut filter = ReplayFilter::default();
        assert!(filter.accept(life(1, 1), Sequence(50), all));
        assert!(filter.accept(life(1, 2), Sequence(10), all));
        assert!(!filter.accept(life(1, 1), Sequence(51), all));
        assert!(
            filter.accept(life(2, 1), Sequence(10), all),
            "windows are per sender"
        );
    }

    #[test]
    fn numbers_before_the_start_are_rejected() {
        let mut filter = ReplayFilter::default();
        assert!(filter.accept(life(1, 1), Sequence(500), all));
        filter.reject_earlier(NodeId(1));
        for number in [1, 499, 500] {
            assert!(
                !filter.accept(life(1, 1), Sequence(number), all),
                "{number}"
            );
        }
        for number in [502, 501, 3_000, 2_999] {
            assert!(filter.accept(life(1, 1), Sequence(number), all), "{number}");
        }
    }

    #[test]
    fn senders_are_bounded() {
        let mut filter = ReplayFilter::default();
        for node in 1..=limits::MEMBERS as u128 + 1 {
            assert!(filter.accept(life(node, 1), Sequence(1), |node| node.0 < 10));
        }
        assert_eq!(filter.senders.len(), 10);
        assert!(!filter.accept(life(9, 1), Sequence(1), all), "it was kept");
    }
}
