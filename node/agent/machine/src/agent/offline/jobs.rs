//! Local jobs, which the agent schedules whether or not a master is reachable.
//!
//! The agent holds such a job through its *pin*, a task without a process (see `shoal_api::local`). It claims each
//! scheduled time once and in order, by recording either a run's launch or a report that the time was skipped. The
//! newest of those records has the job's progress, so a crash neither loses nor repeats a time. A finished run is
//! reported in an update of the pin, and the same record removes the run from the store.
//!
//! The shell supplies the [`shoal_api::local::Calendar`], which needs time zone data.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::{CatchUp, JobSpec, OVERDUE, Overlap, UntrustedClock};
use shoal_api::local::{
    Again, Coming, LocalJob, LocalReport, LocalResult, LocalRun, Progress, Times,
};
use shoal_api::{Reason, Room, Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::io::{Start, Timer};
use crate::limits;
use crate::offline::jobs::{assign_run, skip_pull};
use crate::offline::site_jobs::{inherit_mark, save_mark, store_mark};
use crate::offline::turn::{Grant, Timetable};
use crate::status::Draft;
use crate::tasks::Stage;

/// The result of one scheduling step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// There is more to do at once.
    More,
    /// Nothing before that time, unless its run ends.
    Wait(Option<Timestamp>),
    /// The schedule is exhausted.
    Over,
}

/// Whether a due time waits for the active run. Otherwise it is skipped.
fn waits(job: &JobSpec, at: Option<Timestamp>, now: Timestamp) -> bool {
    match job.overlap {
        Overlap::Queue | Overlap::Replace | Overlap::Allow => true,
        // Catch-up runs are sequential.
        Overlap::Skip => {
            let is_late = at.is_some_and(|at| at + limits::ON_TIME < now);
            job.catch_up == CatchUp::All && is_late
        }
    }
}

/// The result and the message of a time without a run.
type Skip = (LocalResult, &'static str);

const OVERLAPPED: Skip = (LocalResult::Skipped, crate::OVERLAP_MESSAGE);

fn skipped(job: &LocalJob, times: Times, (result, why): Skip, progress: Progress) -> LocalReport {
    LocalReport {
        written: job.written,
        run: None,
        times,
        attempt: 0,
        started: None,
        exit: None,
        result,
        message: Arc::from(why),
        progress,
    }
}

/// The message for a time that was skipped without an active run.
fn why(result: LocalResult) -> &'static str {
    match result {
        LocalResult::Missed => "the agent could not start it in time",
        LocalResult::Skipped => {
            "its time passed before the agent could start it, and the job does not catch up"
        }
        LocalResult::Succeeded | LocalResult::Failed | LocalResult::Killed => "",
    }
}

/// The retry after a failure, if any is left.
fn again(job: &JobSpec, run: &LocalRun, ended: Timestamp) -> Option<Again> {
    // The backoff has reached its maximum after 1,000 attempts.
    let waits =
        (0..=run.attempt.min(1_000)).fold(Duration::ZERO, |last, _| job.retry_wait.after(last));
    (run.attempt < job.retries).then(|| Again {
        due: run.due,
        attempt: run.attempt + 1,
        at: ended + waits,
    })
}

impl Agent {
    /// Activates a new or recovered pin.
    pub(crate) fn begin_pin(&mut self, pin: &TaskKey) {
        self.tasks[pin].stage = Stage::Running;
        if self.store[pin].state() != TaskState::Running {
            inherit_mark(&mut self.store, &self.site, &mut self.io, pin);
        }
        let taken = self.jobs.stored_progress(&self.store, pin).taken;
        if let Some(job) = self.store[pin].spec().local_job()
            && taken == job.progress.taken
        {
            let known = job.written.max(taken.unwrap_or_default());
            self.clock.add_assignment(self.io.now, known);
        }
        self.report_running(pin, self.timestamp());
        if self.store.is_lane_pin(pin) {
            return self.lanes.sync_pin(&self.store, pin);
        }
        if let Some(run) = self.jobs.run_of(pin).cloned() {
            self.finish_run(&run);
        }
        self.download_for_job(pin);
        match self.store[pin].is_killed() {
            true => self.end_pin(pin),
            false => self.evaluate_job(pin),
        }
    }

