//! The slots of one pin: which are free, and which are offered to a placer.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::Instant;
use shoal_api::lane::LanePin;
use shoal_api::task::Assignment;

use super::LaneView;
use super::queue::Queue;
use crate::{StreamId, limits};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Serving,
    /// It is being killed, and waits for its last task.
    Retired,
}

/// An offer of a slot that the placer has not answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    pub stream: StreamId,
    /// Until when it holds the slot. `None` afterwards: its stream then gets no further offer until it answers.
    pub holds_until: Option<Instant>,
}

/// # Invariants
/// - `busy` and the tickets that hold a slot are together at most `lane.slots`.
#[derive(Debug)]
pub(super) struct Pin {
    pub assignment: Arc<Assignment>,
    pub lane: Arc<LanePin>,
    pub phase: Phase,
    pub busy: u32,
    pub queue: Queue,
    /// At most one per slot and stream.
    pub tickets: BTreeMap<u64, Ticket>,
    /// When the queue last advanced or was empty.
    pub moved: Instant,
    pub accepted: u64,
    pub succeeded: u64,
    pub failed: u64,
}

impl Pin {
    pub fn new(assignment: Arc<Assignment>, busy: u32) -> Pin {
        let lane = assignment.spec.lane_pin().expect("the task is a pin");
        Pin {
            lane: Arc::clone(lane),
            assignment,
            phase: Phase::Serving,
            busy,
            queue: Queue::default(),
            tickets: BTreeMap::new(),
            moved: Instant::ZERO,
            accepted: 0,
            succeeded: 0,
            failed: 0,
        }
    }

    /// When the held slots are released.
    pub fn holds(&self) -> impl Iterator<Item = Instant> {
        self.tickets.values().filter_map(|one| one.holds_until)
    }

    pub fn has_free_slot(&self) -> bool {
        self.busy as usize + self.holds().count() < self.lane.slots as usize
    }

    pub fn release_holds(&mut self, now: Instant) {
        for ticket in self.tickets.values_mut() {
            ticket.holds_until.take_if(|until| *until <= now);
        }
    }

    pub fn is_stuck(&self, now: Instant) -> bool {
        !self.queue.is_empty() && now.since(self.moved) >= limits::STUCK
    }

    pub fn view(&self, now: Instant) -> LaneView {
        LaneView {
            lane: Arc::clone(&self.lane.lane),
            pin: Arc::clone(&self.assignment),
            is_retired: self.phase == Phase::Retired,
            slots: self.lane.slots,
            busy: self.busy,
            queued: self.queue.len(),
            is_stuck: self.is_stuck(now),
            accepted: self.accepted,
            succeeded: self.succeeded,
            failed: self.failed,
        }
    }
}
