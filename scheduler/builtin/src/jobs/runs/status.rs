//! Handles placements and status updates of runs: retries, rescheduling, success and failure. Source: Chronos.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::{Completion, Delivery, Failure, JobRunId, JobSpec, News, Switch, Trigger};
use shoal_api::task::Exit;
use shoal_api::{AgentId, Reason, TaskState, Timestamp};

use crate::jobs::calendar::later;
use crate::jobs::row::Ended;
use crate::jobs::{Cause, Consequence, Fate, Jobs, Moment, RunRow, Stage, level1};
use crate::limits::{JOB_CALL, LATE, RUN_AWAY, RUN_MOVES};
use crate::reasons::reason;

/// A status update of a run's task.
#[derive(Clone, Copy, Debug)]
pub struct Seen<'a> {
    pub state: TaskState,
    pub reason: Option<Reason>,
    /// By the agent's wall clock.
    pub at: Timestamp,
    /// How its process ended.
    pub exit: Option<Exit>,
    /// Human-readable.
    pub message: &'a Arc<str>,
}

impl Seen<'_> {
    /// The outcome of a run whose task terminated with this update.
    pub(crate) fn fate(&self) -> Fate {
        match self.state {
            TaskState::Finished => Fate::Succeeded,
            TaskState::Killed => Fate::Killed,
            _ => Fate::Failed,
        }
    }
}

impl Jobs {
    /// Whether an accept may claim these runs: all are queued, and none is repeated.
    pub fn can_claim(&self, claims: &[JobRunId]) -> bool {
        let mut seen = claims.to_vec();
        seen.sort_unstable();
        seen.dedup();
        let backoff = |id: &JobRunId| {
            let row = self.runs.get(id);
            row.is_some_and(|row| row.stage == Stage::Waiting)
        };
        seen.len() == claims.len() && seen.iter().all(backoff)
    }

    /// Records the launch of a claimed run.
    pub fn placed(&mut self, id: JobRunId, agent: AgentId, host: &Arc<str>, now: Moment) {
        let stage = Stage::Placed {
            agent,
            host: Arc::clone(host),
            staged: now.wall,
            started: None,
            state: TaskState::Staging,
        };
        self.runs.place(id, stage);
    }

    /// Handles a status update of a run's task.
    pub fn observe(
        &mut self,
        id: JobRunId,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some(run) = self.runs.get(&id).cloned() else {
            self.observe_abandoned(id, seen, now);
            return;
        };
        // The offer was rescinded before the launch, so the run waits for the next one.
        if run.stage == Stage::Waiting && seen.state == TaskState::Dropped {
            return;
        }
        if let Some(pin) = run.pin {
            self.observe_pin(id, pin, seen, now);
            return;
        }
        let Stage::Placed { state: before, .. } = &run.stage else {
            // The launch was rejected as invalid.
            if seen.state.is_terminal() {
                self.complete_run(id, run, seen, now, out);
                self.unblock(id.job);
            }
            return;
        };
        if self.interrupt(id, &run, seen, now, out) {
            self.unblock(id.job);
            return;
        }
        let spec = self.numbered(id.job).map(|(_, row)| &row.spec);
        let is_async = spec.is_some_and(|spec| spec.completion == Completion::Call);
        let delivery = spec.map_or(Delivery::AtMostOnce, |spec| spec.delivery);
        let restarts = level1::restarts(now.level, delivery, *before, seen.state);
        if restarts && run.moves < RUN_MOVES {
            self.reschedule(id, seen.message, now, out);
        } else if seen.state.is_terminal() && !(is_async && seen.state == TaskState::Finished) {
            self.complete_run(id, run, seen, now, out);
        } else {
            self.update_active(id, seen, now);
        }
        self.unblock(id.job);
    }

    /// Handles an update after which the run stays active.
    pub(crate) fn update_active(&mut self, id: JobRunId, seen: &Seen<'_>, now: Moment) {
        let is_started = matches!(seen.state, TaskState::Starting | TaskState::Running);
        let written = self.numbered(id.job).map(|(_, row)| row.written);
        let has_just_started = self
            .runs
            .set_state(id, seen.state, is_started.then_some(seen.at));
        let late = self.runs.get(&id).filter(|run| {
            let is_late =
                run.cause == Cause::Time && run.attempt == 0 && later(run.due, LATE) < seen.at;
            has_just_started && is_late && written.is_some_and(|written| written <= run.due)
        });
        if let Some(due) = late.map(|run| run.due) {
            let late = seen.at.as_seconds() - due.as_seconds();
            let message = format!("the run that was due at {due} began {late:.0} s late");
            self.notify(id.job, News::Lateness, None, &message, now);
        }
        if seen.state == TaskState::Unreachable {
            self.runs.set_timer(id, now.time + RUN_AWAY);
        }
        if seen.state == TaskState::Finished {
            self.runs.set_timer(id, now.time + JOB_CALL);
        }
    }

    pub(crate) fn complete_run(
        &mut self,
        id: JobRunId,
        run: RunRow,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let fate = seen.fate();
        let exit = seen.exit.map(|exit| (exit, seen.at));
        let ended = self.close_with(id, fate, exit, seen.message, now);
        match fate {
            Fate::Succeeded => self.succeeded(id.job, ended, now, out),
            Fate::Failed => self.failed(id.job, run, ended, now, out),
            Fate::Killed | Fate::Missed | Fate::Skipped | Fate::Moved | Fate::Lost => {
                self.finish_schedule(id.job, now);
            }
        }
    }

