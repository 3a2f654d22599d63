//! Jobs after a restore or a forced recovery.
//!
//! The ledger has lost an unknown part of its history, so any time or queued run may have run already. None of them
//! runs unless a user asks. The lost period ends with the first jobs entry of the new leader, because the old cluster
//! may still have run while the backup was restored.

use shoal_api::Timestamp;
use shoal_api::job::{JobRunId, News};

use crate::jobs::history::Omission;
use crate::jobs::{Counter, Fate, Jobs, Moment, level1};

impl Jobs {
    /// Begins a new incarnation of the cluster, whose numbers are above `last`.
    pub fn begin_incarnation(&mut self, last: u64, now: Moment) {
        for counter in [Counter::LastJob, Counter::LastRun, Counter::LastLetter] {
            self.set(counter, last.max(self.counter(counter)));
        }
        if level1::catches_up_after_restore(now.level) {
            return;
        }
        self.set(Counter::LastRestored, last);
        self.counters.remove(&Counter::RestoredUntil);
        let runs = self.runs.iter();
        let queued = runs.filter(|(_, run)| !run.is_placed());
        let queued: Vec<(JobRunId, bool)> =
            queued.map(|(id, run)| (*id, run.pin.is_some())).collect();
        let why = Omission::Restored.message(now.level);
        for (id, is_pin) in queued {
            if is_pin {
                self.drop_queued_pin(id);
                continue;
            }
            let missed = self.close(id, Fate::Missed, &why, now);
            self.notify(id.job, News::Lateness, missed, &why, now);
            self.finish_schedule(id.job, now);
        }
    }

    /// Whether the ledger was restored and the end of the period of lost history is not recorded yet.
    pub(crate) fn is_restoring(&self) -> bool {
        self.counters.contains(&Counter::LastRestored)
            && !self.counters.contains(&Counter::RestoredUntil)
    }

    /// Records the end of the lost period, if it is still open.
    pub(crate) fn finish_restore(&mut self, now: Moment) {
        if !self.is_restoring() {
            return;
        }
        self.set(Counter::RestoredUntil, now.wall.as_nanos().max(0) as u64);
        // An agent that receives a local job again would start from the progress in the backup.
        let locals: Vec<u64> = self.locals().collect();
        locals
            .into_iter()
            .for_each(|job| self.end_suspension(job, now));
    }

    /// Ends the lost period now, if a clock that was ahead has recorded its end.
    pub(crate) fn shorten_lost_period(&mut self, now: Moment) {
        let now = now.wall.as_nanos().max(0) as u64;
        if self.counter(Counter::RestoredUntil) > now {
            self.set(Counter::RestoredUntil, now);
        }
    }

    /// Whether the job or run with this number was created before the last restore.
    pub(crate) fn is_restored(&self, number: u64) -> bool {
        let last = self.counters.get(&Counter::LastRestored);
        last.is_some_and(|last| number <= last.0)
    }

    /// The end of the lost period, or 1970 if there is none.
    pub(crate) fn restored_until(&self) -> Timestamp {
        Timestamp::from_nanos(self.counter(Counter::RestoredUntil) as i64)
    }

    /// The end of the lost period, if `at` is a time of `job` within that period.
    pub(crate) fn lost_until(&self, job: u64, at: Timestamp) -> Option<Timestamp> {
        let until = self.restored_until();
        (self.is_restored(job) && at <= until).then_some(until)
    }
}
