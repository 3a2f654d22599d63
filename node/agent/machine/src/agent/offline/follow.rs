//! Makes the tasks of site services follow local overrides. It is level-triggered, and runs at the end of each step.
//!
//! A task never ends for an override. Its process stops, and the task is *parked*: it has no process, whatever masters
//! confirm. Only a task without a process changes its definition, and it starts again once that change is on disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::{Findings, Found};
use shoal_api::overrides::{Fallback, Override};
use shoal_api::task::Assignment;
use shoal_api::{Instant, Plant, Source, TaskKey, TaskSpec, TaskState};
use shoal_site::overrides::Followed;
use shoal_site::volumes::Access;

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Book, Record, Ticket};
use crate::io::{Output, OverrideOutput, Spawn, Start, Timer};
use crate::limits;
use crate::status::Minted;
use crate::tasks::Stage;

/// The state of a task with a [`Fallback`]. None of it is checkpointed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Follower {
    service: String,
    fallback: Fallback,
    phase: Phase,
    /// The end of the backoff that masters have delegated.
    not_before: Instant,
    /// Its last [`Record::Followed`].
    recorded: Ticket,
    /// When to prefetch the previous release. `None` during an attempt and after a success.
    prefetch_at: Option<Instant>,
    /// Why it cannot be rolled back at the moment.
    obstacle: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Ordinary,
    /// Its process or its preparation is being stopped.
    Stopping,
    Parked,
    /// It is parked, and the timer of its start runs.
    Due,
    /// Its current process is the first since it was parked.
    Resumed,
}

impl Follower {
    pub fn recovered(book: &Book) -> BTreeMap<TaskKey, Follower> {
        let all = book.tasks.iter();
        all.filter_map(|(key, it)| Some((key.clone(), Follower::of(&it.launched.spec)?)))
            .collect()
    }

    fn of(spec: &TaskSpec) -> Option<Follower> {
        let mut fallback = spec.fallback()?;
        if spec.rolled_back().is_none() {
            fallback.previous.clear();
        }
        let has_previous = !fallback.previous.is_empty();
        Some(Follower {
            service: spec.site_task()?.service.to_string(),
            prefetch_at: has_previous.then_some(Instant::ZERO),
            obstacle: match has_previous {
                true => "the previous version is still being downloaded".to_owned(),
                false => fallback.obstacle.clone(),
            },
            fallback,
            ..Follower::default()
        })
    }
}

impl Agent {
    /// Registers a task that has just been launched.
    pub(crate) fn add_follower(&mut self, task: &Assignment) {
        let Some(mut follower) = Follower::of(&task.spec) else {
            return;
        };
        follower.not_before = self.io.now + Duration::from_millis(follower.fallback.delay_ms);
        let known = follower.fallback.known.clone();
        self.followers.insert(task.key.clone(), follower);
        if let Some(known) = known {
            self.step_site(shoal_site::Input::Override(known));
        }
    }

    /// Whether a task has no process because of an override, or of a backoff that masters have delegated.
    pub fn is_parked(&self, task: &TaskKey) -> bool {
        matches!(self.phase(task), Phase::Parked | Phase::Due)
            && self.tasks[task].stage == Stage::Down
    }

    /// Whether a task's process is the first since it was parked.
    pub fn is_resumed(&self, task: &TaskKey) -> bool {
        self.phase(task) == Phase::Resumed
    }

    /// Whether a task's process is being stopped for an override.
    fn is_parking(&self, task: &TaskKey) -> bool {
        self.phase(task) == Phase::Stopping
    }

    /// Whether an override keeps a task from serving, so that no standby should replace it.
    pub(crate) fn is_stopped_on_purpose(&self, task: &TaskKey) -> bool {
        let is_brief = || {
            self.not_before(task) == Instant::ZERO
                && (!self.is_behind(task) || self.next_record(task).is_some())
        };
        self.is_parking(task) || (self.is_parked(task) && (self.is_suspended(task) || is_brief()))
    }