    /// Stops scheduling a killed pin's job. An active run may finish within the kill's grace period.
    pub(crate) fn end_pin(&mut self, pin: &TaskKey) {
        if self.store.is_lane_pin(pin) {
            return self.lanes.sync_pin(&self.store, pin);
        }
        let taken = self.jobs.stored_progress(&self.store, pin).taken;
        save_mark(&mut self.store, &mut self.site, &mut self.io, pin, taken);
        self.downloads.cancel(&mut self.io, pin);
        self.jobs.resume(pin);
        self.io.timers.stop(&Timer::Job(pin.clone()));
        let stored = &self.store[pin];
        if stored.is_ended() {
            return;
        }
        if self.jobs.run_of(pin).is_some() {
            // After a restart the grace begins again.
            let grace = stored.kill.unwrap_or_default();
            let kill = self.tasks[pin].kill;
            let at = kill.map_or(self.io.now + grace, |kill| kill.deadline);
            self.io.timers.set(Timer::Kill(pin.clone()), at);
            return;
        }
        self.end(pin, self.draft(TaskState::Killed, Source::Executor));
    }

    /// Kills a job's active run, if it has one.
    pub(crate) fn end_run_of(&mut self, pin: &TaskKey) {
        if let Some(run) = self.jobs.run_of(pin).cloned() {
            self.kill_once(&run);
        }
    }

    /// Evaluates every local job, such as after a change of the clock or of the disk's state.
    pub(crate) fn evaluate_jobs(&mut self) {
        let pins = self.store.keys().filter(|task| self.store.is_pin(task));
        for pin in Vec::from_iter(pins.cloned()) {
            self.evaluate_job(&pin);
        }
    }

    /// Whether a job may start runs. Each run needs a writable disk for its record.
    pub(crate) fn may_begin(&self, pin: &TaskKey) -> bool {
        self.admission() == Room::Free
            && !self.stopping
            && !self.paused.contains(pin)
            && self.may_use_volumes(pin)
            && self.tasks.is_in(pin, Stage::Running)
            && self.store.live(pin).is_some_and(|it| !it.is_killed())
    }

    /// Handles a job's due times, and sets its timer.
    pub(crate) fn evaluate_job(&mut self, pin: &TaskKey) {
        self.io.timers.stop(&Timer::Job(pin.clone()));
        if !self.may_begin(pin) {
            return;
        }
        let Some(job) = self.store[pin].spec().local_job().cloned() else {
            return;
        };
        if let Some(until) = self.clock.doubted_until(self.io.now, job.written) {
            return self.io.timers.set(Timer::Job(pin.clone()), until);
        }
        self.clock.raise_floor(self.io.now);
        let time = self.clock.best(self.io.now);
        self.store.record_time(&mut self.io, time);
        // No event announces a clock change, and an agent without masters may be idle for long, so it polls.
        let poll_at = self.io.now + limits::CLOCK_POLL;
        if job.spec.untrusted_clock == UntrustedClock::Hold && !self.clock.is_trusted() {
            self.jobs.pause(pin);
            self.io.timers.set(Timer::Job(pin.clone()), poll_at);
            return;
        }
        // A long backlog is handled in batches, so that it does not block other work.
        let mut wake = self.io.now + limits::SCHEDULE_PAUSE;
        for _ in 0..limits::SCHEDULE_BATCH {
            let grant = self.take_turn(pin, &job);
            let next = match self.step_job(pin, &job, grant) {
                Next::Over if self.site_jobs.is_announcing(self.io.now, pin) => Next::Wait(None),
                next @ (Next::More | Next::Wait(_) | Next::Over) => next,
            };
            match next {
                Next::More => {}
                Next::Wait(at) => {
                    let Some(at) = at.into_iter().chain(grant.map(|it| it.wake)).min() else {
                        return;
                    };
                    wake = self.io.now + self.clock.until(self.io.now, at);
                    break;
                }
                Next::Over => {
                    return self.end(pin, self.draft(TaskState::Finished, Source::Executor));
                }
            }
        }
        self.io
            .timers
            .set(Timer::Job(pin.clone()), wake.min(poll_at));
    }

