//! Makes the tasks of site services follow local overrides. It is level-triggered, and runs at the end of each step.
//!
//! A task never ends for an override. Its process stops, and the task is *parked*: it has no process, whatever masters
//! confirm. Only a task without a process changes its definition, and it starts again once that change is on disk.

use std::sync::Arc;

use shoal_api::check::{Findings, Found};
use shoal_api::{Bug, Instant, Source, TaskKey, TaskState};
use shoal_site::overrides::Followed;
use shoal_site::volumes::Access;

use crate::agent::{Agent, Keeper};
use crate::checkpoint::Record;
use crate::io::{Output, OverrideOutput, Spawn, Start, Timer};
use crate::limits;
use crate::offline::followers::Phase;
use crate::status::Draft;
use crate::tasks::Stage;

impl Agent {
    /// Whether a task's process is the first since it was parked.
    pub fn is_resumed(&self, task: &TaskKey) -> bool {
        self.followers.phase(task) == Phase::Resumed
    }

    /// Whether an override keeps a task from serving, so that no standby should replace it.
    pub(crate) fn is_stopped_on_purpose(&self, task: &TaskKey) -> bool {
        let is_brief = || {
            self.followers.not_before(&self.site, task) == Instant::ZERO
                && (!self.followers.is_behind(&self.store, &self.site, task)
                    || self.next_record(task).is_some())
        };
        self.followers.is_parking(task)
            || (self.followers.is_parked(&self.tasks, task)
                && (self.is_suspended(task) || is_brief()))
    }

    /// How far a task has followed. The obstacle is that of its whole pod.
    pub(crate) fn followed(&self, task: &TaskKey) -> Option<Followed> {
        let mut own = self.followers.progress(&self.store, task)?;
        let pod = self.pod_of(task);
        let is_parked = |it| self.followers.is_parked(&self.tasks, it);
        own.is_suspended = self.is_suspended(task) && pod.iter().all(is_parked);
        own.obstacle = self.followers.obstacle(&pod);
        Some(own)
    }

    /// Moves each task one step towards its service's override.
    pub(crate) fn follow_overrides(&mut self) {
        self.commands.answer(&self.store, &mut self.io);
        self.followers.remove_ended(&self.store);
        if self.keeper != Keeper::Known || self.stopping || self.is_shutting_down() {
            return;
        }
        let mut tasks = self.followers.busy(&self.site, |it| self.is_superseded(it));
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
        let is_suspended = self.is_suspended(task) || self.is_superseded(task);
        let next = self.next_record(task);
        let must_stop = is_suspended || next.is_some();
        let is_stopping = self.tasks[task].kill.is_some();
        let (store, site, phase) = (&self.store, &self.site, self.followers.phase(task));
        let has_turn = || {
            self.followers
                .has_turn(store, site, task, &self.pod_of(task))
        };
        match self.tasks[task].stage {
            Stage::Running | Stage::Down
                if is_suspended && self.is_standby(task) && !is_stopping =>
            {
                self.stand_down(task)
            }
            Stage::Running if !is_stopping && (is_suspended || (must_stop && has_turn())) => {
                self.followers.set_phase(task, Phase::Stopping);
                self.begin_stop(task);
                self.advance_process(task);
            }
            Stage::Requested if must_stop && self.exclusive.is_waiting(&self.tasks, task) => {
                self.park(task)
            }
            Stage::Requested if must_stop && !self.followers.is_parking(task) => {
                self.followers.set_phase(task, Phase::Stopping);
                self.io.cancel(task);
            }
            // The cancellation of its preparation came too late.
            Stage::Running if !is_stopping && self.followers.is_parking(task) => {
                self.followers.set_phase(task, Phase::Ordinary)
            }
            Stage::Down if must_stop && phase != Phase::Parked => self.park(task),
            Stage::Down if !is_suspended && phase == Phase::Parked => {
                self.switch(task, next);
                self.schedule_start(task);
            }
            Stage::Dormant if self.store[task].state() != TaskState::Staging => {
                self.followers.set_phase(task, Phase::Ordinary);
                self.switch(task, next);
            }
            Stage::Writing
            | Stage::Recovered
            | Stage::Requested
            | Stage::Running
            | Stage::Down
            | Stage::Dormant
            | Stage::Ended => {}
        }
    }

    /// Sets the timer of a parked task, once its whole pod has stopped and switched.
    fn schedule_start(&mut self, task: &TaskKey) {
        let is_ready = |it: &TaskKey| {
            !self.must_wait(it) && !self.followers.is_parking(it) && self.may_use_volumes(it)
        };
        if self.pod_of(task).iter().all(is_ready) {
            let backoff_end = self.followers.not_before(&self.site, task);
            let at = backoff_end.max(self.io.now + limits::PARKED);
            self.io.timers.set(Timer::Held(task.clone()), at);
            self.followers.set_phase(task, Phase::Due);
        }
    }