    /// Reschedules a run whose agent never confirmed the launch, if the delivery policy allows that.
    pub(crate) fn reschedule_unconfirmed(
        &mut self,
        id: JobRunId,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let is_sent = self.is_sent(id);
        let spec = self.numbered(id.job).map(|(_, row)| &row.spec);
        let may_move = spec.is_some_and(|spec| spec.delivery != Delivery::AtMostOnce);
        let moves = self.runs.get(&id).map_or(0, |row| row.moves);
        if is_sent && may_move && moves < RUN_MOVES && !self.is_restored(id.number) {
            let why = Arc::from(reason(
                now.level,
                "its agent became unreachable before it confirmed the start",
                "its agent was not heard of before it said that the run began",
            ));
            if self.runs.is_killed(id) {
                self.close(id, Fate::Killed, &why, now);
                self.finish_schedule(id.job, now);
            } else {
                self.reschedule(id, &why, now, out);
            }
            self.unblock(id.job);
        }
    }

    /// Kills a run's task, which may have started, and queues the run again unless its deadline has passed.
    pub(crate) fn reschedule(
        &mut self,
        id: JobRunId,
        why: &Arc<str>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some(run) = self.runs.get(&id).cloned() else {
            return;
        };
        out.extend(self.task_of(id).map(|task| Consequence::Kill(task, None)));
        let is_late = run.until.is_some_and(|until| until <= now.wall);
        let fate = if is_late { Fate::Missed } else { Fate::Moved };
        let ended = self.close_with(id, fate, None, why, now);
        if is_late {
            self.notify(id.job, News::Lateness, ended, why, now);
            self.finish_schedule(id.job, now);
            return;
        }
        let run = RunRow {
            moves: run.moves + 1,
            stage: Stage::Waiting,
            ..run
        };
        self.insert_run(id.job, run);
    }

    /// Records a success, and triggers the job's children.
    pub(crate) fn succeeded(
        &mut self,
        job: u64,
        run: Option<Ended>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let due = run.as_ref().map(|(_, row)| row.due);
        let wave = due.unwrap_or_else(|| self.history.failed_wave(job).unwrap_or(now.wall));
        let cause = run.as_ref().map_or(Cause::Hand, |(_, row)| row.cause);
        let errors = row.errors_since;
        if errors > 0 {
            let message = format!("it succeeded after {errors} runs that had failed");
            self.notify(job, News::Recovery, run.clone(), &message, now);
        }
        if let Some((_, run)) = &run {
            self.history.record_duration(job, run);
        }
        self.notify(job, News::Completion, run, "it succeeded", now);
        self.catalog.update(job, |row| {
            row.successes = row.successes.saturating_add(1);
            row.errors_since = 0;
            row.last_success = Some(now.wall);
        });
        self.finish_schedule(job, now);
        self.trigger_children(job, wave, cause, now, out);
    }

    /// Retries a failed run after a backoff if it has retries left. Otherwise records the failure.
    fn failed(
        &mut self,
        job: u64,
        run: RunRow,
        ended: Option<Ended>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        let spec = Arc::clone(&row.spec);
        // Disabling a job stops the retries of scheduled runs only.
        let may_retry = spec.switch == Switch::On || run.cause != Cause::Time;
        let (wave, cause) = (run.due, run.cause);
        if run.attempt < spec.retries && may_retry {
            self.retry(job, run, &spec, now);
            return;
        }
        self.count_error(job, ended, now);
        if spec.failure == Failure::Soft {
            self.trigger_children(job, wave, cause, now, out);
        }
    }

    /// Records a failure that is not retried.
    pub(crate) fn count_error(&mut self, job: u64, run: Option<Ended>, now: Moment) {
        let message = run.as_ref().map(|(_, row)| Arc::clone(&row.message));
        let message = message.unwrap_or_default();
        self.notify(job, News::Failure, run, &message, now);
        self.catalog.update(job, |row| {
            row.errors = row.errors.saturating_add(1);
            row.errors_since = row.errors_since.saturating_add(1);
            row.last_error = Some(now.wall);
        });
        self.finish_schedule(job, now);
    }

    fn retry(&mut self, job: u64, run: RunRow, spec: &JobSpec, now: Moment) {
        // The backoff has reached its maximum by 1,000 attempts.
        let backoff = (0..=run.attempt.min(1_000))
            .fold(Duration::ZERO, |last, _| spec.retry_wait.after(last));
        let row = RunRow {
            attempt: run.attempt + 1,
            until: None,
            stage: Stage::Paused,
            elements: 0,
            ..run
        };
        if let Some(id) = self.insert_run(job, row) {
            self.runs.set_timer(id, now.time + backoff);
        }
    }

    /// Disables a job whose schedule is exhausted, once its last run has ended.
    pub(crate) fn finish_schedule(&mut self, job: u64, now: Moment) {
        let Some((_, row)) = self.numbered(job) else {
            return;
        };
        // The agents of a local job may be behind the ledger's position.
        let is_local = row.spec.delivery == Delivery::Local;
        let over = row.left == Some(0) && matches!(row.spec.trigger, Trigger::Schedule(_));
        // A schedule without any time marks a job that runs only on request.
        let is_manual = matches!(&row.spec.trigger, Trigger::Schedule(own) if own.times == Some(0))
            && !level1::disables_manual_jobs(now.level);
        let over = over && !is_local && !is_manual;
        let is_last = || self.runs_of(job).next().is_none();
        if over && row.spec.switch == Switch::On && is_last() {
            self.catalog.update(job, |row| row.set_switch(Switch::Off));
            let message = "it has exhausted all of its recurrences and has been disabled";
            self.notify(job, News::Disabled, None, message, now);
        }
    }
}
