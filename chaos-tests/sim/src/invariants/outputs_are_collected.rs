//! Source: ours. The leader gives up on the output of a run only after trying for a minute of true time.

use std::collections::BTreeMap;

use shoal_api::Instant;
use shoal_api::job::JobRunId;
use shoal_controllers::limits::OUTPUT_KEEP;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "the output of a run is stored unless its agent stays silent";

#[derive(Debug, Default)]
pub(super) struct OutputsAreCollected {
    /// The unread runs, each with the times of the first and the latest request.
    unread: BTreeMap<JobRunId, Option<(Instant, Instant)>>,
}

impl Invariant for OutputsAreCollected {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::OutputRequested(run, now) = fact
            && let Some(tried) = self.unread.get_mut(run)
        {
            tried.get_or_insert((*now, *now)).1 = *now;
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let jobs = &state.jobs;
        for (run, tried) in self.unread.extract_if(.., |run, _| !jobs.is_unread(*run)) {
            let lasted = tried.map(|(first, latest)| latest.since(first));
            // Allow 10% less, because the leader's monotonic clock drifts.
            if jobs.ended(run).is_some()
                && jobs.output(run).is_none()
                && lasted < Some(OUTPUT_KEEP * 9 / 10)
            {
                return Err(format!(
                    "the output of {run:?} was dropped after {lasted:?}"
                ));
            }
        }
        for run in jobs.unread() {
            self.unread.entry(run).or_default();
        }
        Ok(())
    }
}