    /// How a task starts. `None` means that it has been parked.
    pub(crate) fn start_or_park(&mut self, task: &TaskKey, start: Start) -> Option<Start> {
        let is_standby = self.is_standby(task);
        if !self.followers.contains(task) || (is_standby && start == Start::First) {
            return Some(start);
        }
        if self.must_wait(task)
            || self.io.now < self.followers.not_before(&self.site, task)
            || !self.may_use_volumes(task)
        {
            // It may have to start during a cut.
            if start == Start::First && !self.followers.is_behind(&self.store, &self.site, task) {
                let prefetch = OverrideOutput::Prefetch(self.spawn_request(task, start));
                self.io.emit(Output::Override(prefetch));
            }
            self.park(task);
            return None;
        }
        let has_run = self.store[task].state() == TaskState::Running;
        let is_resumed =
            has_run && matches!(self.followers.phase(task), Phase::Due | Phase::Resumed);
        let phase = match is_resumed {
            true => Phase::Resumed,
            false => Phase::Ordinary,
        };
        self.followers.set_phase(task, phase);
        let is_first = !has_run && !is_standby;
        Some(if is_first { Start::First } else { start })
    }

    /// Handles an exit or a failed start. Returns whether it has parked the task.
    pub(crate) fn park_if_overridden(&mut self, task: &TaskKey) -> bool {
        if !self.followers.contains(task) || self.store[task].is_killed() {
            return false;
        }
        let parks = self.followers.is_parking(task) || self.must_wait(task);
        match parks {
            true => self.park(task),
            false => self.followers.set_phase(task, Phase::Ordinary),
        }
        parks
    }

    /// Ends a task that is not restarted. If a failed one can be rolled back, it stays until the ledger confirms the
    /// failure.
    pub(crate) fn end_or_keep_for_rollback(&mut self, task: &TaskKey, end: Draft) {
        let followed = self.followers.progress(&self.store, task);
        let has_previous = followed.is_some_and(|it| it.has_previous);
        let stored = &self.store[task];
        if !has_previous || stored.kill.is_some() || end.state() == TaskState::Finished {
            return self.end(task, end);
        }
        let has_run = stored.state() == TaskState::Running;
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
        let (stored, mut findings) = (&self.store[task], self.store[task].findings());
        let (launched, own) = (&stored.launched.spec, &stored.assignment.spec);
        if Arc::ptr_eq(launched, own) || stored.state() != TaskState::Running {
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
            self.report(
                task,
                self.draft(TaskState::Running, Source::Checked(findings)),
            );
        }
    }

    fn park(&mut self, task: &TaskKey) {
        let why = match self.followers.override_for(&self.site, task) {
            Some(known) if self.is_suspended(task) => {
                format!("suspended in its site by {}", known.by)
            }
            _ if self.io.now < self.followers.not_before(&self.site, task) => {
                "waiting for the service's backoff".to_owned()
            }
            Some(_) | None => match self.volume_access(task) {
                Access::Wait(why) | Access::Superseded(why) => why,
                Access::Open => "stopped for a local restart or rollback".to_owned(),
            },
        };
        self.tasks.release(&mut self.io, task);
        self.report_down(task, &why);
        let end = self
            .draft(TaskState::Failed, Source::Agent)
            .with_message(&why);
        self.tasks.hold_down(&mut self.io, task, end);
        self.followers.set_phase(task, Phase::Parked);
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
        self.report(task, self.draft(state, source).with_message(why));
    }

    fn prefetch_previous(&mut self, task: &TaskKey) {
        if self.followers.take_prefetch(self.io.now, task)
            && let Some(assignment) = self.store[task].previous()
        {
            let spawn = Spawn {
                assignment,
                ..self.spawn_request(task, Start::Again)
            };
            self.io
                .emit(Output::Override(OverrideOutput::Prefetch(spawn)));
        }
    }

    pub(crate) fn is_suspended(&self, task: &TaskKey) -> bool {
        let is_forgotten = self.config.bugs.has(Bug::ForgetOverrides) && self.is_connected();
        !is_forgotten && self.followers.is_suspended(&self.store, &self.site, task)
    }

    fn must_wait(&self, task: &TaskKey) -> bool {
        self.is_suspended(task)
            || self.followers.is_behind(&self.store, &self.site, task)
            || self.followers.is_switching(&self.store, task)
    }

    /// The change that a task is behind by, if the agent has what that needs.
    fn next_record(&self, task: &TaskKey) -> Option<Record> {
        let known = self.followers.override_for(&self.site, task)?;
        let own = self.followed(task)?;
        let wants_previous = own.wants_previous(known);
        let is_possible = self.room == shoal_api::Room::Free
            && (!wants_previous || own.is_rolled_back || own.obstacle.is_empty());
        (own.is_behind(known) && is_possible)
            .then(|| Record::Followed(task.clone(), known.restart, wants_previous))
    }

    /// Changes the definition of a task without a process.
    fn switch(&mut self, task: &TaskKey, record: Option<Record>) {
        let Some(record) = record else { return };
        self.tasks[task].retries = None;
        let ticket = self.record(record);
        self.followers.switched(task, ticket);
    }
}
