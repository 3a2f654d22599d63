//! Notices that are gossiped beside SWIM's updates: new metadata versions and intents to leave. Each is
//! transmitted a bounded number of times.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use shoal_api::NodeId;

use super::Table;
use crate::limits;
use crate::runtime::{Runtime, Timer};
use crate::wire::{Life, Writer, kind, proto};

/// A newer notice replaces the one with the same topic and node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Leaving,
    Version,
}

#[derive(Clone, Copy, Debug)]
struct Item {
    life: Life,
    remaining: u32,
}

/// At [`limits::NOTICES`] notices, the most often sent one is dropped, because the other members most likely
/// have it.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    items: BTreeMap<Key, Item>,
    /// Indexes all notices, those with the most remaining transmissions first.
    order: BTreeSet<(Reverse<u32>, Key)>,
}

type Key = (Topic, NodeId);

impl Notices {
    /// Queues a notice, and makes sure that a gossip round follows.
    pub fn spread(&mut self, rt: &mut Runtime, table: &Table, topic: Topic, life: Life) {
        let times = u32::from(rt.timing.transmissions(table.living()));
        if self.add(topic, life, times) {
            rt.stats.news_dropped += 1;
        }
        let soon = rt.after(rt.timing.gossip_first());
        rt.schedule.ensure(soon, Timer::Gossip);
    }

    /// Piggybacks the notices that fit. Returns whether any did.
    pub fn piggyback(&mut self, writer: &mut Writer) -> bool {
        let news = self.take(writer.room());
        if let Some(news) = &news {
            writer.message(kind::NEWS, news);
        }
        news.is_some()
    }

    /// Queues a notice for `times` transmissions. Returns whether another was dropped.
    fn add(&mut self, topic: Topic, life: Life, times: u32) -> bool {
        let key = (topic, life.node);
        let mut dropped = false;
        if self.items.len() >= limits::NOTICES && !self.items.contains_key(&key) {
            let oldest = self.order.last().map(|(_, oldest)| *oldest);
            self.remove(oldest.expect("it is full"));
            dropped = true;
        }
        self.remove(key);
        self.items.insert(
            key,
            Item {
                life,
                remaining: times,
            },
        );
        self.order.insert((Reverse(times), key));
        debug_assert_eq!(self.order.len(), self.items.len());
        dropped
    }

    fn remove(&mut self, key: Key) {
        if let Some(item) = self.items.remove(&key) {
            self.order.remove(&(Reverse(item.remaining), key));
        }
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the least often sent notices that fit in `room` bytes, and counts one transmission of each.
    pub fn take(&mut self, room: usize) -> Option<proto::News> {
        let fit = room / (limits::LIFE_BYTES + 2);
        if fit == 0 || self.items.is_empty() {
            return None;
        }
        let freshest: Vec<Key> = self.order.iter().take(fit).map(|(_, key)| *key).collect();
        let mut news = proto::News::default();
        for key in freshest {
            let Item { life, remaining } = self.items[&key];
            match key.0 {
                Topic::Leaving => news.leaving.push(life.into()),
                Topic::Version => news.held.push(life.into()),
            }
            self.remove(key);
            if remaining > 1 {
                let remaining = remaining - 1;
                self.items.insert(key, Item { life, remaining });
                self.order.insert((Reverse(remaining), key));
            }
        }
        assert!(news.encoded_len() <= room);
        Some(news)
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Generation;

    use super::*;

    fn life(node: u128) -> Life {
        Life {
            node: NodeId(node),
            generation: Generation(1),
            version: 1,
        }
    }

    #[test]
    fn the_least_sent_notice_goes_first_and_each_expires() {
        let mut news = Notices::default();
        news.add(Topic::Version, life(1), 1);
        news.add(Topic::Version, life(2), 3);
        let one = limits::LIFE_BYTES + 2;
        let taken = news.take(one).expect("notices are queued");
        assert_eq!(taken.held, [life(2).into()]);
        let mut sent = 1;
        while let Some(taken) = news.take(one) {
            sent += taken.held.len();
        }
        assert_eq!(sent, 4);
        assert!(news.is_empty());
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut news = Notices::default();
        let mut dropped = 0;
        for node in 1..=limits::NOTICES as u128 + 10 {
            dropped += usize::from(news.add(Topic::Leaving, life(node), 5));
        }
        assert_eq!((news.items.len(), dropped), (limits::NOTICES, 10));
    }
}
