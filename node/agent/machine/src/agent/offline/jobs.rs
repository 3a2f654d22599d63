//! Local jobs, which the agent schedules whether or not a master is reachable.
//!
//! The agent holds such a job through its *pin*, a task without a process (see `shoal_api::local`). It claims each
//! scheduled time once and in order, by recording either a run's launch or a report that the time was skipped. The
//! newest of those records has the job's progress, so a crash neither loses nor repeats a time. A finished run is
//! reported in an update of the pin, and the same record removes the run from the store.
//!
//! The shell supplies the [`shoal_api::local::Calendar`], which needs time zone data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::{CatchUp, JobSpec, OVERDUE, Overlap, UntrustedClock};
use shoal_api::local::{
    Again, Coming, LocalJob, LocalReport, LocalResult, LocalRun, Progress, Times,
};
use shoal_api::task::{Assignment, Demand};
use shoal_api::{
    LaunchIndex, Reason, Resources, Room, Source, TaskKey, TaskSpec, TaskState, Timestamp,
};

use crate::agent::offline::job_downloads::Download;
use crate::agent::offline::site_jobs::Holding;
use crate::agent::{Agent, TaskView};
use crate::checkpoint::{Book, Record, Standing};
use crate::io::Timer;
use crate::limits;
use crate::offline::turn::Grant;
use crate::status::Minted;
use crate::tasks::{Saying, Stage};

/// Marks the launch numbers that the agent generates. The ledger's never reach this bit.
const OWN_LAUNCH: u64 = 1 << 63;

/// The active runs of local jobs.
///
/// # Invariants
/// - A job has at most one run, which stays in the store until it is reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pins {
    /// The run of each pin that has one.
    pub runs: BTreeMap<TaskKey, TaskKey>,
    /// The pins that an untrusted clock has paused, until the times that they missed are claimed.
    held: BTreeSet<TaskKey>,
    /// The pins of site jobs.
    pub holdings: BTreeMap<TaskKey, Holding>,
    /// Those of them that lack their image or files.
    pub downloads: BTreeMap<TaskKey, Download>,
}

impl Pins {
    pub fn recovered(book: &Book) -> Pins {
        let runs = book.tasks.iter().filter_map(|(key, standing)| {
            let run = standing.spec().local_run()?;
            Some((run.pin.clone(), key.clone()))
        });
        Pins {
            runs: runs.collect(),
            ..Pins::default()
        }
    }
}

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

/// The message for a time that was skipped because of an active run.
const HELD: &str = "the previous run had not ended";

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

