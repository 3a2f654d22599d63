//! Group commit: the leader packs the commands of all masters into entries.
//!
//! An entry takes everything that was queued since the last one, so a burst of a thousand commands costs one append and
//! one sync. While an entry is in flight, the next waits briefly for more commands, because even a small entry costs
//! every master messages, a sync and thread wakeups.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_api::{FormatLevel, Instant, RequestId, Timestamp};
use shoal_ledger::{Command, Entry, Header, Sorted};

use crate::limits::{
    COMMAND_BYTES, COMMANDS_PER_ENTRY, COMMANDS_WORTH_ENTRY, ENTRIES_IN_FLIGHT, ENTRY_BYTES,
    ENTRY_PAUSE, QUEUED_AT_LEADER,
};
use crate::peer::Forwarded;

/// How many commands with these body lengths fit in one batch. At least one.
pub(crate) fn batch_len(lengths: impl Iterator<Item = usize>, most: usize, room: usize) -> usize {
    let mut bytes = 0;
    let fitting = lengths.take(most).take_while(|length| {
        bytes += length;
        bytes <= room
    });
    fitting.count().max(1)
}

#[derive(Debug)]
struct Queued {
    forwarded: Forwarded,
    lowest: u64,
    /// Becomes the version of its header.
    level: FormatLevel,
}

/// Queued commands, and uncommitted entries.
///
/// # Invariants
/// - a request is queued or in flight at most once;
/// - at most [`QUEUED_AT_LEADER`] commands are queued, and at most [`ENTRIES_IN_FLIGHT`] entries are in flight;
/// - those entries hold at most [`ENTRY_BYTES`] of commands, or one command. The leader sends no heartbeat while it
///   applies them.
#[derive(Debug, Default)]
pub struct Queue {
    waiting: VecDeque<Queued>,
    seen: Sorted<RequestId, ()>,
    /// The bytes of commands in each entry in flight, oldest first.
    in_flight: VecDeque<usize>,
    /// Until when the next entry waits for more commands.
    pause: Instant,
    dropped: u64,
}

impl Queue {
    /// Queues a command unless it is a duplicate. A full queue drops it, and its sender retries.
    pub fn push(&mut self, forwarded: Forwarded, lowest: u64, level: FormatLevel) {
        if self.waiting.len() >= QUEUED_AT_LEADER || forwarded.body.len() > COMMAND_BYTES {
            self.dropped += 1;
            return;
        }
        if self.seen.insert(forwarded.request, ()).is_none() {
            self.waiting.push_back(Queued {
                forwarded,
                lowest,
                level,
            });
        }
    }

    /// A command of this leadership's entries was applied.
    pub fn applied(&mut self, request: RequestId) {
        self.seen.remove(&request);
    }

    /// An entry of this leadership was applied.
    pub fn entry_applied(&mut self) {
        self.in_flight.pop_front();
    }

    /// Forgets an entry that Raft has dropped. The senders retry its commands.
    pub fn entry_dropped(&mut self, entry: &Entry) {
        self.in_flight.pop_back();
        for command in &entry.commands {
            self.seen.remove(&command.header.request);
        }
    }

    /// Commands dropped because the queue was full.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// The queued commands, if there are at most `most` and no entry is in flight.
    pub fn peek_if_idle(&self, most: usize) -> Option<impl Iterator<Item = &Forwarded>> {
        let few = (1..=most).contains(&self.waiting.len());
        (few && self.in_flight.is_empty())
            .then(|| self.waiting.iter().map(|queued| &queued.forwarded))
    }