    /// Takes one scheduling step. A site job has a `grant`, which limits the times that it may claim.
    fn step_job(&mut self, pin: &TaskKey, job: &LocalJob, grant: Option<Grant>) -> Next {
        let mut progress = self.site_jobs.progress(&self.store, &self.jobs, pin);
        let now = self.clock.best(self.io.now);
        let run = self.jobs.run_of(pin);
        let runs = run.is_some();
        if run.is_some_and(|run| self.store[run].is_ended()) {
            // `finish_run` evaluates the job again once the run's end is on disk.
            return Next::Wait(None);
        }
        let again = progress.again.filter(|_| !runs);
        if let Some(again) = again.filter(|again| again.at <= now) {
            progress.again = None;
            self.begin_run(pin, (again.due, again.attempt), progress);
            return Next::More;
        }
        let horizon = grant.map_or(now, |grant| grant.horizon);
        let Coming { over, at, next } = (self.config.calendar)(job, &progress, horizon);
        let next = next.map(|next| grant.map_or(next, |grant| grant.wake));
        let was_held = self.jobs.resume(pin);
        if over.is_empty() && at.is_none() {
            let first = next.into_iter().chain(again.map(|again| again.at)).min();
            return match first {
                None if !runs => Next::Over,
                first => Next::Wait(first),
            };
        }
        let overlap = job.spec.overlap;
        let is_busy = runs || (again.is_some() && overlap != Overlap::Replace);
        if is_busy && waits(&job.spec, at, horizon) {
            if overlap == Overlap::Replace {
                self.end_run_of(pin);
            }
            self.jobs.queue_behind_run(pin);
            return Next::Wait(again.map(|again| again.at));
        }
        for (times, result) in over {
            progress.take(&times);
            let (result, why) = match job.spec.catch_up {
                _ if was_held => (result, "the agent did not trust its clock"),
                _ if !runs => (result, why(result)),
                CatchUp::All => (result, "the previous run took too long"),
                CatchUp::None | CatchUp::Last => OVERLAPPED,
            };
            self.report_run(pin, skipped(job, times, (result, why), progress), now);
        }
        if let Some(at) = at {
            let times = Times::of(at);
            progress.take(&times);
            if is_busy {
                self.report_run(pin, skipped(job, times, OVERLAPPED, progress), now);
            } else {
                progress.again = None;
                self.begin_run(pin, (at, 0), progress);
            }
        }
        Next::More
    }

    fn report_run(&mut self, pin: &TaskKey, report: LocalReport, at: Timestamp) {
        let state = self.store[pin].state();
        let draft = Draft::new(state, Source::Ran(Arc::new(report)), at);
        self.report(pin, draft);
    }

