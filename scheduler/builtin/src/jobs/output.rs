//! The log tails of finished runs. They stay readable without the agent, for as long as the run is in the history.
//!
//! A controller collects them. Agents keep the full logs.

use shoal_api::job::JobRunId;

use super::row::Mark;
use super::{EndedRow, Jobs, OutputRow};
use crate::limits::{JOB_OUTPUTS, JOB_UNREAD};

/// The run number comes first, so that keys sort by age.
fn key(id: JobRunId) -> (u64, u64) {
    (id.number, id.job)
}

impl Jobs {
    /// The finished runs whose log tails are still to be collected, oldest first.
    pub fn unread(&self) -> impl Iterator<Item = JobRunId> {
        let keys = self.unread.iter().map(|(key, _)| *key);
        keys.map(|(number, job)| JobRunId { job, number })
    }

    /// Whether a run's log tails are still to be collected.
    pub fn is_unread(&self, id: JobRunId) -> bool {
        self.unread.contains(&key(id))
    }

    /// A finished run's log tails, if it had output and that was collected.
    pub fn output(&self, id: JobRunId) -> Option<&OutputRow> {
        self.outputs.get(&key(id))
    }

    /// One run of the history.
    pub fn ended(&self, id: JobRunId) -> Option<&EndedRow> {
        self.ended.get(&id)
    }

    /// Requests the collection of a run's log tails.
    pub(super) fn want_output(&mut self, id: JobRunId) {
        self.unread.insert(key(id), Mark);
        if self.unread.len() > JOB_UNREAD
            && let Some(oldest) = self.unread.first().map(|(key, _)| *key)
        {
            self.unread.remove(&oldest);
        }
    }

    /// Stores the results of a collection. A run without a result is not requested again.
    pub(super) fn keep_outputs(&mut self, found: Vec<(JobRunId, Option<OutputRow>)>) {
        for (id, output) in found {
            let was_wanted = self.unread.remove(&key(id)).is_some();
            let Some(output) = output.filter(|_| was_wanted) else {
                continue;
            };
            self.outputs.insert(key(id), output);
            if self.outputs.len() > JOB_OUTPUTS
                && let Some(oldest) = self.outputs.first().map(|(key, _)| *key)
            {
                self.outputs.remove(&oldest);
            }
        }
    }

    /// Removes a run and its log tails.
    pub(super) fn forget(&mut self, id: JobRunId) {
        self.ended.remove(&id);
        self.outputs.remove(&key(id));
        self.unread.remove(&key(id));
    }

    pub(super) fn check_outputs(&self) -> Result<(), String> {
        let outputs = self.outputs.iter().map(|(key, _)| *key);
        let unread = self.unread.iter().map(|(key, _)| *key);
        for (number, job) in outputs.chain(unread) {
            let id = JobRunId { job, number };
            if !self.ended.contains(&id) {
                return Err(format!("{id:?}"));
            }
        }
        Ok(())
    }
}