    /// The end of the batching delay, if an entry could be proposed.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.may_propose().then_some(self.pause)
    }

    fn may_propose(&self) -> bool {
        self.waiting.front().is_some_and(|next| {
            let fits = next.forwarded.body.len() <= self.room();
            self.in_flight.is_empty() || (fits && self.in_flight.len() < ENTRIES_IN_FLIGHT)
        })
    }

    /// The bytes that the entries in flight leave for another.
    fn room(&self) -> usize {
        ENTRY_BYTES.saturating_sub(self.in_flight.iter().sum())
    }

    /// The next entry to propose, if the limits and the batching delay allow one. `time` is its ledger time.
    pub fn next_entry(&mut self, now: Instant, time: Instant, wall: Timestamp) -> Option<Bytes> {
        if !self.may_propose() {
            return None;
        }
        let is_small = !self.in_flight.is_empty() && self.waiting.len() < COMMANDS_WORTH_ENTRY;
        if is_small && now < self.pause {
            return None;
        }
        self.pause = now + ENTRY_PAUSE;
        let lengths = self.waiting.iter().map(|next| next.forwarded.body.len());
        let count = batch_len(lengths.clone(), COMMANDS_PER_ENTRY, self.room());
        self.in_flight.push_back(lengths.take(count).sum());
        debug_assert!(self.in_flight.len() <= ENTRIES_IN_FLIGHT);
        let commands = self.waiting.drain(..count).map(|queued| Command {
            header: Header {
                version: queued.level.0,
                time,
                wall,
                principal: queued.forwarded.principal,
                request: queued.forwarded.request,
                lowest: queued.lowest,
            },
            module: queued.forwarded.module,
            body: queued.forwarded.body,
        });
        let entry = Entry {
            commands: commands.collect(),
        };
        Some(entry.encode().expect("the bounds of an entry were kept"))
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Generation, NodeId};
    use shoal_ledger::ModuleNumber;

    use super::*;

    fn forwarded(counter: u64) -> Forwarded {
        long(counter, 1)
    }

    fn long(counter: u64, bytes: usize) -> Forwarded {
        Forwarded {
            request: RequestId {
                node: NodeId(1),
                generation: Generation(1),
                counter,
            },
            principal: None,
            module: ModuleNumber(1),
            body: Bytes::from(vec![b'x'; bytes]),
        }
    }

    fn commands(queue: &mut Queue, now: Instant) -> usize {
        let entry = queue.next_entry(now, now, Timestamp::default());
        entry.map_or(0, |bytes| {
            assert!(bytes.len() <= shoal_quorum::limits::ENTRY_BYTES);
            Entry::decode(&bytes).unwrap().commands.len()
        })
    }

    #[test]
    fn a_large_command_gets_its_own_entry() {
        let mut queue = Queue::default();
        let lengths = [1, COMMAND_BYTES, 1, ENTRY_BYTES - 1, 1, COMMAND_BYTES + 1];
        for (counter, bytes) in (1..).zip(lengths) {
            queue.push(long(counter, bytes), 1, FormatLevel::FIRST);
        }
        assert_eq!(queue.dropped(), 1);
        let mut now = Instant::from_nanos(1);
        for count in [1, 1, 2, 1, 0] {
            assert_eq!(commands(&mut queue, now), count);
            now = now + ENTRY_PAUSE;
            // The next command does not fit beside the entry in flight.
            assert_eq!(
                (commands(&mut queue, now), queue.next_deadline()),
                (0, None)
            );
            queue.entry_applied();
        }
    }

    #[test]
    fn the_batching_delay_applies_only_while_an_entry_is_in_flight() {
        let mut queue = Queue::default();
        let start = Instant::from_nanos(1);
        queue.push(forwarded(1), 1, FormatLevel::FIRST);
        assert_eq!(commands(&mut queue, start), 1);
        queue.push(forwarded(2), 1, FormatLevel::FIRST);
        queue.push(forwarded(3), 1, FormatLevel::FIRST);
        assert_eq!(commands(&mut queue, start), 0);
        assert_eq!(queue.next_deadline(), Some(start + ENTRY_PAUSE));
        assert_eq!(commands(&mut queue, start + ENTRY_PAUSE), 2);
        assert_eq!(queue.next_deadline(), None);
        // There is no delay if nothing is in flight, or if the batch is large.
        queue.push(forwarded(4), 1, FormatLevel::FIRST);
        queue.entry_applied();
        queue.entry_applied();
        assert_eq!(commands(&mut queue, start + ENTRY_PAUSE), 1);
        for counter in 5..5 + COMMANDS_WORTH_ENTRY as u64 {
            queue.push(forwarded(counter), 1, FormatLevel::FIRST);
        }
        assert_eq!(
            commands(&mut queue, start + ENTRY_PAUSE),
            COMMANDS_WORTH_ENTRY
        );
    }
}
