//! The broadcast queue. Each item is transmitted a number of times that grows with the cluster, and the
//! least often sent items go first.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::limits;
use crate::members::Table;
use crate::runtime::{Runtime, Timer};

/// The protobuf key and length before each item in a section.
const HEAD_BYTES: usize = 3;

#[derive(Clone, Debug)]
struct Item {
    bytes: Bytes,
    remaining: u32,
    /// Breaks ties between items with equal remaining transmissions: the newer goes first.
    number: u64,
}

/// At [`limits::BROADCASTS`] items, the most often sent one is dropped, because the other members most
/// likely have it.
#[derive(Debug, Default)]
pub(crate) struct BroadcastQueue {
    items: Vec<Item>,
    added: u64,
    grown: bool,
    /// Forwarded broadcasts of unknown types, oldest first. At most [`limits::UNKNOWN_KEPT`].
    unknown: VecDeque<Bytes>,
}

impl BroadcastQueue {
    /// Queues a broadcast, and brings the next gossip round forward.
    pub fn spread(&mut self, rt: &mut Runtime, table: &Table, bytes: Bytes) {
        let times = u32::from(rt.timing.transmissions(table.living()));
        if self.add(bytes, times) {
            rt.stats.broadcasts_dropped += 1;
        }
        let soon = rt.after(rt.timing.gossip / limits::BROADCAST_DELAY_DIVISOR);
        rt.schedule.hasten(soon, Timer::Gossip);
    }

    /// Records a broadcast that only a newer release understands. Returns whether to forward it.
    pub fn on_unknown(&mut self, rt: &mut Runtime, bytes: &Bytes) -> bool {
        if self.unknown.contains(bytes) {
            rt.stats.broadcasts_known += 1;
            return false;
        }
        if self.unknown.len() == limits::UNKNOWN_KEPT {
            self.unknown.pop_front();
        }
        self.unknown.push_back(bytes.clone());
        true
    }

    #[cfg(test)]
    pub fn unknown_len(&self) -> usize {
        self.unknown.len()
    }

    /// Queues an item for `times` transmissions. Returns whether another was dropped.
    fn add(&mut self, bytes: Bytes, times: u32) -> bool {
        assert!(bytes.len() <= limits::BROADCAST_BYTES);
        self.added += 1;
        self.grown = true;
        let full = self.items.len() >= limits::BROADCASTS;
        if full {
            let oldest = (0..self.items.len())
                .min_by_key(|i| (self.items[*i].remaining, self.items[*i].number))
                .expect("it is full");
            self.items.swap_remove(oldest);
        }
        self.items.push(Item {
            bytes,
            remaining: times,
            number: self.added,
        });
        full
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether an item was added since the previous call.
    pub fn has_grown(&mut self) -> bool {
        std::mem::take(&mut self.grown)
    }

    /// Packs up to `sections` bodies of at most `room` bytes for one receiver. Each item appears at most
    /// once, which counts as one transmission.
    pub fn take(&mut self, room: usize, sections: usize) -> Vec<Vec<u8>> {
        self.items
            .sort_by(|a, b| b.remaining.cmp(&a.remaining).then(b.number.cmp(&a.number)));
        let mut bodies: Vec<(Vec<u8>, usize)> = Vec::new();
        for item in &mut self.items {
            let length = HEAD_BYTES + item.bytes.len();
            let fits = |(body, items): &(Vec<u8>, usize)| {
                body.len() + length <= room && *items < limits::BROADCASTS_PER_SECTION
            };
            let found = match bodies.iter().position(fits) {
                Some(found) => found,
                None if bodies.len() < sections && length <= room => {
                    bodies.push((Vec::new(), 0));
                    bodies.len() - 1
                }
                None => continue,
            };
            let (body, items) = &mut bodies[found];
            prost::encoding::bytes::encode(1, &item.bytes, body);
            *items += 1;
            item.remaining = item.remaining.saturating_sub(1);
        }
        self.items.retain(|item| item.remaining > 0);
        bodies.into_iter().map(|(body, _)| body).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(byte: u8, length: usize) -> Bytes {
        vec![byte; length].into()
    }

    #[test]
    fn one_receiver_gets_each_item_once() {
        let mut queue = BroadcastQueue::default();
        for byte in 0..3 {
            queue.add(item(byte, 600), 2);
        }
        let bodies = queue.take(1_300, 4);
        let sizes: Vec<_> = bodies.iter().map(Vec::len).collect();
        assert_eq!(sizes, [1_206, 603]);
        assert_eq!(queue.take(1_300, 4).len(), 2);
        assert!(queue.is_empty() && queue.take(1_300, 4).is_empty());
    }

    #[test]
    fn the_least_sent_item_goes_first_and_small_ones_fill_the_rest() {
        let mut queue = BroadcastQueue::default();
        queue.add(item(1, 100), 1);
        queue.add(item(2, 600), 3);
        let bodies = queue.take(650, 1);
        assert_eq!(bodies[0][3], 2, "the one that was sent less often");
        queue.add(item(3, 20), 9);
        assert_eq!(queue.take(130, 1)[0].len(), 22 + 102);
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut queue = BroadcastQueue::default();
        let extra = 10;
        let mut dropped = 0;
        for i in 0..limits::BROADCASTS + extra {
            dropped += usize::from(queue.add(item(i as u8, 1), 5));
        }
        assert_eq!((queue.len(), dropped), (limits::BROADCASTS, extra));
    }
}
