//! The state of one unfinished batch.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use shoal_api::{Instant, NodeId};

use super::Batch;
use crate::limits;
use crate::message::Attempt;

/// # Invariants
/// - Each task is waiting, bound, or has had its result.
/// - An agent in `reserved` has a reservation of the batch, or its answer is in transit.
/// - `reserved` is empty while no task waits.
#[derive(Debug)]
pub(super) struct Placement {
    pub spec: Batch,
    pub submitted: Instant,
    /// The tasks that were never bound.
    fresh: Range<u32>,
    /// Declined attempts and retries. They go first.
    pub again: VecDeque<Attempt>,
    /// The number of bound attempts.
    pub bound: u32,
    /// When the batch was submitted, or an attempt last ended.
    pub progressed: Instant,
    pub reserved: BTreeSet<NodeId>,
    /// The agents that refused it since the last round.
    pub refused: BTreeSet<NodeId>,
    /// One of them is retiring its pin. A new version of the lane may follow, so the batch keeps waiting.
    pub expects_pin: bool,
    /// When to probe more agents. `None` while no task waits.
    pub widen_at: Option<Instant>,
    pub is_cancelled: bool,
}

impl Placement {
    pub fn new(now: Instant, spec: Batch) -> Placement {
        Placement {
            fresh: 0..spec.count,
            spec,
            submitted: now,
            again: VecDeque::new(),
            bound: 0,
            progressed: now,
            reserved: BTreeSet::new(),
            refused: BTreeSet::new(),
            expects_pin: false,
            widen_at: None,
            is_cancelled: false,
        }
    }

    pub fn waiting(&self) -> usize {
        self.fresh.len() + self.again.len()
    }

    /// Takes the next waiting attempt.
    pub fn pop(&mut self) -> Option<Attempt> {
        self.again.pop_front().or_else(|| {
            Some(Attempt {
                batch: self.spec.id,
                index: self.fresh.next()?,
                number: 0,
            })
        })
    }

    /// Allows probing the agents again that refused it.
    pub fn forget_refusals(&mut self) {
        self.refused.clear();
        self.expects_pin = false;
    }

    /// The number of agents to probe first.
    pub fn first_probes(&self) -> usize {
        match self.spec.key {
            Some(_) => 1,
            None => (self.waiting() * limits::PROBE_RATIO).max(limits::PROBES_MIN),
        }
    }

    /// When the waiting tasks are given up. A batch that is only waiting for its own tasks never is.
    pub fn give_up_at(&self) -> Option<Instant> {
        (self.bound == 0).then(|| self.progressed + self.spec.wait.min(limits::WAIT_MAX))
    }
}
