//! Stores finished runs, their log tails and their durations, within the retention limits.
//!
//! A controller collects the log tails, so that they stay readable without the agent. Agents keep the full logs.

use shoal_api::Timestamp;
use shoal_api::job::JobRunId;
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::jobs::calendar::later;
use crate::jobs::row::{EndedRow, Fate, Mark, OutputRow, TookRow};
use crate::jobs::{Jobs, Section, VERSION, all_of, evict_first, section};
use crate::limits::{JOB_HISTORY, JOB_HISTORY_AGE, JOB_OUTPUTS, JOB_UNREAD, LOCAL_HISTORY};

/// The history of all jobs.
///
/// # Invariants
/// - a run in `outputs` or in `unread` is in `ended`.
#[derive(Clone, Debug)]
pub(crate) struct History {
    ended: Table<JobRunId, EndedRow>,
    /// Log tails, by [`key`].
    outputs: Table<(u64, u64), OutputRow>,
    /// The runs whose log tails are still to be collected, by [`key`].
    unread: Table<(u64, u64), Mark>,
    /// Duration statistics, by job number.
    took: Table<u64, TookRow>,
}

/// The run number comes first, so that keys sort by age.
fn key(id: JobRunId) -> (u64, u64) {
    (id.number, id.job)
}

impl History {
    pub(crate) fn new() -> History {
        History {
            ended: Table::new(section(6)),
            outputs: Table::new(section(13)),
            unread: Table::new(section(14)),
            took: Table::new(section(15)),
        }
    }

    pub(crate) fn read(snapshot: &mut Snapshot) -> Result<History, SnapshotError> {
        Ok(History {
            ended: Table::read(section(6), VERSION, snapshot)?,
            outputs: Table::read(section(13), VERSION, snapshot)?,
            unread: Table::read(section(14), VERSION, snapshot)?,
            took: Table::read(section(15), VERSION, snapshot)?,
        })
    }

    pub(crate) fn sections(&self) -> [&dyn Section; 4] {
        [&self.ended, &self.outputs, &self.unread, &self.took]
    }

    /// A job's history, oldest first.
    fn of(&self, job: u64) -> impl Iterator<Item = (JobRunId, &EndedRow)> {
        let rows = self.ended.range(all_of(job));
        rows.map(|(id, row)| (*id, row))
    }

    /// Adds a row, and evicts the job's oldest rows beyond the limits. `is_of_kind` selects those that share its limit.
    pub(crate) fn insert(
        &mut self,
        id: JobRunId,
        row: EndedRow,
        is_of_kind: impl Fn(&EndedRow) -> bool,
    ) {
        self.ended.insert(id, row);
        for id in self.surplus(id.job, is_of_kind) {
            self.evict(id);
        }
    }

    /// The oldest runs of a job that exceed the limit for one kind, or else the total limit.
    fn surplus(&self, job: u64, is_of_kind: impl Fn(&EndedRow) -> bool) -> Vec<JobRunId> {
        let own = self.of(job).filter(|(_, row)| is_of_kind(row));
        let mut own: Vec<JobRunId> = own.map(|(id, _)| id).collect();
        if own.len() > JOB_HISTORY {
            own.truncate(own.len() - JOB_HISTORY);
            return own;
        }
        let over = self.of(job).count().saturating_sub(LOCAL_HISTORY);
        self.of(job).take(over).map(|(id, _)| id).collect()
    }

    pub(crate) fn update(&mut self, id: JobRunId, edit: impl FnOnce(&mut EndedRow)) -> Option<()> {
        self.ended.update(&id, edit)
    }

    /// Adds `count` further times with the same outcome to a row.
    pub(crate) fn extend(&mut self, id: JobRunId, count: u32, last: Timestamp, ended: Timestamp) {
        self.update(id, |row| {
            let (before, _) = row.more.unwrap_or((0, row.due));
            row.more = Some((before.saturating_add(count), last));
            row.ended = ended;
        });
    }

    /// Evicts a job's rows that are older than [`JOB_HISTORY_AGE`], except its last one.
    pub(crate) fn expire(&mut self, job: u64, now: Timestamp) {
        let before = self.of(job).count().saturating_sub(1);
        let rows = self.of(job).take(before);
        let old = rows.filter(|(_, row)| later(row.ended, JOB_HISTORY_AGE) < now);
        let old: Vec<JobRunId> = old.map(|(id, _)| id).collect();
        for id in old {
            self.evict(id);
        }
    }

