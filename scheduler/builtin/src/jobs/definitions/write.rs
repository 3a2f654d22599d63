//! Where a schedule starts when a job is created, edited or written again.
//!
//! | The job | Its schedule |
//! | --- | --- |
//! | is new | starts at its latest past time, so it runs at most once for the past |
//! | has another schedule | starts at its first time that is not in the past |
//! | has the same schedule | continues |
//!
//! The proposer reads the calendar and apply chooses the row, so concurrent writes of one job cannot both create it.

use serde::{Deserialize, Serialize};
use shoal_api::job::{Delivery, JobName, JobRefusal, JobSpec, Schedule, Step, Switch, Trigger};
use shoal_api::task::Demand;
use shoal_api::{Bug, Timestamp};
use shoal_ledger::Proto;

use crate::jobs::row::Demands;
use crate::jobs::{JobRow, Jobs, Moment, Past, calendar};
use shoal_calendar::cursor::Cursor;

/// What a write means for a job that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// As in Chronos: the counters are replaced, and a finished schedule with an empty start runs again.
    Replace,
    /// `shoal apply`: the counters stay, and the same schedule never starts again.
    Apply,
}

/// A job's definition, with what its proposer read from the calendar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobWrite {
    pub job: JobName,
    pub spec: JobSpec,
    /// The counters that the definition carries.
    pub past: Past,
    /// What each run asks of its agent beyond `spec`, such as networks and mounts.
    pub demands: Vec<Demand>,
    terms: Proto<WriteTerms>,
}

/// The mode of a write, and the schedule's times around the moment of the request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct WriteTerms {
    #[prost(bool, tag = "1")]
    is_apply: bool,
    /// How many times are in the past.
    #[prost(uint32, tag = "2")]
    passed: u32,
    /// The latest of them, in nanoseconds.
    #[prost(int64, optional, tag = "3")]
    last_passed: Option<i64>,
    /// The time that follows them, in nanoseconds.
    #[prost(int64, optional, tag = "4")]
    upcoming: Option<i64>,
}

impl JobWrite {
    /// A write that is requested at `now`. It reads time zone data, so apply must not call it.
    pub fn new(job: JobName, spec: JobSpec, past: Past, mode: WriteMode, now: Timestamp) -> Self {
        let mut terms = WriteTerms {
            is_apply: mode == WriteMode::Apply,
            ..WriteTerms::default()
        };
        if let Trigger::Schedule(schedule) = &spec.trigger {
            let mut cursor = Cursor::new(schedule, calendar::first_time(schedule), schedule.times);
            let passed = cursor.take_before(now);
            terms.passed = passed.map_or(0, |series| series.times);
            terms.last_passed = passed.map(|series| series.last.as_nanos());
            terms.upcoming = cursor.upcoming().map(Timestamp::as_nanos);
        }
        JobWrite {
            job,
            spec,
            past,
            demands: Vec::new(),
            terms: Proto(terms),
        }
    }

    /// The latest time of the schedule that was in the past when the write was requested.
    pub fn last_passed(&self) -> Option<Timestamp> {
        self.terms.0.last_passed.map(Timestamp::from_nanos)
    }

    /// The next time and the number of remaining times, if the write creates the job.
    pub fn start_of_new(&self) -> (Option<Timestamp>, Option<u32>) {
        match self.last_passed() {
            Some(last) => (
                Some(last),
                self.left_after(self.terms.0.passed.saturating_sub(1)),
            ),
            None => self.start_of_edit(),
        }
    }

    /// The next time and the number of remaining times, if the write changes the job's schedule.
    pub fn start_of_edit(&self) -> (Option<Timestamp>, Option<u32>) {
        let next = self.terms.0.upcoming.map(Timestamp::from_nanos);
        (next, self.left_after(self.terms.0.passed))
    }

    fn schedule(&self) -> Option<&Schedule> {
        match &self.spec.trigger {
            Trigger::Schedule(schedule) => Some(schedule),
            Trigger::Parents(_) => None,
        }
    }

    fn left_after(&self, passed: u32) -> Option<u32> {
        Some(self.schedule()?.times?.saturating_sub(passed))
    }

    pub(crate) fn is_apply(&self) -> bool {
        self.terms.0.is_apply
    }

