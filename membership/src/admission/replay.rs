//! Replay protection with a sliding window per sender.
//!
//! Each encrypted packet has an authenticated sequence number. Within the window, packets may arrive in any
//! order and each is accepted once. Older packets are dropped.

use std::collections::BTreeMap;

use shoal_api::{Generation, NodeId};

use crate::limits;
use crate::wire::{Life, Number};

const WORDS: usize = limits::REPLAY_WINDOW / 64;

/// The windows of at most [`limits::MEMBERS`] senders.
#[derive(Debug, Default)]
pub(crate) struct ReplayFilter {
    senders: BTreeMap<NodeId, Window>,
}

impl ReplayFilter {
    /// Records a sequence number. Returns false if it is a replay, or is too old to tell. A full filter
    /// first evicts the senders that `keep` rejects.
    pub fn take(&mut self, sender: Life, number: Number, keep: impl Fn(NodeId) -> bool) -> bool {
        if let Some(window) = self.senders.get_mut(&sender.node) {
            return window.take(sender.generation, number);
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
    pub fn begin(&mut self, sender: NodeId) {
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
    newest: Number,
    bits: Option<Box<[u64; WORDS]>>,
}

impl Window {
    fn new(generation: Generation, number: Number) -> Window {
        Window {
            generation,
            newest: number,
            bits: None,
        }
    }

    fn bits(&mut self) -> &mut [u64; WORDS] {
        let (word, bit) = place(self.newest);
        self.bits.get_or_insert_with(|| {
            let mut bits = Box::new([0; WORDS]);
            bits[word] = bit;
            bits
        })
    }

    fn take(&mut self, generation: Generation, number: Number) -> bool {
        if generation < self.generation {
            return false;
        }
        // Two processes with the same generation, as from a copied disk, have unrelated counters. Both are
        // accepted until the one with the higher address supersedes the other.
        if generation > self.generation || !number.is_of_the_run_of(self.newest) {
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
                self.unmark(Number(self.newest.0 + step));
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

    fn mark(&mut self, number: Number) {
        let (word, bit) = place(number);
        self.bits()[word] |= bit;
    }

    fn unmark(&mut self, number: Number) {
        let (word, bit) = place(number);
        self.bits()[word] &= !bit;
    }

    fn is_marked(&self, number: Number) -> bool {
        let (word, bit) = place(number);
        match &self.bits {
            Some(bits) => bits[word] & bit != 0,
            None => number == self.newest,
        }
    }
}

fn place(number: Number) -> (usize, u64) {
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
        let mut heard = ReplayFilter::default();
        let numbers = [5_u128, 3, 4, 9, 1_000, 8, 999, 1_500, 600, 2_000_000];
        for number in numbers {
            assert!(heard.take(life(1, 1), Number(number), all), "{number}");
        }
        for number in numbers {
            assert!(!heard.take(life(1, 1), Number(number), all), "{number}");
        }
        assert!(heard.take(life(1, 1), Number(1_999_999), all));
        assert!(!heard.take(life(1, 1), Number(10_000), all), "too old");
    }

    #[test]
    fn the_window_agrees_with_a_set() {
        let mut dice = shoal_api::Dice::new(7);
        let (mut heard, mut taken) = (ReplayFilter::default(), std::collections::BTreeSet::new());
        let mut newest = 0;
        for _ in 0..20_000 {
            let number = (newest + dice.below(1_500)).saturating_sub(1_200);
            let recent = newest < number + limits::REPLAY_WINDOW as u64;
            let fresh = recent && !taken.contains(&number);
            assert_eq!(
                heard.take(life(1, 1), Number(u128::from(number)), all),
                fresh,
                "{number} of {newest}"
            );
            taken.insert(number);
            newest = newest.max(number);
        }
    }

    #[test]
    fn a_higher_generation_resets_the_window_and_a_lower_one_is_rejected() {
        let mut heard = ReplayFilter::default();
        assert!(heard.take(life(1, 1), Number(50), all));
        assert!(heard.take(life(1, 2), Number(10), all));
        assert!(!heard.take(life(1, 1), Number(51), all));
        assert!(
            heard.take(life(2, 1), Number(10), all),
            "windows are per sender"
        );
    }

    #[test]
    fn numbers_before_the_start_are_rejected() {
        let mut heard = ReplayFilter::default();
        assert!(heard.take(life(1, 1), Number(500), all));
        heard.begin(NodeId(1));
        for number in [1, 499, 500] {
            assert!(!heard.take(life(1, 1), Number(number), all), "{number}");
        }
        for number in [502, 501, 3_000, 2_999] {
            assert!(heard.take(life(1, 1), Number(number), all), "{number}");
        }
    }

    #[test]
    fn senders_are_bounded() {
        let mut heard = ReplayFilter::default();
        for node in 1..=limits::MEMBERS as u128 + 1 {
            assert!(heard.take(life(node, 1), Number(1), |node| node.0 < 10));
        }
        assert_eq!(heard.senders.len(), 10);
        assert!(!heard.take(life(9, 1), Number(1), all), "it was kept");
    }
}
