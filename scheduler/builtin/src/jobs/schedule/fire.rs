//! Turns due times into runs, by the job's catch-up and overlap policies, and handles their timeouts.

use std::sync::Arc;

use shoal_api::job::{
    CatchUp, Delivery, JobName, JobRefusal, JobRunId, JobSpec, News, Overlap, Switch, Trigger,
};
use shoal_api::{FormatLevel, TaskState, Timestamp};

use crate::jobs::calendar::{Due, Series, due_by, just_after, later};
use crate::jobs::history::Omission;
use crate::jobs::{Cause, Consequence, Counter, Fate, JobRow, Jobs, Moment, RunRow, Stage, level1};
use crate::limits::JOB_RUNS;
use crate::reasons::reason;
use shoal_calendar::cursor::Cursor;
use shoal_calendar::limits::ON_TIME;

impl Jobs {
    /// What a leader proposes for a job whose next time has come; none while it must wait. It reads time zone data,
    /// so apply must not call it.
    pub fn find_due(&self, job: u64, now: Timestamp, level: FormatLevel) -> Option<Due> {
        let (_, row) = self.numbered(job).filter(|_| !self.is_restoring())?;
        let (Trigger::Schedule(schedule), Some(next)) = (&row.spec.trigger, row.next) else {
            return None;
        };
        let mut cursor = Cursor::new(schedule, row.next, row.left);
        if let Some(until) = self.lost_until(job, next) {
            return Some(Due {
                missed: cursor.take_before(just_after(until)),
                next: cursor.upcoming(),
                ..Due::default()
            });
        }
        // All times but the last have the same outcome if none can run, or if each would replace the one before it.
        let is_pointless = || {
            row.spec.delivery == Delivery::Local
                || row.spec.overlap == Overlap::Replace
                || self.suspension(&row.spec).is_some()
                || self.runs_of(job).count() >= JOB_RUNS
        };
        let catch_up = match row.spec.catch_up {
            CatchUp::All if !level1::fires_one_by_one(level) && is_pointless() => CatchUp::Last,
            CatchUp::All | CatchUp::Last | CatchUp::None => row.spec.catch_up,
        };
        Some(due_by(catch_up, row.spec.lateness, cursor, now))
    }

    /// Why no time of a job can run at the moment.
    fn suspension(&self, spec: &JobSpec) -> Option<Omission> {
        match (spec.switch, self.is_paused()) {
            (Switch::Off, _) => Some(Omission::Off),
            (Switch::On, true) => Some(Omission::Paused),
            (Switch::On, false) => None,
        }
    }

    /// Records the times that a leader passed over.
    fn record_passed_times(
        &mut self,
        job: u64,
        spec: &JobSpec,
        found: &Due,
        written: Timestamp,
        now: Moment,
    ) {
        // Times from before the job was written are not recorded.
        let expected = |series: &Series| series.last >= written;
        if let Some(series) = found.missed.filter(expected) {
            let why = match self.lost_until(job, series.last) {
                Some(_) => self.suspension(spec).unwrap_or(Omission::Restored),
                None => Omission::TooLate,
            };
            self.record_omitted(job, Cause::Time, series, &why, now);
        }
        if let Some(series) = found.skipped.filter(expected) {
            let wants_all = spec.catch_up == CatchUp::All && spec.overlap != Overlap::Replace;
            let is_full = wants_all && self.runs_of(job).count() >= JOB_RUNS;
            let why = self
                .suspension(spec)
                .or(is_full.then_some(Omission::TooMany(JOB_RUNS)));
            let why = why.filter(|_| !level1::fires_one_by_one(now.level));
            let why = why.unwrap_or(Omission::NoCatchUp);
            self.record_omitted(job, Cause::Time, series, &why, now);
        }
    }

