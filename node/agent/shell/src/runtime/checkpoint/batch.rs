//! Batches checkpoint records, and decides when to append them or to compact the log.

use shoal_agent::frames::Frames;
use shoal_agent::{Agent, Record, Ticket};
use shoal_api::framework::SERVICES_FRAMEWORK;
use tokio::time::Instant;

use super::store::Store;
use crate::limits;

/// Group commit for the checkpoint log: the records that arrive during one write share the next sync.
///
/// Invariants:
/// - Tickets arrive in order, so acknowledging the last one of a batch acknowledges all of it.
/// - At most one write is in flight.
/// - The batch holds at most [`limits::UNWRITTEN_BYTES`], even while the disk is full.
#[derive(Debug)]
pub struct Checkpointer {
    store: Store,
    batch: Batch,
}

#[derive(Debug, Default)]
struct Batch {
    frames: Frames,
    last: Ticket,
    /// Records were dropped at the size limit, so the next write must be a full snapshot.
    overflowed: bool,
    /// An output waits for one of the records.
    urgent: bool,
    /// False if the records only confirm services' updates. Those wait for the next record, because a master
    /// repeats a lost confirmation.
    needs_timer: bool,
    deadline: Option<Instant>,
}

impl Checkpointer {
    pub fn new(store: Store) -> Checkpointer {
        let batch = Batch::default();
        Checkpointer { store, batch }
    }

    pub fn push(&mut self, ticket: Ticket, record: &Record) {
        let batch = &mut self.batch;
        debug_assert!(ticket.0 >= batch.last.0, "tickets are out of order");
        batch.frames.push(record);
        batch.last = ticket;
        batch.urgent |= record.is_urgent();
        batch.needs_timer |= !matches!(record, Record::Durable { task, .. } if task.framework.as_str() == SERVICES_FRAMEWORK);
        if batch.frames.len() > limits::UNWRITTEN_BYTES {
            batch.frames = Frames::default();
            batch.overflowed = true;
        }
    }

    /// When to call [`Self::flush`] for a batch that is not urgent.
    pub fn deadline(&self) -> Option<Instant> {
        self.batch.deadline
    }

    /// Makes the pending records urgent. The next [`Self::poll`] with an idle store writes them.
    pub fn flush(&mut self) {
        self.batch.deadline = None;
        self.batch.urgent = self.batch.overflowed || !self.batch.frames.is_empty();
    }

    /// Completes the write in flight.
    pub fn written(&mut self) {
        debug_assert!(self.store.is_busy(), "no write is in flight");
        self.store.done();
    }

    /// Writes the batch if it is due, or else sets its deadline.
    pub fn poll(&mut self, agent: &Agent) {
        let batch = &mut self.batch;
        if batch.urgent || batch.overflowed || batch.frames.is_long() {
            self.write(agent);
        } else if !batch.frames.is_empty()
            && batch.deadline.is_none()
            && (batch.needs_timer || agent.awaits_all_records())
        {
            batch.deadline = Some(Instant::now() + limits::WRITE_DELAY);
        }
    }

    fn write(&mut self, agent: &Agent) {
        if self.store.is_busy() {
            return;
        }
        let mut batch = std::mem::take(&mut self.batch);
        if batch.overflowed || self.store.needs_compaction() {
            // The snapshot covers every record that the state machine has emitted, including this batch.
            batch.frames = Frames::default();
            for record in agent.image() {
                batch.frames.push(&record);
            }
            self.store.rewrite(batch.frames.take(), batch.last);
        } else {
            self.store.append(batch.frames.take(), batch.last);
        }
    }
}
