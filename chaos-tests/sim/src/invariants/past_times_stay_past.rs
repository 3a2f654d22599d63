//! Source: docs/reference/scheduling.md: a new job runs at most once for the times before its creation, and an edit runs no
//! past time.

use std::collections::BTreeMap;

use shoal_api::Timestamp;
use shoal_api::job::{Schedule, Trigger};
use shoal_builtin::jobs::{Cause, JobRow, calendar};

use super::{Fact, Invariant};

/// The invariant's name.
pub const NAME: &str = "only a new job runs a past time, and only the latest one";

#[derive(Debug, Default)]
pub(super) struct PastTimesStayPast {
    /// By the start of each schedule: its latest time that was past when it was written.
    passed: BTreeMap<Timestamp, Timestamp>,
    /// By job number: the start of the first schedule that the job was seen with.
    created: BTreeMap<u64, Timestamp>,
}

impl PastTimesStayPast {
    fn judge(&self, row: &JobRow, schedule: &Schedule, due: Timestamp) -> Result<(), String> {
        let Some(last) = self.passed.get(&schedule.first) else {
            return Ok(());
        };
        // A run of the previous schedule may still be there.
        let is_own = !calendar::between(schedule, due, due, 1).is_empty();
        let is_new = self.created.get(&row.number) == Some(&schedule.first);
        if !is_own || due > *last || (is_new && due == *last) {
            return Ok(());
        }
        let (job, written) = (row.number, if is_new { "created" } else { "edited" });
        Err(format!(
            "job {job} runs for {due}, but was {written} after {last}"
        ))
    }
}

impl Invariant for PastTimesStayPast {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::JobWritten(write) = fact
            && let Trigger::Schedule(schedule) = &write.spec.trigger
            && let Some(last) = write.last_passed()
        {
            self.passed.entry(schedule.first).or_insert(last);
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        for (_, row) in state.jobs.jobs() {
            let Trigger::Schedule(schedule) = &row.spec.trigger else {
                // The job may later inherit a new job's schedule, so forget its old one.
                self.created.remove(&row.number);
                continue;
            };
            self.created.entry(row.number).or_insert(schedule.first);
            let runs = state.jobs.runs_of(row.number);
            for (_, run) in runs.filter(|(_, run)| run.cause == Cause::Time) {
                self.judge(row, schedule, run.due)?;
            }
        }
        Ok(())
    }
}