    pub(crate) fn remove_job(&mut self, job: u64) {
        for id in Vec::from_iter(self.of(job).map(|(id, _)| id)) {
            self.evict(id);
        }
        self.reset_durations(job);
    }

    pub(crate) fn reset_durations(&mut self, job: u64) {
        self.took.remove(&job);
    }

    /// Adds a successful run to the statistics, measured from its start. Chronos measures from its due time.
    pub(crate) fn record_duration(&mut self, job: u64, run: &EndedRow) {
        let place = run.place.as_ref();
        let begun = place.map_or(run.due, |place| place.started.unwrap_or(place.staged));
        let nanos = run.ended.as_nanos().saturating_sub(begun.as_nanos());
        let millis = u32::try_from(nanos.max(0) / 1_000_000).unwrap_or(u32::MAX);
        let mut took = self.took.get(&job).cloned().unwrap_or_default();
        took.add(millis);
        self.took.insert(job, took);
    }

    /// Merges `row` into its agent's last row if they have the same outcome. Returns whether it did.
    pub(crate) fn merge_with_last(&mut self, job: u64, row: &EndedRow) -> bool {
        let last = self.of(job).filter(|(_, old)| old.taker() == row.taker());
        let same = last.last().filter(|(_, old)| {
            (old.fate, old.local, &old.message) == (row.fate, row.local, &row.message)
        });
        let Some(id) = same.map(|(id, _)| id) else {
            return false;
        };
        let (more, last) = row.more.unwrap_or((0, row.due));
        self.extend(id, more.saturating_add(1), last, row.ended);
        true
    }

    /// The wave of a job's last run, if that was unsuccessful. Marking the job as succeeded completes this wave.
    pub(crate) fn failed_wave(&self, job: u64) -> Option<Timestamp> {
        let (_, last) = self.of(job).last()?;
        match last.fate {
            Fate::Failed | Fate::Killed | Fate::Missed | Fate::Lost => Some(last.due),
            Fate::Succeeded | Fate::Skipped | Fate::Moved => None,
        }
    }

    /// Requests the collection of a run's log tails, unless it has been evicted.
    pub(crate) fn request_output(&mut self, id: JobRunId) {
        if self.ended.contains(&id) {
            self.unread.insert(key(id), Mark);
            evict_first(&mut self.unread, JOB_UNREAD);
        }
    }

    /// Stores the results of a collection. A run without a result is not requested again.
    pub(crate) fn store_outputs(&mut self, found: Vec<(JobRunId, Option<OutputRow>)>) {
        for (id, output) in found {
            let was_wanted = self.unread.remove(&key(id)).is_some();
            let Some(output) = output.filter(|_| was_wanted) else {
                continue;
            };
            debug_assert!(self.ended.contains(&id));
            self.outputs.insert(key(id), output);
            evict_first(&mut self.outputs, JOB_OUTPUTS);
        }
    }

    /// Removes a run and its log tails.
    fn evict(&mut self, id: JobRunId) {
        self.ended.remove(&id);
        self.outputs.remove(&key(id));
        self.unread.remove(&key(id));
    }

    pub(crate) fn check(&self) -> Result<(), String> {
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

impl Jobs {
    /// The finished runs whose log tails are still to be collected, oldest first.
    pub fn unread(&self) -> impl Iterator<Item = JobRunId> {
        let keys = self.history.unread.iter().map(|(key, _)| *key);
        keys.map(|(number, job)| JobRunId { job, number })
    }

    /// Whether a run's log tails are still to be collected.
    pub fn is_unread(&self, id: JobRunId) -> bool {
        self.history.unread.contains(&key(id))
    }

    /// A finished run's log tails, if it had output and that was collected.
    pub fn output(&self, id: JobRunId) -> Option<&OutputRow> {
        self.history.outputs.get(&key(id))
    }

    /// One run of the history.
    pub fn ended(&self, id: JobRunId) -> Option<&EndedRow> {
        self.history.ended.get(&id)
    }

    /// The durations of a job's successful runs.
    pub fn took(&self, job: u64) -> Option<&TookRow> {
        self.history.took.get(&job)
    }

    /// A job's history, oldest first.
    pub fn ended_of(&self, job: u64) -> impl Iterator<Item = (JobRunId, &EndedRow)> {
        self.history.of(job)
    }
}