    /// How far a task has followed. The obstacle is that of its whole pod.
    pub(crate) fn followed(&self, task: &TaskKey) -> Option<Followed> {
        let (fallback, standing) = (&self.followers.get(task)?.fallback, &self.store[task]);
        let pod = self.executors.pod_of(&self.store, task);
        let obstacles = pod
            .iter()
            .filter_map(|it| Some(&self.followers.get(it)?.obstacle));
        Some(Followed {
            release: fallback.release,
            restart: standing
                .restart
                .max(fallback.known.as_ref().map_or(0, |it| it.restart)),
            is_rolled_back: !Arc::ptr_eq(&standing.assignment, &standing.launched),
            is_suspended: self.is_suspended(task) && pod.iter().all(|it| self.is_parked(it)),
            has_previous: !fallback.previous.is_empty(),
            obstacle: obstacles.max().cloned().unwrap_or_default(),
        })
    }

    /// Moves each task one step towards its service's override.
    pub(crate) fn follow_overrides(&mut self) {
        self.answer_overrides();
        self.followers
            .retain(|task, _| self.store.live(task).is_some());
        if self.keeper != Keeper::Known || self.stopping || self.is_shutting_down() {
            return;
        }
        let busy = self.followers.iter().filter(|(task, it)| {
            it.prefetch_at.is_some()
                || it.phase == Phase::Parked
                || self.override_for(task).is_some()
                || self.is_superseded(task)
        });
        let mut tasks = Vec::from_iter(busy.map(|(task, _)| task.clone()));
        tasks.retain(|task| !self.store[task].is_killed());
        // The main container of a pod stops first.
        tasks.sort_by_key(|task| task.launch);
        for task in &tasks {
            self.prefetch_previous(task);
            self.follow(task);
        }
        if !tasks.is_empty() {
            self.report_to_site();
        }
    }

    fn follow(&mut self, task: &TaskKey) {
        let (is_suspended, next) = (
            self.is_suspended(task) || self.is_superseded(task),
            self.next_record(task),
        );
        let must_stop = is_suspended || next.is_some();
        let is_stopping = self.tasks[task].kill.is_some();
        match self.tasks[task].stage {
            Stage::Running | Stage::Down
                if is_suspended && self.is_standby(task) && !is_stopping =>
            {
                self.stand_down(task)
            }
            Stage::Running
                if !is_stopping && (is_suspended || (must_stop && self.has_turn(task))) =>
            {
                self.follower(task).phase = Phase::Stopping;
                self.begin_stop(task);
                self.advance_process(task);
            }
            Stage::Asked if must_stop && self.awaits_lease(task) => self.park(task),
            Stage::Asked if must_stop && !self.is_parking(task) => {
                self.follower(task).phase = Phase::Stopping;
                self.io.cancel(task);
            }
            // The cancellation of its preparation came too late.
            Stage::Running if !is_stopping && self.is_parking(task) => {
                self.follower(task).phase = Phase::Ordinary
            }
            Stage::Down if must_stop && self.phase(task) != Phase::Parked => self.park(task),
            Stage::Down if !is_suspended && self.phase(task) == Phase::Parked => {
                self.switch(task, next);
                self.schedule_start(task);
            }
            Stage::Dormant if self.store[task].state() != TaskState::Staging => {
                self.follower(task).phase = Phase::Ordinary;
                self.switch(task, next);
            }
            Stage::Writing
            | Stage::Recovered
            | Stage::Asked
            | Stage::Running
            | Stage::Down
            | Stage::Dormant
            | Stage::Ended => {}
        }
    }

    /// Changes the definition of a task without a process.
    fn switch(&mut self, task: &TaskKey, record: Option<Record>) {
        let Some(record) = record else { return };
        self.tasks[task].tries = None;
        self.follower(task).recorded = self.record(record);
    }

    /// Sets the timer of a parked task, once its whole pod has stopped and switched.
    fn schedule_start(&mut self, task: &TaskKey) {
        if self
            .executors
            .pod_of(&self.store, task)
            .iter()
            .all(|it| !self.must_wait(it) && !self.is_parking(it) && self.may_use_volumes(it))
        {
            let at = self.not_before(task).max(self.io.now + limits::PARKED);
            self.io.timers.set(Timer::Held(task.clone()), at);
            self.follower(task).phase = Phase::Due;
        }
    }