    /// Claims a job's due times. It does nothing if an earlier entry has claimed them.
    pub(crate) fn fire(
        &mut self,
        (job, from): (u64, Timestamp),
        found: &Due,
        unheard: &[JobRunId],
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some((_, row)) = self.numbered(job).filter(|(_, row)| row.next == Some(from)) else {
            return;
        };
        let (spec, written) = (Arc::clone(&row.spec), row.written);
        // The previous schedule may have taken a time while the edit was on its way to the ledger.
        let before_edit = row.taken.filter(|taken| *taken <= written);
        let before_edit = before_edit.filter(|_| !level1::retakes_times(now.level));
        let left = row.left.map(|left| left.saturating_sub(found.times()));
        let next = found.next.filter(|_| left != Some(0));
        self.record_gap(job, from, found, now);
        self.catalog.update(job, |row| {
            row.next = next;
            row.left = left;
            row.taken = row.taken.max(found.last());
        });
        if spec.delivery == Delivery::Local {
            // The agents claim the times. The ledger's position is only displayed.
            return;
        }
        self.record_passed_times(job, &spec, found, written, now);
        let Some(at) = found.at.filter(|at| Some(*at) > before_edit) else {
            self.finish_schedule(job, now);
            return;
        };
        if let Some(why) = self.suspension(&spec) {
            self.record_omitted(job, Cause::Time, Series::of(at), &why, now);
            return;
        }
        // A run that is queued behind another may start after the next scheduled time.
        let until = match (spec.lateness, spec.overlap) {
            (Some(lateness), _) => Some(later(at, lateness)),
            (None, Overlap::Queue) => None,
            (None, Overlap::Skip | Overlap::Replace | Overlap::Allow) => next,
        };
        let run = RunRow {
            until,
            ..RunRow::new(at, Cause::Time)
        };
        self.expire(now);
        self.admit(job, run, unheard, now, out);
        self.finish_schedule(job, now);
    }

    /// Whether a run is part of a catch-up, whose runs execute sequentially.
    fn is_catch_up(&self, job: &JobRow, run: &RunRow, now: Moment) -> bool {
        let all = job.spec.catch_up == CatchUp::All;
        let is_behind = |row: &RunRow| row.stage == Stage::Behind && row.cause == Cause::Time;
        let is_late = later(run.due, ON_TIME) < now.wall;
        all && run.cause == Cause::Time
            && (is_late || self.runs_of(job.number).any(|(_, row)| is_behind(row)))
    }

    /// Applies the job's overlap policy to a new run. The runs in `unheard` do not block it.
    pub(crate) fn admit(
        &mut self,
        job: u64,
        mut run: RunRow,
        unheard: &[JobRunId],
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let overlap = row.spec.overlap;
        let all = Vec::from_iter(self.runs_of(job).map(|(id, _)| id));
        let blocks = |(id, row): (_, &RunRow)| row.is_blocking() && !unheard.contains(&id);
        let is_free = !self.runs_of(job).any(blocks);
        match overlap {
            _ if all.len() >= JOB_RUNS => {
                let series = Series::of(run.due);
                self.record_omitted(job, run.cause, series, &Omission::TooMany(all.len()), now);
                return;
            }
            // Backfill runs are queued, and never skipped.
            _ if run.cause == Cause::Backfill => {
                run.stage = Stage::Behind;
                self.insert_run(job, run);
                self.unblock(job);
                return;
            }
            Overlap::Allow => {}
            // Runs that were queued behind an unreachable run start first.
            Overlap::Queue if is_free && self.first_blocked(job).is_some() => {
                run.stage = Stage::Behind;
                self.insert_run(job, run);
                self.unblock_next(job);
                return;
            }
            Overlap::Skip | Overlap::Queue | Overlap::Replace if is_free => {}
            Overlap::Skip if self.is_catch_up(row, &run, now) => run.stage = Stage::Behind,
            Overlap::Skip => {
                let series = Series::of(run.due);
                self.record_omitted(job, run.cause, series, &Omission::Overlap, now);
                return;
            }
            Overlap::Queue => run.stage = Stage::Behind,
            Overlap::Replace => {
                for id in all {
                    self.kill_run(id, "replaced by the run that was due next", now, out);
                }
                if self.runs_of(job).any(|(_, row)| row.is_blocking()) {
                    run.stage = Stage::Behind;
                }
            }
        }
        self.insert_run(job, run);
    }

