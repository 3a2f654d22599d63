//! The reservations that wait for a pin's slots. Streams take turns, and so do the batches of one stream.

use std::collections::VecDeque;

use crate::message::{BatchId, Reserve};
use crate::{StreamId, limits};

/// What became of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queued {
    New,
    Extended,
    Full,
}

/// # Invariants
/// - No stream is without a reservation, and no reservation is without a slot.
/// - `len` is the number of reservations, and at most [`limits::QUEUE`].
#[derive(Debug, Default)]
pub(super) struct Queue {
    streams: VecDeque<(StreamId, VecDeque<Reserve>)>,
    len: usize,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn position(&self, stream: StreamId) -> Option<usize> {
        self.streams.iter().position(|(other, _)| *other == stream)
    }

    pub fn contains(&self, stream: StreamId, batch: BatchId) -> bool {
        let has_batch = |at: usize| self.streams[at].1.iter().any(|one| one.batch == batch);
        self.position(stream).is_some_and(has_batch)
    }

    pub fn push(&mut self, stream: StreamId, Reserve { batch, slots }: Reserve) -> Queued {
        let (at, slots) = (
            self.position(stream),
            slots.clamp(1, limits::RESERVED_SLOTS),
        );
        let known = at.and_then(|at| self.streams[at].1.iter_mut().find(|one| one.batch == batch));
        if let Some(known) = known {
            known.slots = (known.slots + slots).min(limits::RESERVED_SLOTS);
            return Queued::Extended;
        }
        if self.len >= limits::QUEUE {
            return Queued::Full;
        }
        let reserve = Reserve { batch, slots };
        match at {
            Some(at) => self.streams[at].1.push_back(reserve),
            None => self.streams.push_back((stream, VecDeque::from([reserve]))),
        }
        self.len += 1;
        Queued::New
    }

    /// Grants one slot to the next stream that is eligible.
    pub fn pop(&mut self, is_eligible: impl Fn(StreamId) -> bool) -> Option<(StreamId, BatchId)> {
        let at = self.streams.iter().position(|(one, _)| is_eligible(*one))?;
        let (stream, mut batches) = self.streams.remove(at)?;
        let Reserve { batch, slots } = batches.pop_front()?;
        match slots - 1 {
            0 => self.len -= 1,
            slots => batches.push_back(Reserve { batch, slots }),
        }
        if !batches.is_empty() {
            self.streams.push_back((stream, batches));
        }
        Some((stream, batch))
    }

    /// Removes the reservations of a stream for the selected batches.
    pub fn remove(&mut self, stream: StreamId, is_selected: impl Fn(BatchId) -> bool) {
        let Some(at) = self.position(stream) else {
            return;
        };
        let batches = &mut self.streams[at].1;
        self.len -= batches.len();
        batches.retain(|one| !is_selected(one.batch));
        self.len += batches.len();
        if batches.is_empty() {
            self.streams.remove(at);
        }
    }

    /// Removes and returns all reservations.
    pub fn take(&mut self) -> Vec<(StreamId, BatchId)> {
        let streams = std::mem::take(self).streams.into_iter();
        streams
            .flat_map(|(stream, all)| all.into_iter().map(move |one| (stream, one.batch)))
            .collect()
    }
}