    /// How a task starts. `None` means that it is parked, or waits for a dependency.
    pub(crate) fn admit_start(&mut self, task: &TaskKey, start: Start) -> Option<Start> {
        let start = self.start_or_park(task, start)?;
        (!self.hold_for_dependencies(task, start)).then_some(start)
    }

    fn start_or_park(&mut self, task: &TaskKey, start: Start) -> Option<Start> {
        let is_standby = self.is_standby(task);
        if !self.followers.contains_key(task) || (is_standby && start == Start::First) {
            return Some(start);
        }
        if self.must_wait(task)
            || self.io.now < self.not_before(task)
            || !self.may_use_volumes(task)
        {
            // It may have to start during a cut.
            if start == Start::First && !self.is_behind(task) {
                self.io.emit(Output::Override(OverrideOutput::Prefetch(
                    self.order(task, start),
                )));
            }
            self.park(task);
            return None;
        }
        let has_run = self.store[task].state() == TaskState::Running;
        let is_resumed = has_run && matches!(self.phase(task), Phase::Due | Phase::Resumed);
        self.follower(task).phase = if is_resumed {
            Phase::Resumed
        } else {
            Phase::Ordinary
        };
        Some(if has_run || is_standby {
            start
        } else {
            Start::First
        })
    }

    /// Handles an exit or a failed start. Returns whether it has parked the task.
    pub(crate) fn park_if_overridden(&mut self, task: &TaskKey) -> bool {
        if !self.followers.contains_key(task) || self.store[task].is_killed() {
            return false;
        }
        let parks = self.is_parking(task) || self.must_wait(task);
        match parks {
            true => self.park(task),
            false => self.follower(task).phase = Phase::Ordinary,
        }
        parks
    }

    /// Ends a task that is not restarted. If a failed one can be rolled back, it stays until the ledger confirms the
    /// failure.
    pub(crate) fn end_or_keep_for_rollback(&mut self, task: &TaskKey, end: Minted) {
        let has_previous = self
            .followers
            .get(task)
            .is_some_and(|it| !it.fallback.previous.is_empty());
        let standing = &self.store[task];
        if !has_previous || standing.kill.is_some() || end.state() == TaskState::Finished {
            return self.end(task, end);
        }
        let has_run = standing.state() == TaskState::Running;
        self.report_down(task, end.message());
        self.tasks.hold_down(&mut self.io, task, end.clone());
        let until = Some(self.io.now + limits::PREFETCH_RETRY);
        self.tasks
            .hold_until(&self.store, &mut self.io, task, Some(end), until);
        if has_run {
            self.io.timers.stop(&Timer::Held(task.clone()));
        }
    }

    /// Masters expect the checks of the launched release. Those that the previous release lacks count as passed.
    pub(crate) fn pass_absent_checks(&mut self, task: &TaskKey) {
        let (standing, mut findings) = (&self.store[task], self.store[task].findings());
        let (launched, own) = (&standing.launched.spec, &standing.assignment.spec);
        if Arc::ptr_eq(launched, own) || standing.state() != TaskState::Running {
            return;
        }
        if launched.health_checks().next().is_some() && own.health_checks().next().is_none() {
            findings.healthy = Some(true);
        }
        if own.check().is_none() {
            let ready = launched
                .site_task()
                .and_then(|it| it.ready_statuses.first());
            findings.check = ready.map(|status| Found::Http(Some(*status)));
        }
        if findings != self.store[task].findings() {
            self.mint(
                task,
                Minted::of(
                    TaskState::Running,
                    Source::Checked(findings),
                    self.timestamp(),
                ),
            );
        }
    }

    fn park(&mut self, task: &TaskKey) {
        let why = match self.override_for(task) {
            Some(known) if self.is_suspended(task) => {
                format!("suspended in its site by {}", known.by)
            }
            _ if self.io.now < self.not_before(task) => {
                "waiting for the service's backoff".to_owned()
            }
            Some(_) | None => match self.volume_access(task) {
                Access::Wait(why) | Access::Superseded(why) => why,
                Access::Open => "stopped for a local restart or rollback".to_owned(),
            },
        };
        self.tasks.release(&mut self.io, task);
        self.report_down(task, &why);
        let end = Minted::of(TaskState::Failed, Source::Agent, self.timestamp()).saying(&why);
        self.tasks.hold_down(&mut self.io, task, end);
        self.follower(task).phase = Phase::Parked;
    }