    /// Takes over what the write leaves unchanged of the job that exists.
    pub(crate) fn inherit(&mut self, old: &JobRow) {
        if self.is_apply() && self.past == Past::default() {
            self.past = old.past();
        }
        let (Some(new), Trigger::Schedule(stored)) = (self.schedule(), &old.spec.trigger) else {
            return;
        };
        let is_finished = old.left == Some(0) && stored.times != Some(0);
        let starts_again = is_finished && new.has_empty_start() && !self.is_apply();
        if !is_same(stored, new) || starts_again {
            return;
        }
        self.spec.trigger = old.spec.trigger.clone();
        if is_finished && self.is_apply() && old.spec.switch == Switch::Off {
            self.spec.switch = Switch::Off;
        }
    }
}

/// Whether two schedules were written the same way. A cron expression and an empty start take `first` from the clock.
fn is_same(stored: &Schedule, new: &Schedule) -> bool {
    let is_same_start = match new.step {
        Step::Cron(_) => true,
        Step::Period { .. } | Step::PeriodFromGap { .. } if new.has_empty_start() => {
            stored.has_empty_start()
        }
        // Release 0.1 kept digits below the millisecond.
        Step::Period { .. } | Step::PeriodFromGap { .. } => {
            Schedule::written_start(stored.first) == new.first
        }
    };
    let rest = Schedule {
        first: stored.first,
        ..new.clone()
    };
    is_same_start && rest == *stored
}

impl Jobs {
    pub(crate) fn write_job(&mut self, mut write: JobWrite, now: Moment) -> Result<(), JobRefusal> {
        let (job, demands) = (write.job.clone(), std::mem::take(&mut write.demands));
        self.write_spec(write, now)?;
        let number = self.catalog.require(&job)?.number;
        self.demands.remove(&number);
        if !demands.is_empty() {
            self.demands.insert(number, Demands(demands));
        }
        Ok(())
    }

    fn write_spec(&mut self, mut write: JobWrite, now: Moment) -> Result<(), JobRefusal> {
        let Some(old) = self.catalog.get(&write.job) else {
            let start = match write.schedule() {
                Some(all) if now.bugs.has(Bug::NewJobsCatchUp) => (Some(all.first), all.times),
                Some(_) | None => write.start_of_new(),
            };
            return self.start_schedule(write, start, now);
        };
        write.inherit(old);
        if write.spec.trigger != old.spec.trigger {
            let start = match now.bugs.has(Bug::EditsRunPastTimes) {
                true => write.start_of_new(),
                false => write.start_of_edit(),
            };
            return self.start_schedule(write, start, now);
        }
        // A new definition resets the statistics, and replaces a local job on all of its agents.
        let keeps_definition = write.is_apply() || write.spec.delivery == Delivery::Local;
        let JobWrite { job, past, .. } = write;
        let (mut spec, switch) = (write.spec.clone(), write.spec.switch);
        spec.switch = old.spec.switch;
        if !keeps_definition || spec != *old.spec {
            let number = old.number;
            self.define(job, write.spec, None, past, now)?;
            self.skip_past_on_idle_agents(number, now);
            return Ok(());
        }
        self.catalog.update(old.number, |row| {
            (row.successes, row.last_success) = (past.successes, past.last_success);
            (row.errors, row.last_error) = (past.errors, past.last_error);
            row.errors_since = past.errors_since;
        });
        self.set_switch(job, switch, now)
    }

    /// Writes a definition whose schedule starts at `next`, with `left` times.
    fn start_schedule(
        &mut self,
        write: JobWrite,
        (next, left): (Option<Timestamp>, Option<u32>),
        now: Moment,
    ) -> Result<(), JobRefusal> {
        // Agents of a local job start after `taken`, so it covers the times that are passed over.
        let taken = write.last_passed().map(|last| match next {
            Some(next) => last.min(calendar::just_before(next)),
            None => last,
        });
        self.define(write.job.clone(), write.spec, next, write.past, now)?;
        let number = self.catalog.require(&write.job)?.number;
        self.catalog.update(number, |row| {
            row.left = left;
            row.taken = row.taken.max(taken);
            row.beginning.taken = row.beginning.taken.max(taken);
        });
        self.gaps.remove(&number);
        if taken.is_some() {
            self.finish_schedule(number, now);
        }
        Ok(())
    }
}
