//! Source: docs/reference/scheduling.md: a run that was seen to start is started again only if its job's delivery is
//! `at-least-once`.

use std::collections::BTreeMap;

use shoal_api::job::{Delivery, JobRunId};
use shoal_api::{TaskState, Timestamp};
use shoal_builtin::jobs::{Fate, Stage};

use super::{Fact, Invariant};

/// The invariant's name.
pub const NAME: &str = "a started job run restarts only if its delivery is at-least-once";

#[derive(Debug, Default)]
pub(super) struct DeliveryIsKept {
    /// The running runs of the last ledger that must not restart, with when their job was written.
    running: BTreeMap<JobRunId, Timestamp>,
}

impl Invariant for DeliveryIsKept {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let jobs = &state.jobs;
        for (id, written) in std::mem::take(&mut self.running) {
            let job = jobs.numbered(id.job);
            let is_unedited = job.is_some_and(|(_, row)| row.written == written);
            if is_unedited && jobs.ended(id).is_some_and(|row| row.fate == Fate::Moved) {
                return Err(format!("{id:?} was running, and starts again"));
            }
        }
        for (_, row) in jobs.jobs() {
            let runs = jobs.runs_of(row.number).filter(|(_, run)| {
                let is_running = matches!(
                    run.stage,
                    Stage::Placed {
                        state: TaskState::Running,
                        ..
                    }
                );
                is_running && row.spec.delivery != Delivery::AtLeastOnce
            });
            self.running.extend(runs.map(|(id, _)| (id, row.written)));
        }
        Ok(())
    }
}
