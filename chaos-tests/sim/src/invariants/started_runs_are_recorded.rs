//! Source: docs/reference/scheduling.md: the history shows every run that started, as soon as its agent has reported that.

use std::collections::BTreeMap;

use shoal_api::job::JobRunId;
use shoal_api::{TaskKey, TaskState};
use shoal_master::State;

use super::{Fact, Invariant};

/// The invariant's name.
pub const NAME: &str = "the history of a job shows every run that started";

#[derive(Debug, Default)]
pub(super) struct StartedRunsAreRecorded {
    /// Runs that have had a process, and whose start the ledger did not show yet.
    unrecorded: BTreeMap<JobRunId, TaskKey>,
}

/// Whether the ledger has the agent's report that the task ran.
fn is_reported(state: &State, task: &TaskKey) -> bool {
    let statuses = state
        .offers
        .task(task)
        .map(|row| &row.statuses)
        .or_else(|| {
            let mut completed = state.offers.completed_tasks().rev();
            Some(&completed.find(|row| row.assignment.key == *task)?.statuses)
        });
    let mut statuses = statuses.into_iter().flatten();
    statuses.any(|status| status.state == TaskState::Running)
}

impl Invariant for StartedRunsAreRecorded {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Started { task, .. } = fact
            && let Some(id) = JobRunId::parse(task.task.as_str())
        {
            self.unrecorded.insert(id, (*task).clone());
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let place = |id: JobRunId| state.jobs.ended(id)?.place.as_ref();
        self.unrecorded.retain(|id, _| {
            state.jobs.run(*id).is_some() || place(*id).is_some_and(|place| place.started.is_none())
        });
        let mut ended = self
            .unrecorded
            .iter()
            .filter(|(id, _)| place(**id).is_some());
        match ended.find(|(_, task)| is_reported(state, task)) {
            Some((_, task)) => Err(format!("{task} ran, but the history shows no start")),
            None => Ok(()),
        }
    }
}
