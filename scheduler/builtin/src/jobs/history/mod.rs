//! Records finished runs, and times without a run, in the history.

pub(super) mod store;

use std::sync::Arc;

use shoal_api::Timestamp;
use shoal_api::job::{JobRunId, News};
use shoal_api::task::Exit;

use super::calendar::Series;
use super::row::Ended;
use super::{Cause, Counter, EndedRow, Fate, Jobs, Moment, level1};
use crate::reasons::reason;

/// Why there is no run for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Omission {
    /// There was no leader before the start deadline.
    TooLate,
    /// The catch-up policy skips it.
    NoCatchUp,
    /// The previous run was still active.
    Overlap,
    /// The job has this many unfinished runs, which is the limit.
    TooMany(usize),
    /// The job is disabled.
    Off,
    /// All jobs are paused.
    Paused,
    /// The ledger lost the period of the time in a restore.
    Restored,
}

impl Omission {
    fn fate(self) -> Fate {
        match self {
            Omission::TooLate | Omission::TooMany(_) | Omission::Restored => Fate::Missed,
            Omission::NoCatchUp | Omission::Overlap | Omission::Off | Omission::Paused => {
                Fate::Skipped
            }
        }
    }

    pub(super) fn message(self, level: shoal_api::FormatLevel) -> Arc<str> {
        Arc::from(match self {
            Omission::TooLate => reason(
                level,
                "no master could start it before the deadline",
                "no master could begin it in time",
            ),
            Omission::NoCatchUp => reason(
                level,
                "the time passed without a leader, and `catch_up` skips it",
                "it was over when a master was there, and the job does not make up for it",
            ),
            Omission::Overlap => reason(
                level,
                "the previous run was still active",
                "the run before it had not ended",
            ),
            Omission::TooMany(count) => {
                return Arc::from(reason(
                    level,
                    format!("the job already has {count} unfinished runs"),
                    format!("{count} runs of the job are there"),
                ));
            }
            Omission::Off => reason(level, "the job is disabled", "the job is off"),
            Omission::Paused => "all jobs are paused",
            Omission::Restored => {
                "the cluster was restored, and the job may have run for this time before"
            }
        })
    }
}

impl Jobs {
    /// Records times without a run. Consecutive times with the same reason share a row.
    pub(super) fn record_omitted(
        &mut self,
        job: u64,
        cause: Cause,
        series: Series,
        why: &Omission,
        now: Moment,
    ) {
        let (fate, message) = (why.fate(), why.message(now.level));
        let last = self.ended_of(job).last();
        let same =
            last.filter(|(_, row)| (row.fate, row.cause, &row.message) == (fate, cause, &message));
        if let Some((id, _)) = same {
            return self.history.extend(id, series.times, series.last, now.wall);
        }
        if fate == Fate::Missed {
            let (first, times) = (series.first, series.times);
            let what = match times {
                1 => reason(
                    now.level,
                    format!("missed the run at {first}"),
                    format!("there is no run for {first}"),
                ),
                times => reason(
                    now.level,
                    format!("missed {times} runs, starting at {first}"),
                    format!("there are no runs for {times} times from {first} on"),
                ),
            };
            let text = format!("{what}: {message}");
            self.notify(job, News::Lateness, None, &text, now);
        }
        let number = self.next(Counter::LastRun);
        let row = EndedRow {
            due: series.first,
            more: (series.times > 1).then(|| (series.times - 1, series.last)),
            attempt: 0,
            cause,
            place: None,
            ended: now.wall,
            exit: None,
            fate,
            message,
            elements: 0,
            local: None,
        };
        self.record(JobRunId { job, number }, row, now);
    }

    /// Moves a run to the history. The caller must unblock its successors.
    pub(super) fn close(
        &mut self,
        id: JobRunId,
        fate: Fate,
        message: &str,
        now: Moment,
    ) -> Option<Ended> {
        self.close_with(id, fate, None, &Arc::from(message), now)
    }

    /// As `close`, with the exit status and its time by the agent's clock.
    pub(super) fn close_with(
        &mut self,
        id: JobRunId,
        fate: Fate,
        exit: Option<(Exit, Timestamp)>,
        message: &Arc<str>,
        now: Moment,
    ) -> Option<Ended> {
        let run = self.runs.remove(id)?;
        let place = run.place();
        // The report may be late, and the agent's clock may be wrong.
        let staged = place.as_ref().map_or(now.wall, |place| place.staged);
        let ended = exit.map_or(now.wall, |(_, at)| at.max(staged).min(now.wall));
        let row = EndedRow {
            due: run.due,
            more: None,
            attempt: run.attempt,
            cause: run.cause,
            place,
            ended,
            exit: exit.map(|(exit, _)| exit),
            fate,
            message: Arc::clone(message),
            elements: run.elements,
            local: None,
        };
        self.record(id, row.clone(), now);
        let may_have_output = match fate {
            Fate::Succeeded | Fate::Failed | Fate::Killed => row.place.is_some(),
            Fate::Missed | Fate::Skipped | Fate::Moved | Fate::Lost => false,
        };
        if may_have_output {
            self.history.request_output(id);
        }
        Some((id, row))
    }

    /// Adds a row to the history, and applies the retention limits.
    pub(super) fn record(&mut self, id: JobRunId, row: EndedRow, now: Moment) {
        if !self.catalog.contains(id.job) {
            return;
        }
        // Abandoned runs are counted separately, so that they outlast a long partition.
        let is_apart = !level1::forgets_abandoned_runs(now.level);
        let kind = |row: &EndedRow| (row.taker(), is_apart && row.is_abandoned());
        let own = kind(&row);
        self.history.insert(id, row, |row| kind(row) == own);
        self.expire_history(now);
    }

    /// Expires the old history of one job, in rotation, so that idle jobs are covered too. A job's last run is always
    /// kept.
    fn expire_history(&mut self, now: Moment) {
        let Some(job) = self.catalog.after(self.counter(Counter::Swept)) else {
            return;
        };
        self.set(Counter::Swept, job);
        self.history.expire(job, now.wall);
    }
}