/// When a run's process started, if it did.
fn began(standing: &Standing) -> Option<Timestamp> {
    let mut updates = standing.pending.iter();
    let began = updates.find(|update| update.state == TaskState::Running);
    began.map(|update| update.timestamp)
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
            self.inherit_mark(pin);
        }
        self.say_running(pin, self.timestamp());
        if self.store.is_lane_pin(pin) {
            return self.sync_lane_pin(pin);
        }
        if let Some(run) = self.pins.runs.get(pin).cloned() {
            self.settle_run(&run);
        }
        self.download_for_job(pin);
        let is_given_up = self.store[pin].is_killed();
        match is_given_up {
            true => self.end_pin(pin),
            false => self.look_at_job(pin),
        }
    }

    /// Stops scheduling a killed pin's job. An active run may finish within the kill's grace period.
    pub(crate) fn end_pin(&mut self, pin: &TaskKey) {
        if self.store.is_lane_pin(pin) {
            return self.sync_lane_pin(pin);
        }
        self.save_mark(pin);
        self.cancel_job_download(pin);
        self.pins.held.remove(pin);
        self.io.timers.stop(&Timer::Job(pin.clone()));
        let standing = &self.store[pin];
        if standing.is_ended() {
            return;
        }
        if self.pins.runs.contains_key(pin) {
            // After a restart the grace begins again.
            let grace = standing.kill.unwrap_or_default();
            let kill = self.tasks[pin].kill;
            let at = kill.map_or(self.io.now + grace, |kill| kill.deadline);
            self.io.timers.set(Timer::Kill(pin.clone()), at);
            return;
        }
        let minted = Minted::of(TaskState::Killed, Source::Executor, self.timestamp());
        self.end(pin, minted);
    }

    /// Kills a job's active run, if it has one.
    pub(crate) fn end_run_of(&mut self, pin: &TaskKey) {
        let Some(run) = self.pins.runs.get(pin).cloned() else {
            return;
        };
        let standing = &self.store[&run];
        if standing.kill.is_none() && !standing.is_ended() {
            self.kill(self.store.fence, &run, None, Saying::Nothing);
        }
    }

    /// Evaluates every local job, such as after a change of the clock or of the disk's state.
    pub(crate) fn look_at_jobs(&mut self) {
        let pins = self
            .store
            .tasks
            .keys()
            .filter(|task| self.store.is_pin(task));
        let pins: Vec<TaskKey> = pins.cloned().collect();
        for pin in pins {
            self.look_at_job(&pin);
        }
    }

    /// Whether a job may start runs. Each run needs a writable disk for its record.
    pub(crate) fn may_begin(&self, pin: &TaskKey) -> bool {
        let standing = self.store.get(pin);
        let is_wanted = |standing: &Standing| standing.kill.is_none() && !standing.is_ended();
        self.admission() == Room::Free
            && !self.is_stopping()
            && !self.paused.contains(pin)
            && self.may_use_volumes(pin)
            && self.tasks.is_in(pin, Stage::Running)
            && standing.is_some_and(is_wanted)
    }

    /// Handles a job's due times, and sets its timer.
    pub(crate) fn look_at_job(&mut self, pin: &TaskKey) {
        self.io.timers.stop(&Timer::Job(pin.clone()));
        if !self.may_begin(pin) {
            return;
        }
        let job = self.store[pin].spec().local_job().cloned();
        let Some(job) = job else {
            return;
        };
        if let Some(until) = self.clock.doubted_until(self.io.now, job.written) {
            self.io.timers.set(Timer::Job(pin.clone()), until);
            return;
        }
        self.note_time();
        // No event announces a clock change, and an agent without masters may be idle for long, so it polls.
        let look = self.io.now + limits::CLOCK_LOOK;
        if job.spec.untrusted_clock == UntrustedClock::Hold && !self.clock.is_trusted() {
            self.pins.held.insert(pin.clone());
            self.io.timers.set(Timer::Job(pin.clone()), look);
            return;
        }
        // A long backlog is handled in batches, so that it does not block other work.
        let mut wake = self.io.now + limits::TIMES_AGAIN;
        for _ in 0..limits::TIMES_AT_ONCE {
            let grant = self.take_turn(pin, &job);
            let next = match self.go_on(pin, &job, grant) {
                Next::Over if self.is_announcing(pin) => Next::Wait(None),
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
                    let minted =
                        Minted::of(TaskState::Finished, Source::Executor, self.timestamp());
                    self.end(pin, minted);
                    return;
                }
            }
        }
        self.io.timers.set(Timer::Job(pin.clone()), wake.min(look));
    }

    /// Records the wall-clock time once per [`limits::TIME_NOTED`].
    fn note_time(&mut self) {
        self.clock.rely(self.io.now);
        let time = self.clock.best(self.io.now);
        let is_recent = |noted: Timestamp| {
            u128::from(noted.as_nanos().abs_diff(time.as_nanos())) < limits::TIME_NOTED.as_nanos()
        };
        if !self.store.time.is_some_and(is_recent) {
            self.record(Record::Time(time));
        }
    }

    /// A job's progress in its newest record.
    pub(crate) fn stored_progress(&self, pin: &TaskKey) -> Progress {
        let told = self.store[pin].progress().unwrap_or_default();
        let run = self.pins.runs.get(pin);
        let run = run.and_then(|run| self.store[run].spec().local_run());
        match run {
            // Times that were skipped during a run are later than that run's.
            Some(run) if run.progress.taken >= told.taken => run.progress,
            Some(_) | None => told,
        }
    }

    /// Takes one scheduling step. A site job has a `grant`, which limits the times that it may claim.
    fn go_on(&mut self, pin: &TaskKey, job: &LocalJob, grant: Option<Grant>) -> Next {
        let (mut progress, now) = (self.progress(pin), self.clock.best(self.io.now));
        let run = self.pins.runs.get(pin);
        let runs = run.is_some();
        if run.is_some_and(|run| self.store[run].is_ended()) {
            // `settle_run` evaluates the job again once the run's end is on disk.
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
        let was_held = self.pins.held.remove(pin);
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
            return Next::Wait(again.map(|again| again.at));
        }
        for (times, result) in over {
            progress.take(&times);
            let (result, why) = match job.spec.catch_up {
                _ if was_held => (result, "the agent did not trust its clock"),
                _ if !runs => (result, why(result)),
                CatchUp::All => (result, "the previous run took too long"),
                CatchUp::None | CatchUp::Last => (LocalResult::Skipped, HELD),
            };
            self.leave_out(pin, job, times, result, why, progress);
        }
        if let Some(at) = at {
            let times = Times::of(at);
            progress.take(&times);
            if is_busy {
                self.leave_out(pin, job, times, LocalResult::Skipped, HELD, progress);
            } else {
                progress.again = None;
                self.begin_run(pin, (at, 0), progress);
            }
        }
        Next::More
    }

    /// Reports times that get no run.
    fn leave_out(
        &mut self,
        pin: &TaskKey,
        job: &LocalJob,
        times: Times,
        result: LocalResult,
        why: &str,
        progress: Progress,
    ) {
        let report = LocalReport {
            written: job.written,
            run: None,
            times,
            attempt: 0,
            started: None,
            exit: None,
            result,
            message: Arc::from(why),
            progress,
        };
        self.tell(pin, report, self.clock.best(self.io.now));
    }

    fn tell(&mut self, pin: &TaskKey, report: LocalReport, at: Timestamp) {
        let state = self.store[pin].state();
        let minted = Minted::of(state, Source::Ran(Arc::new(report)), at);
        self.mint(pin, minted);
    }

    /// Records a run's launch. Like any task, it starts once that is on disk.
    pub(crate) fn begin_run(&mut self, pin: &TaskKey, which: (Timestamp, u32), progress: Progress) {
        let run = Arc::new(self.assign_run(pin, which, progress));
        let (key, fence) = (run.key.clone(), self.store.fence);
        self.tasks
            .insert(&mut self.store, &mut self.io, fence, &run);
        self.tasks.allocate(&mut self.io, &run.spec);
        self.pins.runs.insert(pin.clone(), key.clone());
        let minted = Minted::of(TaskState::Starting, Source::Executor, self.timestamp());
        self.tasks[&key].launched = self.mint(&key, minted);
    }

    /// A run's assignment: the pin's, with its own id and without resources, which the pin holds.
    fn assign_run(
        &mut self,
        pin: &TaskKey,
        (due, attempt): (Timestamp, u32),
        progress: Progress,
    ) -> Assignment {
        let launch = LaunchIndex(OWN_LAUNCH | (self.run_dice.next_u64() >> 1));
        let of = &self.store[pin].assignment;
        let job = of.spec.local_job().expect("the caller found a pin");
        let id = job.pin.task_id(&job.name, due, attempt);
        let id = id.expect("the bound on names of jobs leaves room for it");
        let variable = |name: &str, value: String| -> (Arc<str>, Arc<str>) {
            (Arc::from(name), Arc::from(value))
        };
        let millis = due.as_nanos().div_euclid(1_000_000);
        let mut spec = TaskSpec::clone(&of.spec);
        spec.environment.extend([
            variable("CHRONOS_JOB_RUN_TIME", millis.to_string()),
            variable("CHRONOS_JOB_RUN_ATTEMPT", attempt.to_string()),
            variable("mesos_task_id", id.to_string()),
            variable("MESOS_TASK_ID", id.to_string()),
        ]);
        spec.id = id.clone();
        spec.resources = Resources::new();
        self.skip_pull_while_cut_off(&mut spec);
        spec.demands
            .retain(|demand| !matches!(demand, Demand::Pin(_)));
        spec.demands.push(Demand::Run(Arc::new(LocalRun {
            pin: pin.clone(),
            due,
            attempt,
            progress,
        })));
        Assignment {
            key: TaskKey {
                framework: pin.framework.clone(),
                task: id,
                launch,
            },
            spec: Arc::new(spec),
            ..Assignment::clone(of)
        }
    }

    /// Reports a finished run once its end is on disk, and continues its job.
    pub(crate) fn settle_run(&mut self, task: &TaskKey) {
        let Some(standing) = self.store.get(task) else {
            return;
        };
        let Some(run) = standing.spec().local_run().cloned() else {
            return;
        };
        let Some(end) = standing.latest().cloned() else {
            return;
        };
        let corrected = |time| self.clock.corrected(self.io.now, time);
        // The clock may have been set since.
        let ended = corrected(end.timestamp)
            .max(run.due)
            .min(self.clock.best(self.io.now));
        let started = began(standing).map(|time| corrected(time).max(run.due).min(ended));
        if !end.state.is_terminal() || !self.status.is_written(&self.store, task) {
            return;
        }
        let pin = &run.pin;
        let holder = self.store.live(pin);
        let holder = holder.and_then(|pin| Some((pin.spec().local_job()?, pin.kill)));
        let Some((job, kill)) = holder else {
            // Only a live pin can report it.
            self.pins.runs.remove(pin);
            self.forget(self.store.fence, task);
            return;
        };
        let (job, is_given_up) = (Arc::clone(job), kill.is_some());
        let result = match end.state {
            TaskState::Finished => LocalResult::Succeeded,
            TaskState::Killed => LocalResult::Killed,
            _ => LocalResult::Failed,
        };
        let mut progress = self.progress(pin);
        if result == LocalResult::Failed && !is_given_up {
            progress.again = again(&job.spec, &run, ended);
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
        let view = TaskView::of(&self.store[task], true);
        self.remember(view);
        self.pins.runs.remove(pin);
        self.tell(pin, report, ended);
        self.discard(task);
        match is_given_up {
            true => self.end_pin(pin),
            false => self.look_at_job(pin),
        }
    }
}