    /// Assigns a number to a new run, and stores it.
    pub(crate) fn insert_run(&mut self, job: u64, run: RunRow) -> Option<JobRunId> {
        let urgency = self.numbered(job)?.1.spec.urgency;
        let number = self.next(Counter::LastRun);
        let id = JobRunId { job, number };
        self.runs.insert(id, run, urgency);
        Some(id)
    }

    /// Queues runs for past times, which execute in order.
    pub(crate) fn backfill(&mut self, job: JobName, times: &[Timestamp]) -> Result<(), JobRefusal> {
        let number = self.catalog.require(&job)?.number;
        if self.runs_of(number).count() + times.len() > JOB_RUNS {
            let most = JOB_RUNS as u64;
            return Err(JobRefusal::TooManyRuns { job, most });
        }
        for at in times {
            let run = RunRow {
                stage: Stage::Behind,
                ..RunRow::new(*at, Cause::Backfill)
            };
            self.insert_run(number, run);
        }
        self.unblock(number);
        Ok(())
    }

    /// Unblocks as many of a job's blocked runs as its overlap policy allows.
    pub(crate) fn unblock(&mut self, job: u64) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let overlap = row.spec.overlap;
        loop {
            let is_held = self.runs_of(job).any(|(_, row)| row.is_blocking());
            if (is_held && overlap != Overlap::Allow) || !self.unblock_next(job) {
                return;
            }
        }
    }

    fn first_blocked(&self, job: u64) -> Option<JobRunId> {
        let mut runs = self.runs_of(job);
        runs.find_map(|(id, run)| (run.stage == Stage::Behind).then_some(id))
    }

    /// Queues the oldest blocked run. Returns false if there is none.
    fn unblock_next(&mut self, job: u64) -> bool {
        let next = self.first_blocked(job);
        let urgency = self.numbered(job).map(|(_, row)| row.spec.urgency);
        let (Some(id), Some(urgency)) = (next, urgency) else {
            return false;
        };
        self.runs.enqueue(id, urgency);
        true
    }

    /// Records the runs that have passed their start deadline as missed.
    pub(crate) fn expire(&mut self, now: Moment) {
        while let Some(id) = self.runs.pop_late(now.wall) {
            let why = match self.runs.get(&id).map(|row| &row.stage) {
                Some(Stage::Behind) => reason(
                    now.level,
                    "the previous run took too long",
                    "the run before it took too long",
                ),
                Some(Stage::Waiting | Stage::Paused | Stage::Placed { .. }) | None => reason(
                    now.level,
                    "no agent had enough free resources before the deadline",
                    "no agent had room for it in time",
                ),
            };
            let missed = self.close(id, Fate::Missed, why, now);
            self.notify(id.job, News::Lateness, missed, why, now);
            self.unblock(id.job);
            self.finish_schedule(id.job, now);
        }
    }

    /// Handles expired start deadlines, retry backoffs and timeouts.
    pub(crate) fn tick(&mut self, now: Moment) {
        self.expire(now);
        while let Some(id) = self.runs.pop_timer(now.time) {
            match self.runs.get(&id).map(|run| &run.stage) {
                Some(Stage::Paused) => {
                    if let Some((_, job)) = self.numbered(id.job) {
                        self.runs.enqueue(id, job.spec.urgency);
                    }
                }
                Some(Stage::Placed { state, .. }) => self.time_out(id, *state, now),
                Some(Stage::Behind | Stage::Waiting) | None => {}
            }
        }
    }

    /// Records a run as lost if it is still unreachable, or still lacks its completion callback.
    fn time_out(&mut self, id: JobRunId, state: TaskState, now: Moment) {
        // A later timer of the same run supersedes this one.
        if !matches!(state, TaskState::Unreachable | TaskState::Finished) || self.runs.has_timer(id)
        {
            return;
        }
        let why = if state == TaskState::Finished {
            reason(
                now.level,
                "its task exited, but its completion was not reported in time",
                "its task ended, and nobody said in time that it was over",
            )
        } else {
            reason(
                now.level,
                "its agent stayed unreachable, so the result is unknown",
                "its agent was not heard of again: nobody knows how it ended",
            )
        };
        let lost = self.close(id, Fate::Lost, why, now);
        self.count_error(id.job, lost, now);
        self.unblock(id.job);
    }
}
