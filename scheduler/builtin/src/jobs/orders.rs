//! What is ordered of runs, and what they or others say of them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::TaskState;
use shoal_api::job::{Completion, JobName, JobRefusal, JobRunId, Switch};
use shoal_api::task::Exit;

use super::calendar::Series;
use super::history::Why;
use super::{Cause, Consequence, Fate, Jobs, Moment, OutputRow, RunRow, Seen, Stage};
use crate::reasons::reason;

/// Something about runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOrder {
    /// Run a job now if it is on; else its history says that it was left out. Source: Chronos, facts 2.
    Ask {
        /// Which.
        job: JobName,
        /// Appended to its command.
        arguments: Option<Arc<str>>,
    },
    /// These do not begin, as far as they have not.
    Drop(Vec<JobRunId>),
    /// One has worked off more.
    Progress {
        /// Of which job.
        job: JobName,
        /// Which.
        run: JobRunId,
        /// So much more.
        elements: u64,
    },
    /// One is over whose job is over when somebody says so.
    Finish {
        /// Of which job.
        job: JobName,
        /// Which.
        run: JobRunId,
        /// How it ended: 0 is a success.
        status: i32,
    },
    /// This is the end of what they wrote; of one that wrote nothing, or whose files are gone, there is none.
    Wrote(Vec<(JobRunId, Option<OutputRow>)>),
}

fn waits(run: &RunRow) -> bool {
    run.pin.is_none() && matches!(run.stage, Stage::Waiting | Stage::Behind)
}

impl Jobs {
    /// Runs that can be dropped, as they have no task so far.
    pub fn waiting(&self) -> impl Iterator<Item = JobRunId> {
        let rows = self.runs.iter().filter(|(_, row)| waits(row));
        rows.map(|(id, _)| *id)
    }

    pub(super) fn order(
        &mut self,
        order: RunOrder,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        match order {
            RunOrder::Ask { job, arguments } => {
                let row = self.jobs.get(&job);
                let off = row.filter(|row| row.spec.switch == Switch::Off);
                let Some(number) = off.map(|row| row.number) else {
                    return self.start(job, arguments, now, out);
                };
                let series = Series::of(now.wall);
                self.leave_out(number, Cause::Hand, series, &Why::Off, now);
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
                self.keep_outputs(found);
                Ok(())
            }
        }
    }

    /// Runs a job now, whatever its schedule says.
    pub(super) fn start(
        &mut self,
        job: JobName,
        arguments: Option<Arc<str>>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> Result<(), JobRefusal> {
        let number = self.number_of(job)?;
        let run = RunRow {
            arguments,
            ..RunRow::new(now.wall, Cause::Hand)
        };
        self.admit(number, run, &[], now, out);
        Ok(())
    }

    fn drop_waiting(&mut self, id: JobRunId, now: Moment) {
        if self.runs.get(&id).is_some_and(waits) {
            self.close(
                id,
                Fate::Killed,
                reason(
                    now.level,
                    "dropped with the other queued runs",
                    "dropped with all that waited",
                ),
                now,
            );
            self.advance(id.job);
            self.finish_schedule(id.job, now);
        }
    }

    /// A run may say so until it is forgotten, as its last word may be late.
    fn progress(&mut self, job: JobName, run: JobRunId, elements: u64) -> Result<(), JobRefusal> {
        if self.number_of(job.clone())? != run.job {
            return Err(JobRefusal::NoRun(job));
        }
        let add = |done: &mut u64| *done = done.saturating_add(elements);
        let open = self.runs.update(&run, |row| add(&mut row.elements));
        let known = open.or_else(|| self.ended.update(&run, |row| add(&mut row.elements)));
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
        let row = self.jobs.get(&job);
        let row = row.ok_or_else(|| JobRefusal::NotFound(job.clone()))?;
        if row.spec.completion != Completion::Call {
            return Err(JobRefusal::NotCalled(job));
        }
        let run = self.runs.get(&id).filter(|_| id.job == row.number);
        let run = run.filter(|run| run.pin.is_none());
        let run = run.filter(|run| matches!(run.stage, Stage::Placed { .. }));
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
        self.ended_as(id, run, &seen, now, out);
        self.advance(id.job);
        Ok(())
    }
}