    /// Records a run's launch. Like any task, it starts once that is on disk.
    pub(crate) fn begin_run(&mut self, pin: &TaskKey, which: (Timestamp, u32), progress: Progress) {
        let mut run = assign_run(&self.store[pin], which, progress, &mut self.launch_rng);
        if !self.is_connected() {
            skip_pull(Arc::make_mut(&mut run.spec));
        }
        let run = Arc::new(run);
        let (key, fence) = (run.key.clone(), self.store.fence);
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &run);
        self.tasks.allocate(&mut self.io, &run.spec);
        self.jobs.start_run(pin, &key);
        let draft = self.draft(TaskState::Starting, Source::Executor);
        self.tasks[&key].launched = self.report(&key, draft);
    }

    /// Reports a finished run once its end is on disk, and continues its job.
    pub(crate) fn finish_run(&mut self, task: &TaskKey) {
        let Some(stored) = self.store.get(task) else {
            return;
        };
        let Some((run, end)) = stored.spec().local_run().zip(stored.latest()) else {
            return;
        };
        let (run, end) = (run.clone(), end.clone());
        let corrected = |time| self.clock.corrected(self.io.now, time);
        // The clock may have been set since.
        let ended = corrected(end.timestamp)
            .max(run.due)
            .min(self.clock.best(self.io.now));
        let started = stored
            .started()
            .map(|time| corrected(time).max(run.due).min(ended));
        if !end.state.is_terminal() || !self.status.is_written(&self.store, task) {
            return;
        }
        let pin = &run.pin;
        let holder = self.store.live(pin);
        let holder = holder.and_then(|pin| Some((pin.spec().local_job()?, pin.kill)));
        let Some((job, kill)) = holder else {
            // Only a live pin can report it.
            self.jobs.finish_run(pin);
            self.forget(self.store.fence, task);
            return;
        };
        let (job, is_killed) = (Arc::clone(job), kill.is_some());
        let result = match end.state {
            TaskState::Finished => LocalResult::Succeeded,
            TaskState::Killed => LocalResult::Killed,
            _ => LocalResult::Failed,
        };
        let mut progress = self.site_jobs.progress(&self.store, &self.jobs, pin);
        if result == LocalResult::Failed && !is_killed {
            progress.again = again(&job.spec, &run, ended);
        }
        if let Some(started) = started.filter(|_| result == LocalResult::Succeeded) {
            self.jobs.record_success(
                &self.store,
                pin,
                Duration::from_secs_f64((ended.as_seconds() - started.as_seconds()).max(0.0)),
            );
        }
        let report = LocalReport {
            written: job.written,
            run: Some(task.clone()),
            times: Times::of(run.due),
            attempt: run.attempt,
            started,
            exit: end.exit,
            result,
            message: match end.reason == Some(Reason::MaxCompletionTimeReached) {
                true => Arc::from(OVERDUE),
                false => Arc::clone(&end.message),
            },
            progress,
        };
        self.tasks.archive(&self.store[task]);
        self.jobs.finish_run(pin);
        self.report_run(pin, report, ended);
        self.discard(task);
        match is_killed {
            true => self.end_pin(pin),
            false => self.evaluate_job(pin),
        }
    }

    pub(crate) fn download_for_job(&mut self, pin: &TaskKey) {
        if self.store.live(pin).is_some_and(|it| !it.is_killed()) {
            let order = self.spawn_request(pin, Start::Again);
            self.downloads.start(&mut self.io, order);
        } else {
            self.downloads.cancel(&mut self.io, pin);
        }
    }

    /// The times that this agent may claim of a site job. `None` for other local jobs.
    fn take_turn(&mut self, pin: &TaskKey, job: &LocalJob) -> Option<Grant> {
        self.store[pin].spec().site()?;
        let (stored, now) = (self.jobs.stored_progress(&self.store, pin), self.io.now);
        if self.store.doubted_mark(job) > Some(self.clock.best(now) + limits::JOB_MARK_AHEAD) {
            self.site_jobs.reset(pin);
            store_mark(
                &mut self.store,
                &mut self.site,
                &mut self.io,
                job,
                stored.taken.unwrap_or_default(),
            );
            self.store.doubt_mark(&mut self.io, job, None);
        }
        self.site_jobs.prune(&self.store);
        let calendar = self.config.calendar;
        let times = Timetable { calendar, job };
        let (clock, site) = (&self.clock, &self.site);
        Some(self.site_jobs.grant(now, clock, site, pin, times, stored))
    }
}
