//! The connection slots of a listener, and eviction when all are in use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use super::pace::{Pace, Waiting};

/// At most one in this many connections is evicted at a time.
const BATCH: usize = 64;

/// The connection slots of one listener.
#[derive(Debug)]
pub struct Seats {
    base: Instant,
    limit: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    next: u64,
    paces: BTreeMap<u64, Arc<Pace>>,
}

/// The result of requesting a slot.
#[derive(Debug)]
pub enum Entry {
    /// A slot, and the number of waiting connections that were evicted for it.
    Seated(Seat, usize),
    /// All slots belong to connections that are busy with a request.
    Full,
}

/// A connection slot, which is released when dropped.
#[derive(Debug)]
pub struct Seat {
    seats: Arc<Seats>,
    number: u64,
    pace: Arc<Pace>,
}

impl Seats {
    /// Creates `limit` slots.
    pub fn new(limit: usize) -> Arc<Seats> {
        Arc::new(Seats {
            base: Instant::now(),
            limit,
            taken: Mutex::default(),
        })
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Finds a slot for a newly accepted connection.
    pub fn enter(self: &Arc<Seats>) -> Entry {
        let mut taken = self.taken();
        let mut evicted = 0;
        if taken.paces.len() >= self.limit {
            evicted = taken.make_room();
            if evicted == 0 {
                return Entry::Full;
            }
        }
        let number = taken.next;
        taken.next += 1;
        let pace = Arc::new(Pace::new(self.base));
        taken.paces.insert(number, Arc::clone(&pace));
        let seat = Seat {
            seats: Arc::clone(self),
            number,
            pace,
        };
        Entry::Seated(seat, evicted)
    }
}

impl Taken {
    /// Evicts the connections that have waited longest for their clients. It evicts a batch,
    /// because a full scan for each new connection would be slow under load.
    fn make_room(&mut self) -> usize {
        let mut waiting: Vec<(Waiting, u64)> = self
            .paces
            .iter()
            .filter_map(|(number, pace)| Some((pace.waiting()?, *number)))
            .collect();
        waiting.sort_unstable();
        waiting.truncate((self.paces.len() / BATCH).max(1));
        let mut evicted = 0;
        for (since, number) in waiting {
            // A connection that has become busy meanwhile is kept.
            if self.paces[&number].evict(since) {
                self.paces.remove(&number);
                evicted += 1;
            }
        }
        evicted
    }
}

impl Seat {
    /// The state of the connection in this slot.
    pub fn pace(&self) -> &Arc<Pace> {
        &self.pace
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.pace.close();
        self.seats.taken().paces.remove(&self.number);
    }
}
