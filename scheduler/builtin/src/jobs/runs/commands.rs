//! Commands about individual runs: manual starts, cancellation, progress and completion callbacks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::TaskState;
use shoal_api::job::{Completion, JobName, JobRefusal, JobRunId, Switch};
use shoal_api::task::Exit;

use crate::jobs::calendar::Series;
use crate::jobs::history::Omission;
use crate::jobs::{
    Cause, Consequence, EndedRow, Fate, Jobs, Moment, OutputRow, RunRow, Seen, Stage,
};
use crate::reasons::reason;

/// A command about individual runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOrder {
    /// Starts a run, or records it as skipped if the job is disabled. Source: Chronos.
    Ask {
        job: JobName,
        /// Appended to its command.
        arguments: Option<Arc<str>>,
    },
    /// Cancels those of these runs that are still queued or blocked.
    Drop(Vec<JobRunId>),
    /// Reports a run's progress.
    Progress {
        job: JobName,
        run: JobRunId,
        /// The number of additional elements processed.
        elements: u64,
    },
    /// The completion callback of an asynchronous job.
    Finish {
        job: JobName,
        run: JobRunId,
        /// 0 means success.
        status: i32,
    },
    /// Stores log tails. `None` if a run had no output, or its files are gone.
    Wrote(Vec<(JobRunId, Option<OutputRow>)>),
}

fn waits(run: &RunRow) -> bool {
    run.pin.is_none() && matches!(run.stage, Stage::Waiting | Stage::Behind)
}

impl Jobs {
    /// The queued and blocked runs, which [`RunOrder::Drop`] can cancel.
    pub fn waiting(&self) -> impl Iterator<Item = JobRunId> {
        let rows = self.runs.iter().filter(|(_, row)| waits(row));
        rows.map(|(id, _)| *id)
    }

    pub(crate) fn order(
        &mut self,
        order: RunOrder,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        match order {
            RunOrder::Ask { job, arguments } => {
                let row = self.catalog.get(&job);
                let off = row.filter(|row| row.spec.switch == Switch::Off);
                let Some(number) = off.map(|row| row.number) else {
                    return self.start(job, arguments, now, out);
                };
                let series = Series::of(now.wall);
                self.record_omitted(number, Cause::Hand, series, &Omission::Off, now);
                Ok(())
            }
            RunOrder::Drop(runs) => {
                for id in runs {
                    self.drop_waiting(id, now);
                }
                Ok(())
            }
            RunOrder::Progress { job, run, elements } => self.progress(job, run, elements),
            RunOrder::Finish { job, run, status } => self.finish(job, run, status, now, out),
            RunOrder::Wrote(found) => {
                self.history.store_outputs(found);
                Ok(())
            }
        }
    }

    /// Starts a manual run.
    pub(crate) fn start(
        &mut self,
        job: JobName,
        arguments: Option<Arc<str>>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        let number = self.catalog.require(&job)?.number;
        let run = RunRow {
            arguments,
            ..RunRow::new(now.wall, Cause::Hand)
        };
        self.admit(number, run, &[], now, out);
        Ok(())
    }

    fn drop_waiting(&mut self, id: JobRunId, now: Moment) {
        if self.runs.get(&id).is_some_and(waits) {
            let why = reason(
                now.level,
                "dropped with the other queued runs",
                "dropped with all that waited",
            );
            self.close(id, Fate::Killed, why, now);
            self.unblock(id.job);
            self.finish_schedule(id.job, now);
        }
    }

    /// Also updates a run in the history, because the last report may arrive after the run has ended.
    fn progress(&mut self, job: JobName, run: JobRunId, elements: u64) -> Result<(), JobRefusal> {
        if self.catalog.require(&job)?.number != run.job {
            return Err(JobRefusal::NoRun(job));
        }
        let add = |row: &mut EndedRow| row.elements = row.elements.saturating_add(elements);
        let active = self.runs.add_progress(run, elements);
        let known = active.or_else(|| self.history.update(run, add));
        known.ok_or(JobRefusal::NoRun(job))
    }

    fn finish(
        &mut self,
        job: JobName,
        id: JobRunId,
        status: i32,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        let row = self.catalog.require(&job)?;
        if row.spec.completion != Completion::Call {
            return Err(JobRefusal::NotCalled(job));
        }
        let run = self.runs.get(&id).filter(|_| id.job == row.number);
        let run = run.filter(|run| run.pin.is_none());
        let run = run.filter(|run| run.is_placed());
        let Some(run) = run.cloned() else {
            return Err(JobRefusal::NoRun(job));
        };
        let state = match status {
            0 => TaskState::Finished,
            _ => TaskState::Failed,
        };
        let message = match status {
            0 => String::new(),
            status => reason(
                now.level,
                format!("its completion was reported with status {status}"),
                format!("somebody said that it ended with status {status}"),
            ),
        };
        let seen = Seen {
            state,
            reason: None,
            at: now.wall,
            exit: u8::try_from(status).ok().map(Exit::Code),
            message: &Arc::from(message),
        };
        self.complete_run(id, run, &seen, now, out);
        self.unblock(id.job);
        Ok(())
    }
}