    fn report_down(&mut self, task: &TaskKey, why: &str) {
        self.checks.stop(&mut self.io, task);
        let state = self.store[task].state();
        let source = match state == TaskState::Running {
            true => Source::Checked(Findings {
                healthy: Some(false),
                check: None,
            }),
            false => Source::Executor,
        };
        let minted = Minted::of(state, source, self.timestamp()).saying(why);
        self.mint(task, minted);
    }

    fn prefetch_previous(&mut self, task: &TaskKey) {
        let now = self.io.now;
        if self
            .follower(task)
            .prefetch_at
            .take_if(|at| *at <= now)
            .is_some()
            && let Some(assignment) = self.store[task].previous()
        {
            let spawn = Spawn {
                assignment,
                ..self.order(task, Start::Again)
            };
            self.io
                .emit(Output::Override(OverrideOutput::Prefetch(spawn)));
        }
    }

    /// Takes the result of a prefetch. The site's timer drives the retries.
    pub(crate) fn prefetched(&mut self, task: &TaskKey, result: Result<(), String>) {
        let Some(follower) = self.followers.get_mut(task) else {
            return;
        };
        follower.prefetch_at = result
            .is_err()
            .then_some(self.io.now + limits::PREFETCH_RETRY);
        follower.obstacle = result
            .err()
            .map(|why| format!("the previous version is not on the agent: {why:.200}"))
            .unwrap_or_default();
    }

    /// The last local decision about a task's service.
    pub(crate) fn override_for(&self, task: &TaskKey) -> Option<&Override> {
        self.site
            .overrides()
            .get(&self.followers.get(task)?.service)
    }

    /// The instances of the suspended release stay stopped while a new release replaces them.
    pub(crate) fn is_suspended(&self, task: &TaskKey) -> bool {
        if self.config.plants.has(Plant::ForgetOverrides) && self.is_connected() {
            return false;
        }
        self.override_for(task).is_some_and(|known| {
            let release = self.followers[task].fallback.release;
            let is_current = || {
                self.site
                    .overrides()
                    .suspends(self.site.plan().map(|it| &**it), &known.service)
            };
            known.suspends(release)
                && (is_current() || (release == known.release && !self.is_standby(task)))
        })
    }

    fn is_behind(&self, task: &TaskKey) -> bool {
        self.override_for(task)
            .is_some_and(|known| self.followed(task).is_some_and(|it| it.is_behind(known)))
    }

    fn must_wait(&self, task: &TaskKey) -> bool {
        self.is_suspended(task)
            || self.is_behind(task)
            || self
                .followers
                .get(task)
                .is_some_and(|it| !self.store.is_written(it.recorded))
    }

    /// The change that a task is behind by, if the agent has what that needs.
    fn next_record(&self, task: &TaskKey) -> Option<Record> {
        let (known, own) = (self.override_for(task)?, self.followed(task)?);
        let wants_previous = own.wants_previous(known);
        let is_possible = self.room == shoal_api::Room::Free
            && (!wants_previous || own.is_rolled_back || own.obstacle.is_empty());
        (own.is_behind(known) && is_possible)
            .then(|| Record::Followed(task.clone(), known.restart, wants_previous))
    }

    /// A sidecar follows its main container.
    fn has_turn(&self, task: &TaskKey) -> bool {
        self.executors
            .pod_of(&self.store, task)
            .first()
            .is_some_and(|main| {
                !self.is_behind(main)
                    || self
                        .site
                        .overrides()
                        .has_turn(&self.followers[task].service, main.task.as_str())
            })
    }

    /// A command after the launch ends the backoff.
    fn not_before(&self, task: &TaskKey) -> Instant {
        let own = &self.followers[task];
        if self.override_for(task) == own.fallback.known.as_ref() {
            own.not_before
        } else {
            Instant::ZERO
        }
    }

    fn phase(&self, task: &TaskKey) -> Phase {
        self.followers
            .get(task)
            .map(|it| it.phase)
            .unwrap_or_default()
    }

    fn follower(&mut self, task: &TaskKey) -> &mut Follower {
        self.followers
            .get_mut(task)
            .expect("the task has a fallback")
    }
}
