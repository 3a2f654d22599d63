//! The invariants of lanes.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::task::Assignment;
use shoal_api::{Instant, TaskKey};
use shoal_lanes::message::{Attempt, BatchId, Fate};
use shoal_lanes::placer::TaskResult;

use crate::cluster::processes::Keeper;
use crate::report::Violation;

/// Each process occupies a slot of a pin that the ledger holds.
pub const SLOTS_ARE_RESERVED: &str = "lane tasks fit the slots of their pin";
/// No attempt starts twice.
pub const ATTEMPTS_START_ONCE: &str = "an attempt starts at most once";
/// Each task gets one result while its placer lives, and the result is true.
pub const RESULTS_ARE_TRUE: &str = "each lane task has one true result";
/// Masters never hear of lane tasks.
pub const LEDGER_IS_SPARED: &str = "lane tasks cause no ledger entries";

/// What has happened so far, and the first violation.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    pub now: Instant,
    pub violation: Option<Violation>,
    started: BTreeSet<Attempt>,
    not_started: BTreeSet<Attempt>,
    /// The tasks of each unfinished batch that have no result yet.
    pub open: BTreeMap<BatchId, BTreeSet<u32>>,
    pub counts: BTreeMap<&'static str, u64>,
}

impl Checks {
    pub fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    pub fn require(&mut self, holds: bool, invariant: &'static str, detail: impl Fn() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(Violation {
                at: self.now,
                invariant,
                detail: detail(),
            });
        }
    }

    /// A process has started. `slots` are those of its pin, if the ledger holds it.
    pub fn spawned(&mut self, task: &Assignment, keeper: &Keeper, slots: Option<u32>) {
        let lane_task = task.spec.lane_task().expect("a pin has no process");
        let attempt = Attempt {
            batch: lane_task.batch.into(),
            index: lane_task.index,
            number: lane_task.attempt,
        };
        let is_first = self.started.insert(attempt);
        self.require(is_first, ATTEMPTS_START_ONCE, || {
            format!("{attempt:?} started again")
        });
        self.require(
            !self.not_started.contains(&attempt),
            RESULTS_ARE_TRUE,
            || format!("{attempt:?} started after it was reported as not started"),
        );
        let (pin, slots) = (&lane_task.pin, slots.unwrap_or(0));
        let running = running_in(keeper, pin);
        self.require(running <= slots as usize, SLOTS_ARE_RESERVED, || {
            format!("{pin} has {running} processes in {slots} slots")
        });
    }

    /// The ledger has freed the resources of a pin.
    pub fn freed(&mut self, pin: &TaskKey, keeper: &Keeper) {
        let running = running_in(keeper, pin);
        self.require(running == 0, SLOTS_ARE_RESERVED, || {
            format!("{pin} was freed with {running} processes")
        });
    }

    /// A placer has reported the result of an attempt.
    pub fn reported(&mut self, result: &TaskResult) {
        let (attempt, fate) = (result.attempt, result.outcome.fate());
        let has_started = self.started.contains(&attempt);
        let (is_true, name) = match fate {
            Fate::Ended => (has_started, "ended"),
            Fate::NotStarted => (
                !has_started && self.not_started.insert(attempt),
                "not started",
            ),
            Fate::Unknown => (true, "unknown"),
        };
        self.count(name);
        self.require(is_true, RESULTS_ARE_TRUE, || {
            format!("{attempt:?} is not {fate:?}")
        });
    }

    /// That result is the final one of its task.
    pub fn concluded(&mut self, attempt: Attempt) {
        let open = self.open.get_mut(&attempt.batch);
        let is_first = open.is_some_and(|open| open.remove(&attempt.index));
        self.require(is_first, RESULTS_ARE_TRUE, || {
            format!("{attempt:?} is a second result")
        });
    }

    pub fn done(&mut self, batch: BatchId) {
        let open = self.open.remove(&batch);
        let is_complete = open.as_ref().is_some_and(BTreeSet::is_empty);
        self.require(is_complete, RESULTS_ARE_TRUE, || {
            format!("batch {batch} is done without results for {open:?}")
        });
    }
}

fn running_in(keeper: &Keeper, pin: &TaskKey) -> usize {
    let running = keeper.processes().filter(|process| process.runs());
    let tasks = running.filter_map(|process| process.assignment.spec.lane_task());
    tasks.filter(|task| task.pin == *pin).count()
}
